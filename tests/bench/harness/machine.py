"""Reads the CPU time and memory of processes, pins them to cores, and describes the machine."""

import os
import platform
import re
import time
from contextlib import suppress
from pathlib import Path

from broker_trio import __version__
from broker_trio.native import WHY_MISSING
from tests.waiting import let_last

TICKS_PER_S = os.sysconf("SC_CLK_TCK")


def cpu_s(pid: int) -> float:
    """The CPU time of all threads so far. /proc has it only in steps of 10 ms."""
    clock = ~pid << 3 | 2  # Linux's result of clock_getcpuclockid(3), which Python lacks
    return time.clock_gettime(clock)


def compiler_cpu_s(pid: int) -> float:
    """The CPU time of a JVM's just-in-time compilers so far."""
    ticks = []
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):  # The thread has just exited.
            name, _, fields = (thread / "stat").read_text().rpartition(")")
            if "CompilerThre" in name:
                ticks += map(int, fields.split()[11:13])
    assert ticks, f"process {pid} has no compiler threads, so its warm-up cannot be judged"
    return sum(ticks) / TICKS_PER_S


def memory_mb(pid: int, field: str = "RssAnon") -> float:
    """By default the anonymous memory, because the kernel can take file pages back."""
    status = Path(f"/proc/{pid}/status").read_text()
    return int(re.search(rf"{field}:\s*(\d+)", status)[1]) * 1_024 / 1e6


def pin(pid: int, core: int) -> None:
    """Confine all threads to a core. Later threads and child processes inherit that."""
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with suppress(ProcessLookupError):  # The thread has just exited.
            os.sched_setaffinity(int(thread.name), {core})


def measure_busy_cores() -> float:
    """How many cores other programs use during the next second."""

    def used_s() -> float:
        user_nice_system = Path("/proc/stat").read_text().split()[1:4]
        return sum(map(int, user_nice_system)) / TICKS_PER_S

    before = used_s()
    let_last("the sample", 1)
    return used_s() - before


def describe() -> str:
    """Our version, and what it runs on."""
    memory_gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / (1 << 30)
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    return (
        f"Version {__version__} on {len(os.sched_getaffinity(0))} cores "
        f"({model[1] if model else platform.machine()}), {memory_gib:.0f} GiB, "
        f"Linux {platform.release().partition('-')[0]}, Python {platform.python_version()} "
        f"{'without' if WHY_MISSING else 'with'} the C module."
    )
