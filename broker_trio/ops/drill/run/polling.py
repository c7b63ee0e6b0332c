"""Polls until a condition is true.

A drill (a fault injected on purpose) is run by tasks and processes that signal each other through a
file, so they wait for each other by polling.
"""

from collections.abc import Callable

import trio


async def until(holds: Callable[[], object], every_s: float = 0.1) -> None:
    """Wait until `holds()` is true. Use a cancel scope to limit the wait."""
    while True:
        if holds():
            return
        await trio.sleep(every_s)
