"""Lists what this machine lacks to boot the test hosts of `lab`, and the packages that have it.

`lab needs` shows this list, and `lab up` checks it first. Nothing is installed here: that is up to
the machine's administrator.

The module also locates the control groups in which hosts are measured and frozen.
"""

import contextlib
import os
import shutil
import sys
from pathlib import Path
from typing import Final

from broker_trio.ops.lab.base import MACHINE_NEEDS
from broker_trio.ops.lab.plan import LabError

GROUP_ROOT: Final = Path("/sys/fs/cgroup")
# With version 1 of control groups: the hierarchies in which each host gets a group.
SHARED_HIERARCHIES: Final = ("unified", "systemd", "memory", "cpu")
INOTIFY_LIMIT: Final = Path("/proc/sys/fs/inotify/max_user_instances")
INOTIFY_A_HOST: Final = 9  # eight of systemd and one of logind, as root, which all hosts share
INOTIFY_ENOUGH: Final = 1_024


def missing(hosts: int = 8) -> list[str]:
    """List what this machine lacks for a lab with this number of `hosts`, one line each."""
    if sys.platform != "linux":
        return [f"Linux: this is {sys.platform}"]
    lacks = []
    if os.geteuid():
        lacks.append(f"root: this is user {os.geteuid()}")
    programs = [name for name in MACHINE_NEEDS if shutil.which(name, path=search_path()) is None]
    lacks += [f"the program {name} (package {MACHINE_NEEDS[name]})" for name in programs]
    return lacks + missing_in_kernel(hosts)


def missing_in_kernel(hosts: int = 8) -> list[str]:
    """Those lines of `missing` for which neither root nor a package is the remedy."""
    lacks = []
    known = Path("/proc/filesystems").read_text()
    for kind, module in (("overlay", "overlay"), ("ext4", "ext4")):
        if f"\t{kind}\n" not in known:
            lacks.append(f"the file system {kind} (modprobe {module})")
    if not Path("/dev/loop-control").exists():
        lacks.append("loop devices (modprobe loop)")
    if freezer_root() is None:
        lacks.append(f"control groups version 2 with cgroup.freeze below {GROUP_ROOT}")
    wanted = hosts * INOTIFY_A_HOST
    free = inotify_free()
    if wanted > free:
        lacks.append(
            f"room for {hosts} hosts' inotify instances: they take {wanted}, {free} of "
            f"{INOTIFY_LIMIT.read_text().strip()} are free (fs.inotify.max_user_instances)"
        )
    return lacks


def inotify_free() -> int:
    """How many inotify instances root may still create: a host's systemd does not boot without."""
    taken = sum(inotify_of(process) for process in Path("/proc").glob("[0-9]*"))
    return int(INOTIFY_LIMIT.read_text()) - taken


def inotify_of(process: Path) -> int:
    """The inotify instances of a process in /proc; 0 for other users' and ended ones."""
    taken = 0
    with contextlib.suppress(OSError):
        if process.stat().st_uid == os.geteuid():
            for file in (process / "fd").iterdir():
                with contextlib.suppress(OSError):  # closed meanwhile
                    taken += os.readlink(file) == "anon_inode:inotify"
    return taken


def missing_packages() -> list[str]:
    """Debian's packages of the missing programs, each once, in order."""
    return sorted(
        {
            package
            for name, package in MACHINE_NEEDS.items()
            if shutil.which(name, path=search_path()) is None
        }
    )


def check(hosts: int = 8) -> None:
    """Raise LabError, with the commands that help, if a lab of this size cannot run here."""
    lacks = missing(hosts)
    if lacks:
        raise LabError("a lab cannot run here; missing: " + "; ".join(lacks), advice(hosts))


def advice(hosts: int) -> str:
    """The commands that help; empty where no command does."""
    if sys.platform != "linux":
        return ""
    packages = missing_packages()
    steps = [f"apt-get install --no-install-recommends {' '.join(packages)}"] if packages else []
    lacking = hosts * INOTIFY_A_HOST - inotify_free()
    if lacking > 0:
        wanted = max(INOTIFY_ENOUGH, int(INOTIFY_LIMIT.read_text()) + lacking)
        steps.append(f"sysctl -w fs.inotify.max_user_instances={wanted}")
    return " && ".join(steps)


def search_path() -> str:
    """The PATH with root's programs, which not every user has."""
    return os.environ.get("PATH", "") + ":/usr/sbin:/sbin:/usr/bin:/bin"


def group_roots() -> list[Path]:
    """The directories of a lab's control groups: one, or one in each hierarchy of version 1."""
    if (GROUP_ROOT / "cgroup.procs").exists():
        return [GROUP_ROOT]
    roots = (GROUP_ROOT / name for name in SHARED_HIERARCHIES)
    return [root for root in roots if (root / "cgroup.procs").exists()]


def freezer_root() -> Path | None:
    """The hierarchy of version 2, whose groups can be frozen."""
    for root in (GROUP_ROOT, GROUP_ROOT / "unified"):
        if (root / "cgroup.controllers").exists():
            return root
    return None
