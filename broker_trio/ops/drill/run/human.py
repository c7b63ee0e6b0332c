"""Times an operator who recovers a pair from an unknown fault, in a practice drill.

The practice drill goes like this:

    "something is wrong"  ─▶ the operator investigates and acts ─▶ sends succeed again

With `drill run --human` or playbooks/drills/human.yml, a fault is injected into a master/slave pair
without saying which. watchers.py then runs a `Game`, beside the `Observer` that sends test messages
and records marks for the report.

A new epoch shows that the operator has run a failover command. Pressing Enter gives the next hint.
Hints are counted, and the one that helps most is last.
"""

import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final, final

import trio

from broker_trio.ops.drill.catalogue import RECOVERY_S, Drill
from broker_trio.ops.drill.records import StatusSample
from broker_trio.ops.drill.run.observer import Observer
from broker_trio.ops.drill.run.polling import until
from broker_trio.ops.drill.state import acted

QUIET_S: Final = 5.0  # how long all sends must succeed before the pair counts as recovered
POLL_S: Final = 0.2
HINT_S: Final = 60.0


@final
class Game:
    """Gives a person hints, and waits until the fault is repaired."""

    def __init__(self, drill: Drill, say: Callable[[str], None]) -> None:
        self._hints = list(drill.hints)
        self._say = say
        self.hints_used = 0

    async def played(self, observer: Observer) -> bool:
        """Wait for the person; returns whether sends succeeded again."""
        before = dict(observer.latest)
        commands = f"-n '{';'.join(observer.run.nameservers)}'"
        how = "press Enter for one" if sys.stdin.isatty() else f"one appears every {HINT_S:g} s"
        self._say(
            f"Something is wrong with {observer.run.pair}. Make sends succeed again.\nThe clock "
            f"is running. There are {len(self._hints)} hints; {how}. Commands need {commands}"
        )
        done = False
        with trio.move_on_after(RECOVERY_S):
            async with trio.open_nursery() as nursery:
                if sys.stdin.isatty():
                    nursery.start_soon(self._give_hints)
                nursery.start_soon(self._watch_acts, observer, before)
                await observer.until_quiet(QUIET_S)
                done = True
                nursery.cancel_scope.cancel()
        if done:
            self._say(f"Sends succeed again; {self.hints_used} hints used.")
        observer.mark("hints", str(self.hints_used))
        return done

    async def _watch_acts(self, observer: Observer, before: dict[str, StatusSample]) -> None:
        await until(lambda: acted(observer.run, before, observer.latest), POLL_S)
        observer.mark("decided", "a person acted")
        self._say("You acted.")

    async def write_hints(self, path: Path) -> None:
        """Write a hint a minute to a file, for a person without our terminal."""
        for number, hint in enumerate(tuple(self._hints)):
            await trio.sleep(HINT_S)
            self.hints_used = number + 1
            with path.open("a") as file:
                file.write(f"{hint}\n")

    async def _give_hints(self) -> None:
        while self._hints:
            line = await trio.to_thread.run_sync(sys.stdin.readline, abandon_on_cancel=True)
            if not line:
                return
            self.hints_used += 1
            self._say(f"hint: {self._hints.pop(0)}")
