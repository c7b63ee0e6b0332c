"""Builds each root file system for the test hosts of `lab` once, under a lock, and caches it.

`ensure_base` provides the base before a host boots. Its name has Debian's suite and a digest of the
recipe. The cache looks like this:

$XDG_CACHE_HOME/broker-trio/lab/
  lock                              one builder at a time
  bookworm-3f9a…/                   complete: only a rename creates it
  building/                         left by an interrupted build; the next one removes it
"""

import contextlib
import fcntl
import hashlib
import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from broker_trio.ops.lab.base import (
    DISABLED,
    MASKED,
    REMOVED,
    SUDO_USER,
    SUITES,
    SYSTEM,
    debootstrap_command,
)
from broker_trio.ops.lab.base import recipe_text as recipe
from broker_trio.ops.lab.needs import search_path
from broker_trio.ops.lab.plan import LabError
from broker_trio.ops.lab.processes import run
from broker_trio.ops.user_directories import user_directory

LOG_LINES: Final = 15


def cache_directory() -> Path:
    """The directory of cached trees."""
    return user_directory(os.environ, "CACHE") / "lab"


def base_directory(system: str = SYSTEM) -> Path:
    """The path of this recipe's tree, built or not."""
    digest = hashlib.sha256(recipe(system).encode()).hexdigest()[:12]
    return cache_directory() / f"{SUITES[system]}-{digest}"


def ensure_base(mirror: str, say: Callable[[str], None], system: str = SYSTEM) -> Path:
    """The tree, built now if it is missing: about two minutes, 250 MB from Debian's mirror."""
    base = base_directory(system)
    if base.is_dir():
        return base
    base.parent.mkdir(parents=True, exist_ok=True)
    with locked(base.parent / "lock"):
        if not base.is_dir():
            say(f"building the base image of {system} in {base}: only once, about two minutes")
            build(base, mirror, system)
    return base


@contextlib.contextmanager
def locked(path: Path) -> Iterator[None]:
    """Wait for another builder; the kernel frees the lock of a dead one."""
    with path.open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def build(base: Path, mirror: str, system: str) -> None:
    """Run debootstrap into a directory beside the tree, strip it, rename it."""
    building = base.parent / "building"
    shutil.rmtree(building, ignore_errors=True)
    log = base.parent / "debootstrap.log"
    with log.open("w") as file:
        done = subprocess.run(
            debootstrap_command(str(building), mirror, system),
            stdin=subprocess.DEVNULL,
            stdout=file,
            stderr=subprocess.STDOUT,
            env={**os.environ, "PATH": search_path(), "LC_ALL": "C"},
            check=False,
        )
    if done.returncode:
        tail = "\n".join(log.read_text(errors="replace").splitlines()[-LOG_LINES:])
        raise LabError(
            f"debootstrap exited with {done.returncode}:\n{tail}",
            f"read {log}; another mirror: broker-trio lab up --mirror URL",
        )
    strip(building)
    add_sudo_user(building)
    building.rename(base)


def add_sudo_user(tree: Path) -> None:
    """Add a user who becomes root with sudo, as cloud images have one."""
    run(["chroot", str(tree), "useradd", "--create-home", "--shell=/bin/bash", SUDO_USER])
    rule = tree / "etc/sudoers.d" / SUDO_USER
    rule.write_text(f"{SUDO_USER} ALL=(ALL) NOPASSWD: ALL\n")
    rule.chmod(0o440)


def strip(tree: Path) -> None:
    """Disable services, and remove identities and files that no host needs."""
    offline = ["systemctl", f"--root={tree}", "--quiet"]
    present = [unit for unit in DISABLED if (tree / "lib/systemd/system" / unit).exists()]
    subprocess.run([*offline, "disable", *present], check=True, capture_output=True)
    subprocess.run([*offline, "mask", *MASKED], check=True, capture_output=True)
    for pattern in REMOVED:
        for path in tree.glob(pattern):
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path)
            else:
                path.unlink()
