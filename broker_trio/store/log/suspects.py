"""Lists the parts of the commit log that may be damaged, and lets readers wait for their repair.

A read that meets damage adds its range as a suspect, and the task of `LogRepair` works through the
list. A range is *decided* once it is repaired or given up, or once it is clear that no repair will
come.

A request waits for `REQUEST_WAIT_S`, and is then refused, so that its client asks again. The
broker's own tasks, such as the delivery of timers, have nobody to ask again for them, and go on
waiting. Neither skips a message.
"""

from contextvars import ContextVar
from dataclasses import dataclass, field
from math import inf
from typing import Final, final

import trio

from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.wire.integrity import DamageFinding

REQUEST_WAIT_S: Final = 2.5  # Below the 3 s that clients wait, so that they get the refusal.
SUSPECTS_MAX: Final = 10_000
CROWDED_WAIT_S: Final = 1.0

repair_wait_s: Final = ContextVar("repair_wait_s", default=inf)
"""How long this task waits for a repair. The listeners set it for all the tasks of requests."""


@dataclass(eq=False)
class SuspectRange:
    """A range of one segment that may be damaged. `begin` advances as it is repaired."""

    begin: int
    end: int
    problem: str
    is_missing: bool = False  # The segment's file was deleted or truncated.
    compares: bool = False  # The other replica is asked even if these bytes look right.
    gives_up: bool = False  # Declare the bytes lost if the other replica does not respond.
    is_awaited: bool = False
    retry_at: float = -inf
    failing_since: float = inf
    finding: DamageFinding | None = None  # Set once a repair has failed.
    decided: trio.Event = field(default_factory=trio.Event)


@final
class Suspects:
    """The suspect ranges of one log, by the offsets under which they were reported."""

    def __init__(self, root: str) -> None:
        self._root = root
        self.table: dict[tuple[int, int], SuspectRange] = {}
        self.added = trio.Event()
        self.is_served = False  # whether a task is running that repairs the ranges

    def add(self, suspect: SuspectRange) -> SuspectRange | None:
        """Add `suspect` unless its range is listed.

        Return the entry, or None if there is no room.
        """
        key = (suspect.begin, suspect.end)
        if key not in self.table and len(self.table) < SUSPECTS_MAX:
            self.table[key] = suspect
            self.added.set()
        return self.table.get(key)

    def list_damaged(self) -> list[DamageFinding]:
        """Return the damage whose repair has failed so far."""
        return [one.finding for one in self.table.values() if one.finding and one.begin < one.end]

    def find_missing(self, begin: int, end: int) -> SuspectRange | None:
        """Return the entry of a missing file that had any of these bytes, until they are back."""
        for suspect in self.table.values():
            if suspect.is_missing and max(begin, suspect.begin) < min(end, suspect.end):
                return suspect
        return None

    def lacks_file(self, begin: int, end: int) -> bool:
        return self.find_missing(begin, end) is not None

    async def wait(self, begin: int, end: int, problem: str) -> bool:
        """Report a range, and wait until it is repaired or given up; False if neither will happen.

        Raises `Refused` after `repair_wait_s`, or if a request finds the list full.
        """
        if not self.is_served:
            return False
        while (suspect := self.add(SuspectRange(begin, end, problem))) is None:
            await trio.sleep(CROWDED_WAIT_S)
            if repair_wait_s.get() < inf:
                raise self._refusal(begin, f"{SUSPECTS_MAX:,} other repairs are waiting")
        await self.wait_for(suspect)
        return True

    async def wait_for(self, suspect: SuspectRange) -> None:
        """Wait until a listed range is repaired or given up. Raises like `wait`."""
        suspect.is_awaited = True
        with trio.move_on_after(repair_wait_s.get()):
            await suspect.decided.wait()
            return
        obstacle = "its repair is running" if suspect.finding is None else suspect.finding.obstacle
        raise self._refusal(suspect.begin, obstacle)

    def _refusal(self, offset: int, obstacle: str) -> Refused:
        return Refused(
            ResponseCode.SYSTEM_BUSY,
            f"the commit log in {self._root} is damaged at offset {offset}, and "
            f"{obstacle}: broker-trio verify",
        )
