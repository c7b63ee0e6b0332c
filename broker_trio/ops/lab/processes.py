"""Runs commands, finds and kills processes, and polls for conditions, for `broker-trio lab`.

machines.py and faults.py use these blocking helpers to control the hosts. A pid "as seen from
outside" is that in this machine's namespace, not in a container's.
"""

import contextlib
import fcntl
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Final

from broker_trio.ops.lab import needs
from broker_trio.ops.lab.plan import LabError

POLL_S: Final = 0.02
END_TIMEOUT_S: Final = 15.0
HOST_PATH: Final = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
HOST_ENVIRONMENT: Final = {"PATH": HOST_PATH, "LANG": "C.UTF-8", "HOME": "/root"}
EXT4_SHUTDOWN: Final = 0x8004587D  # ioctl: fail all access from now on …
WITHOUT_FLUSH: Final = 2  # … and drop unwritten pages, those of the journal too
Text = subprocess.CompletedProcess[str]


def run(
    command: Sequence[str],
    *,
    text: str = "",
    check: bool = True,
    timeout: float = 60.0,
    in_host: bool = False,
) -> Text:
    """Run a program to its end. Raises LabError with its output. `in_host`: with a host's PATH."""
    program = shutil.which(command[0], path=needs.search_path()) or command[0]
    try:
        done = subprocess.run(
            [program, *command[1:]],
            input=text,
            text=True,
            capture_output=True,
            timeout=timeout,
            check=False,
            env=HOST_ENVIRONMENT if in_host else {**os.environ, "PATH": needs.search_path()},
        )
    except subprocess.TimeoutExpired:
        raise LabError(f"{' '.join(command)}: timed out after {timeout:.0f} s") from None
    if check and done.returncode:
        output = (done.stderr or done.stdout).strip()
        raise LabError(f"{' '.join(command)} exited with {done.returncode}: {output}")
    return done


def children_of(pid: int) -> list[int]:
    """The ids of its children, as seen from outside; empty for a process that has exited."""
    try:
        ids = Path(f"/proc/{pid}/task/{pid}/children").read_text()
    except OSError:
        return []
    return [int(child) for child in ids.split()]


def is_init(pid: int) -> bool:
    """Whether it is process 1 of its innermost namespace."""
    with contextlib.suppress(OSError):
        for line in Path(f"/proc/{pid}/status").read_text().splitlines():
            if line.startswith("NSpid:"):
                return line.split()[-1] == "1"
    return False


def has_word(pid: int, word: str) -> bool:
    """Whether its command line has that argument."""
    with contextlib.suppress(OSError):
        return word.encode() in Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
    return False


def end_process(pid: int) -> None:
    """Send SIGTERM, and SIGKILL where that does not help."""
    for number in (signal.SIGTERM, signal.SIGKILL):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)
        with contextlib.suppress(LabError):
            wait_until(lambda: not Path(f"/proc/{pid}/ns/net").exists(), "", END_TIMEOUT_S)
            return
    raise LabError(f"process {pid} of the lab does not exit")


def cut_power(leader: int, disks: Iterable[Path]) -> None:
    """Kill a host's process 1, and with it all others; then drop the unwritten pages of its disks.

    The disks are opened first: their mounts end with the last process, which would write the pages
    back.
    """
    opened = [os.open(disk, os.O_RDONLY) for disk in disks]
    try:
        os.kill(leader, signal.SIGKILL)
        for disk in opened:
            fcntl.ioctl(disk, EXT4_SHUTDOWN, WITHOUT_FLUSH.to_bytes(4, sys.byteorder))
    finally:
        for disk in opened:
            os.close(disk)


def loops_of(directory: Path) -> list[str]:
    """Files below a directory that are attached as loop devices."""
    found = []
    for file in Path("/sys/block").glob("loop*/loop/backing_file"):
        with contextlib.suppress(OSError):  # detached meanwhile
            found.append(file.read_text().strip())
    return [path for path in found if path.startswith(f"{directory}/")]


def weigh(group: Path, processes: int) -> None:
    """Give a control group the CPU share of `processes` busy processes, instead of one."""
    for name, one, most in (("cpu.shares", 1_024, 1 << 18), ("cpu.weight", 100, 10_000)):
        if (group / name).exists():
            (group / name).write_text(str(min(most, one * processes)))


def wait_until(condition: Callable[[], bool], what: str, timeout: float) -> None:
    """Poll until the condition holds. Raises LabError with `what` after the timeout."""
    limit = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > limit:
            raise LabError(f"waited {timeout:.0f} s for {what}")
        time.sleep(POLL_S)
