"""Polls until a condition holds."""

from collections.abc import Callable

import trio


async def until(holds: Callable[[], object], every_s: float = 0.1) -> None:
    """Wait until `holds()` is true. Use a cancel scope to limit the wait."""
    while True:
        if holds():
            return
        await trio.sleep(every_s)
