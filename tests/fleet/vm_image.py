"""Installs an ordinary Debian with its kernel and initramfs into a tree, once, for the VM.

It shares nothing with the lab's base image, so that the two can be compared.
"""

import hashlib
import shutil
from pathlib import Path
from typing import Final

from broker_trio.ops.lab.base import SUITES, SYSTEM
from broker_trio.ops.lab.base_cache import cache_directory, locked
from broker_trio.ops.lab.processes import run

PACKAGES: Final = (
    "linux-image-cloud-amd64", "initramfs-tools", "zstd", "apparmor", "xfsprogs", "dbus",
    "libpam-systemd", "openssh-server", "sudo", "python3", "python3-apt",
    "prometheus-node-exporter",  # The VM reaches no package source.
)  # fmt: skip
DEBOOTSTRAP: Final = ("debootstrap", f"--include={','.join(PACKAGES)}", SUITES[SYSTEM])
BUILD_SECONDS: Final = 1800


def debian_tree() -> Path:
    """The installed system, which is cached beside the lab's base images."""
    digest = hashlib.sha256(" ".join(DEBOOTSTRAP).encode()).hexdigest()[:12]
    tree = cache_directory() / f"vm-{digest}"
    tree.parent.mkdir(parents=True, exist_ok=True)
    with locked(tree.with_suffix(".lock")):
        if not tree.exists():
            partial = tree.with_suffix(".partial")
            shutil.rmtree(partial, ignore_errors=True)
            # In a namespace of its own, an interrupted debootstrap leaves nothing mounted.
            run(["unshare", "--mount", *DEBOOTSTRAP, str(partial)], timeout=BUILD_SECONDS)
            run(["chroot", str(partial), "apt-get", "clean"])
            partial.rename(tree)
    return tree
