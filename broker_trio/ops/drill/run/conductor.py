"""Conducts a drill on this machine: steady state, armed revert, steps, healing, proof.

    watch ─▶ steady? ─▶ arm the revert ─▶ T0 steps … heal ─▶ whole? ─▶ quiet ─▶ disarm ─▶ read back
               │ no: nothing is broken        │ any error: heal all the same, aborted
               ▼                              ▼
           inconclusive                   inconclusive or fail

Whatever happens in between, even Ctrl-C, healing is tried, shielded, before the drill ends.
"""

import functools
import sys
from collections.abc import Awaitable, Callable
from typing import Final, final

import trio

from broker_trio.ops.drill.catalogue import BREAKS, Drill, Step
from broker_trio.ops.drill.decisions import Decision, decisions_in, decisive
from broker_trio.ops.drill.run.human import Game
from broker_trio.ops.drill.run.laptop import Laptop
from broker_trio.ops.drill.run.observer import Observer
from broker_trio.ops.drill.run.polling import until
from broker_trio.ops.drill.state import beyond_plan, whom
from broker_trio.ops.errors import Failure

TRY_S: Final = 60.0  # of repeating a promotion, or of waiting for the pair's own order
AGAIN_S: Final = 0.3
WHOLE_S: Final = 180.0
QUIET_S: Final = 5.5  # of success at the end, which the verdict needs
QUIET_MAX_S: Final = 40.0
STEADY_MIN: Final = 10
REFUSED: Final = 3
FINISH_S: Final = 400.0  # of healing after an abort, and of waiting until it is whole

Say = Callable[[str], None]


class Aborted(Exception):
    """The drill cannot go on: the cluster is healed, and the verdict is inconclusive."""


