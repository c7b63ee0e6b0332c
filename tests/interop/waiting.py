"""Waits in real time for real processes."""

import time
from collections.abc import Callable
from typing import Final

WAIT_S: Final = 60.0
PAUSE_MIN_S, PAUSE_MAX_S = 0.02, 1.5


def wait_for(holds: Callable[[], object], what: str, seconds: float = WAIT_S) -> None:
    """Polls until the condition holds, and fails with `what` after so many seconds.

    A condition that starts a process is polled less often, or the waiting would take a whole core.
    """
    end = time.monotonic() + seconds
    while True:
        began = time.monotonic()
        if holds():
            return
        assert began < end, f"{what}: not within {seconds:g} s"
        time.sleep(min(max(20 * (time.monotonic() - began), PAUSE_MIN_S), PAUSE_MAX_S))
