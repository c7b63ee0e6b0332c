"""Decides when a JVM is warm.

A flat cost alone does not show it. While the compilers work through their queue, the cost of a
message can stay well above its final value for many windows. So they must have gone quiet too.
"""

from collections.abc import Callable, Sequence
from statistics import median
from typing import NamedTuple

SPAN = 3  # windows that are compared with as many before them
CHANGE_MAX = 0.05
COMPILER_SHARE_MAX = 0.03


class Window(NamedTuple):
    """A few seconds of load."""

    seconds: float
    cost_us: float  # CPU time of a message
    compiler_share: float  # of the JVMs' CPU time


def is_steady(windows: Sequence[Window]) -> bool:
    if len(windows) < 2 * SPAN:
        return False
    earlier, latest = windows[-2 * SPAN : -SPAN], windows[-SPAN:]
    change = median(one.cost_us for one in latest) / median(one.cost_us for one in earlier) - 1
    compiler_share = median(one.compiler_share for one in latest)
    return abs(change) <= CHANGE_MAX and compiler_share <= COMPILER_SHARE_MAX


def warm_up(run_window: Callable[[], Window], seconds_max: float) -> list[Window]:
    """Run windows until the cost has levelled off or the time is over, and at least one."""
    windows = [run_window()]
    while not is_steady(windows) and sum(one.seconds for one in windows) < seconds_max:
        windows.append(run_window())
    return windows


def describe(windows: Sequence[Window]) -> str:
    seconds = sum(one.seconds for one in windows)
    if not is_steady(windows):
        return f"**Apache's cost had not levelled off after {seconds:.0f} s, which may favour us.**"
    factor = windows[0].cost_us / median(one.cost_us for one in windows[-SPAN:])
    return (
        f"Apache's cost levelled off after {seconds:.0f} s of load, "
        f"from {factor:.1f} times as much."
    )