@final
class Conductor:
    """Conducts one drill on the cluster of one `up`."""

    def __init__(
        self,
        drill: Drill,
        observer: Observer,
        laptop: Laptop,
        say: Say,
        game: Game | None = None,
        identity_words: tuple[str, ...] = (),
    ) -> None:
        self._drill, self._observer, self._laptop = drill, observer, laptop
        self._say, self._game, self._identity_words = say, game, identity_words
        self._fault_ms: int | None = None
        self._healed = False

    async def run(self) -> None:
        """Run all steps but the reading back. Never raises for a fault of the cluster."""
        observer = self._observer
        async with observer.watching():
            try:
                await self._steady()
                self._laptop.arm(observer.run.revert_s)
                for step in self._drill.steps:
                    await self._step(step)
                await self._quiet()
            except (Aborted, Failure) as error:
                text = error.message if isinstance(error, Failure) else str(error)
                observer.mark("aborted", text)
                self._say(f"aborted: {text}")
            except BaseException:  # Ctrl-C: heal, then end
                observer.mark("aborted", "interrupted")
                raise
            finally:
                with trio.CancelScope(shield=True), trio.move_on_after(FINISH_S):
                    await self._make_good()

    async def _make_good(self) -> None:
        """Heal after an interrupted drill, and mark whether the pair recovered."""
        if self._fault_ms is not None and not self._healed:
            await self._heal()
            await self._observer.note_whole(self._observer.clock.wall_ms(), WHOLE_S)
        self._laptop.disarm()

    async def _steady(self) -> None:
        """Wait for a steady state. Raises `Aborted`, with nothing broken, if there is none."""
        seconds = self._observer.run.steady_s
        self._say(f"steady state for {seconds:g} s")
        with trio.move_on_after(seconds):  # the first message makes the topic known everywhere
            await until(lambda: self._observer.acknowledged)
        self._observer.mark("steady")
        await trio.sleep(seconds)
        with trio.move_on_after(TRY_S):
            await until(lambda: not self._observer.is_barred())
        enough = self._observer.acknowledged >= STEADY_MIN
        if not enough or self._observer.quiet_s() < 0.8 * seconds:
            raise Aborted(f"no steady state: {self._observer.acknowledged} sends acknowledged")

    async def _step(self, step: Step) -> None:
        if self._game is not None and step.do in {"promote", "hold"}:
            if step.do == "promote":
                await self._person()
            return
        if step.do in BREAKS:
            at_ms = self._observer.mark("fault", f"{step.do} {step.whom}")
            self._fault_ms = self._fault_ms or at_ms
            if self._game is None:
                names = ", ".join(whom(step, self._observer.run))
                self._tell(f"{step.do} {step.whom}: {names}")
            await self._laptop.carry_out(step)
            return
        if step.do == "hold":
            await self._hold(step.seconds)
            return
        verbs: dict[str, Callable[[], Awaitable[None]]] = {
            "heal": self._heal,
            "await": functools.partial(self._await, step),
            "whole": self._whole,
            "start": functools.partial(self._laptop.carry_out, step),
            "refused": functools.partial(self._refused, step),
        }
        await verbs.get(step.do, functools.partial(self._order, step))()

    async def _hold(self, seconds: float) -> None:
        """Wait. Raises `Aborted` when a program is down that the drill does not break."""
        with trio.move_on_after(seconds):
            await until(self._beyond)
        if text := self._beyond():
            raise Aborted(text)

    def _beyond(self) -> str:
        observer = self._observer
        now_ms = observer.clock.wall_ms()
        return beyond_plan(self._drill, observer.run, observer.heard, now_ms)

    def _tell(self, text: str) -> None:
        since = 0.0
        if self._fault_ms is not None:
            since = (self._observer.clock.wall_ms() - self._fault_ms) / 1_000
        self._say(f"T0{since:+6.1f} s  {text}")

    async def _await(self, step: Step) -> None:
        """Wait for the order that a replica must give itself. Raises `Aborted` after too long."""
        with trio.move_on_after(TRY_S):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._laptop.keep_away)
                await until(self._decided)
                nursery.cancel_scope.cancel()
        if (decided := self._decided()) is None:
            self._observer.mark("not_decided")
            (who,) = whom(step, self._observer.run)
            raise Aborted(f"{who} took no automatic action within {TRY_S:g} s")
        self._tell(f"{decided.order} by {decided.who}: {decided.why}")

    def _decided(self) -> Decision | None:
        decisions = decisions_in(self._observer.run, self._observer.marks())
        return decisive(decisions, self._drill.automatic, self._fault_ms or 0)

    # -- commands that an operator would type ----------------------------------------------------

    def _words(self, step: Step) -> list[str]:
        run = self._observer.run
        (who,) = whom(step, run)
        if step.do == "switchover":
            return ["switchover", run.master, run.slave]
        if step.do == "degrade":
            return ["degrade", who]
        return ["promote", who, "--one-copy"]

    async def _command(self, words: list[str]) -> tuple[int, str]:
        run = self._observer.run
        addresses = ";".join(run.replicas.values())
        command = [
            sys.executable, "-m", "broker_trio", *words, "-n", ";".join(run.nameservers),
            "--replica", addresses, "--yes", "--json", "--timeout", "2", *self._identity_words,
        ]  # fmt: skip
        done = await trio.run_process(
            command, stdin=b"", capture_stdout=True, capture_stderr=True, check=False
        )
        return done.returncode, done.stderr.decode(errors="replace").strip()

    async def _order(self, step: Step) -> None:
        """Repeat the command until it succeeds. Raises `Aborted` after too long."""
        words, code, text = self._words(step), -1, ""
        done = "promoted" if step.do == "promote" else step.do
        self._observer.mark("decided", " ".join(words))
        self._tell(f"broker-trio {' '.join(words)}")
        with trio.move_on_after(TRY_S):
            while code:
                code, text = await self._command(words)
                if code:
                    await trio.sleep(AGAIN_S)
        if code:
            self._observer.mark(f"not_{done}", text)
            raise Aborted(f"{' '.join(words)} did not finish within {TRY_S:g} s: {text}")
        self._observer.mark(done, " ".join(words))
        self._tell("done")

    async def _refused(self, step: Step) -> None:
        words = self._words(step)
        self._observer.mark("decided", " ".join(words))
        code, text = await self._command(words)
        name = "refused" if code == REFUSED else "not_refused"
        self._observer.mark(name, text or f"exit code {code}")
        self._tell(f"broker-trio {' '.join(words)}: {text.splitlines()[0] if text else code}")

    async def _person(self) -> None:
        """Human mode: wait until sends succeed again. Raises `Aborted` after too long."""
        assert self._game is not None, "only where there is one"
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._laptop.keep_away)
            played = await self._game.played(self._observer, self._fault_ms or 0)
            nursery.cancel_scope.cancel()
        if not played:
            raise Aborted("it was not brought back in time")

    # -- recovery ---------------------------------------------------------------------------------

    async def _heal(self) -> None:
        self._tell("heal")
        await self._laptop.heal()
        self._healed = True
        self._observer.mark("healed")

    async def _whole(self) -> None:
        """Wait until both copies count. Raises `Aborted` with the reason if they do not."""
        began = self._observer.clock.wall_ms()
        why = await self._observer.note_whole(began, WHOLE_S)
        self._tell(f"not healthy: {why}" if why else "healthy: both replicas are in sync")
        if why:
            raise Aborted(f"not healthy after {WHOLE_S:g} s: {why}")

    async def _quiet(self) -> None:
        """Wait until sends have succeeded for some seconds, or for too long."""
        with trio.move_on_after(QUIET_MAX_S):
            await self._observer.until_quiet(QUIET_S)
