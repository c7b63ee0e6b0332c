"""Takes the steps of a drill: waits for steady sends, injects the faults, and undoes them.

This module is used by `drill run` on a local cluster, and by playbook.py on real hosts.
catalogue.py lists each drill's steps. The *revert* is a timer that heals even if the drill is
killed.

The `Conductor` does not poll the cluster itself. The *watchers* (ops/drill/run/watchers.py) do,
beside the ledger. Conductor and watchers signal each other with marks, such as `fault`, `ready`
(sends are steady), `whole` and `beyond` (a server is down that the drill did not break).

In a practice drill (`run.human`) the fault is kept secret, and the steps `promote` and `page`
instead wait until an operator has recovered the pair.

The top line of the sketch is a normal run. Below it are the two ways to abort, with their verdicts:

    steady? ─▶ arm the revert ─▶ faults … heal ─▶ healthy? ─▶ disarm ─▶ sends succeed?
       │ no: nothing is broken        │ any error: heal all the same, aborted
       ▼                              ▼
   inconclusive                   inconclusive or fail

Whatever happens in between, even Ctrl-C, healing is tried, shielded, before the drill ends.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple, Protocol, final

import trio

from broker_trio.ops.drill.catalogue import BREAKS, CANARY_ALERT, PAGE_MAX_S, RECOVERY_S, Step
from broker_trio.ops.drill.conductor.marks import MarkFile
from broker_trio.ops.drill.records import AUTOMATIC, DrillMark, DrillRun, HostClock, fault_ms, whom
from broker_trio.ops.drill.run.polling import until
from broker_trio.ops.drill.wording import (
    automatic_action_text,
    replica_text,
    since_fault_text,
    step_text,
)
from broker_trio.ops.errors import Failure
from broker_trio.runtime.ambient import wall_ms

# The steady state must come within this number of `steady_s`, plus `TRY_S`.
STEADY_TRIES: Final = 3
TRY_S: Final = 60.0  # limit for retrying a command, or for an automatic action
RETRY_PAUSE_S: Final = 0.3
HEALTHY_S: Final = 180.0  # after which the watchers mark `not_whole`
WATCHERS_LATE_S: Final = 20.0  # a mark that is this much overdue will not come
REPLY_S: Final = 120.0  # limit for the watchers to verify a message or to run a flood
QUIET_MAX_S: Final = 40.0  # limit for the mark `quiet`: sends succeed again at the end
REFUSED: Final = 3  # the exit code of a command that a safety check refused
TIMED_FROM_THE_HIT: Final = frozenset(
    {"await", "page", "promote", "refused", "switchover", "degrade"}
)
"""A drill with one of these steps is timed from the moment when the fault took effect on its host.

Other drills are timed from the mark `fault`, which is written before the injection. For example, a
disk refuses sends before its host has finished filling it.
"""


class FaultInjector(Protocol):
    """One way to break a cluster. Each method may raise `Failure`."""

    async def arm(self, seconds: float) -> None:
        """Arrange that all faults are undone after `seconds`, even if this process dies."""
        ...

    async def inject(self, step: Step) -> int | None:
        """Break or start the step's targets. For a remote host, return its time of the fault."""
        ...

    async def corrupt(self, step: Step, position: int) -> None:
        """Damage the drill's message at this offset of the target's commit log."""
        ...

    async def keep_down(self) -> None:
        """Keep killed servers from coming back, until cancelled."""
        ...

    async def heal(self) -> None:
        """Undo all faults."""
        ...

    async def disarm(self) -> None:
        """Cancel what `arm` arranged."""
        ...


class CommandResult(NamedTuple):
    code: int
    stderr: str


@final
class Conductor:
    """Conducts one drill.

    `program` is the command line of `broker-trio`, and `identity_words` are its options for an
    account and TLS. `reasons` has the words for the causes of automatic actions.
    """

    def __init__(
        self,
        run: DrillRun,
        marks: MarkFile,
        faults: FaultInjector,
        say: Callable[[str], None],
        *,
        program: Sequence[str],
        identity_words: Sequence[str] = (),
        reasons: Mapping[str, str] | None = None,
    ) -> None:
        self._run = run
        self._marks = marks
        self._faults = faults
        self._say = say
        self._program = program
        self._identity_words = identity_words
        self._reasons = reasons or {}
        self._fault_ms: int | None = None
        self._is_healed = False
        self._verified_position: int | None = None

    async def run(self) -> None:
        """Take all steps, or mark `aborted`.

        Raises `Failure` only if the faults cannot be undone. The revert then stays armed.
        """
        try:
            await self._wait_until_steady()
            await self._faults.arm(self._run.revert_s)
            for step in self._run.steps:
                if self._run.human and step.do in {"promote", "page"}:
                    await self._wait_for_operator()
                else:
                    await self._take(step)
        except Failure as error:
            self._marks.add("aborted", error.message)
            self._say(f"aborted: {error.message}")
        except BaseException:  # Ctrl-C: heal, then end
            self._marks.add("aborted", "interrupted")
            raise
        finally:
            with trio.CancelScope(shield=True):  # each wait inside has its own limit
                await self._clean_up()
        if self._is_healed:
            with trio.move_on_after(QUIET_MAX_S):
                await until(lambda: self._marks.latest("quiet"))

    async def _clean_up(self) -> None:
        """Heal if the steps did not get that far, and cancel the armed revert."""
        if self._fault_ms is not None and not self._is_healed:
            await self._heal()
            await self._find_out_health()
        await self._faults.disarm()

    async def _take(self, step: Step) -> None:
        """Carry out one step, by the name of its action in the catalogue."""
        match step.do:
            case do if do in BREAKS:
                await self._break(step)
            case "start":
                self._marks.add("started", f"{step.do} {step.whom}")
                await self._faults.inject(step)
            case "verify" | "repair":
                await self._verify_message(step)
            case "hold":
                await self._hold(step.seconds)
            case "await" | "step_in" | "page":
                await self._wait_for_reaction(step)
            case "refused":
                await self._run_refused_command(step)
            case "heal":
                await self._heal()
            case "whole":
                await self._require_health()
            case _:
                await self._repeat_command(step)

    async def _wait_for_reaction(self, step: Step) -> None:
        """Wait for what the cluster or its monitoring must do by itself."""
        match step.do:
            case "await":
                await self._wait_for_automatic_action(step)
            case "step_in":
                await self._wait_for_learner()
            case _:
                await self._wait_for_page()

    def _report_step(self, text: str, at_ms: int | None = None) -> None:
        """Print an event with the time that the report will give it; by default, now.

        A playbook may take many seconds to inject a fault and to reply. So the origin is the
        report's, and a recorded event has its own time, not that at which it is noticed here.
        """
        at_ms = wall_ms() if at_ms is None else at_ms
        origin_ms = fault_ms(self._marks.read()) or at_ms
        self._say(f"{since_fault_text(at_ms, origin_ms):>10}  {text}")

    # -- the fault -------------------------------------------------------------------------------

    async def _wait_until_steady(self) -> None:
        """Wait for the steady state.

        Raises `Failure`, with nothing broken, if sends do not succeed for long enough.
        """
        self._say(
            f"sending for {self._run.steady_s:g} s first; times count from the start of the fault"
        )
        limit_s = STEADY_TRIES * self._run.steady_s + TRY_S
        with trio.move_on_after(limit_s):
            await until(self._is_steady)
            return
        raise Failure(f"no steady state within {limit_s:g} s")

    def _is_steady(self) -> bool:
        return self._marks.latest_name("ready", "unsteady") == "ready"

    def _check_before_fault(self) -> None:
        """Raises `Failure` if the pair has changed since the safety checks.

        The steady period and arming the reverts take seconds. The steps still name the replicas by
        their former roles, so a fault meant for the slave could hit the master.
        """
        if not self._is_steady():
            raise Failure("sends began to fail before the fault, so it was not injected")
        degraded = ""
        for action in (mark for mark in self._marks.read() if mark.name == AUTOMATIC):
            match action.text:
                # An automatic failover or switchover.
                case "takeover" | "handover":
                    raise Failure("the master changed before the fault, so it was not injected")
                case "replace":
                    raise Failure("the slave changed before the fault, so it was not injected")
                case "degrade":
                    degraded = action.who
                # The slave counts as in sync again.
                case "restore":
                    degraded = ""
        if degraded:
            raise Failure(f"{degraded} runs degraded, so the fault was not injected")

    async def _break(self, step: Step) -> None:
        """Mark a fault, and inject it.

        `corrupt` damages the message that an earlier step has verified, and `flood` has the
        watchers overload the master. Every other fault goes to the injector. For a drill's first
        fault on a remote host, the time at which it took effect there may be marked as `hit`.
        """
        is_first = self._fault_ms is None
        if is_first:
            self._check_before_fault()
        # The mark comes first, so that a recovery never looks shorter than it was.
        marked_ms = self._marks.add("fault", f"{step.do} {step.whom}")
        self._fault_ms = self._fault_ms or marked_ms
        if not self._run.human:
            self._report_step(step_text(step, self._run), marked_ms)
        if step.do == "corrupt":
            assert self._verified_position is not None, "the other copy is verified first"
            await self._faults.corrupt(step, self._verified_position)
        elif step.do == "flood":
            self._report_step(await self._ask_watchers("flood", "flooded", "the master"))
        else:
            hit_ms = await self._faults.inject(step)
            if is_first and hit_ms is not None and self._is_timed_from_the_hit():
                self._marks.add("hit", by_host_ms=self._convert_host_time(step, hit_ms))

    def _convert_host_time(self, step: Step, host_ms: int) -> int:
        """Convert a time of the step's host to the earliest that it can be on the ledger's clock.

        So the error of the measurement can make a recovery look longer, but never shorter.
        """
        (who,) = whom(step, self._run)
        clock = self._run.clocks.get(who, HostClock())
        return host_ms - clock.ahead_ms - clock.error_ms

    def _is_timed_from_the_hit(self) -> bool:
        """Whether the fault's time on its host, the mark `hit`, is to be recorded."""
        return not self._run.human and any(s.do in TIMED_FROM_THE_HIT for s in self._run.steps)

    async def _verify_message(self, step: Step) -> None:
        """Have the watchers check the message of `corrupt`: before the damage, or its repair."""
        if step.do == "repair":
            self._report_step(await self._ask_watchers("repair", "repaired"))
        else:
            self._verified_position = int(await self._ask_watchers("verify", "verified"))
            self._say(f"both replicas have a good copy of the message at {self._verified_position}")

    async def _ask_watchers(self, request: str, done: str, subject: str = "the message") -> str:
        """Mark a request, and return the text of the mark `done`. Raises `Failure` without it."""
        self._marks.add(request)
        with trio.move_on_after(REPLY_S):
            await until(lambda: self._marks.latest(done, f"not_{done}"))
        reply = self._marks.latest(done, f"not_{done}")
        if reply is None:
            raise Failure(f"{subject} was not {done} within {REPLY_S:g} s")
        if reply.name != done:
            raise Failure(f"{subject} was not {done}: {reply.text}")
        return reply.text

    async def _hold(self, seconds: float) -> None:
        """Wait. Raises `Failure` when a server is down that the drill does not break."""
        if self._run.human:  # the fault has lasted for as long as the operator needed
            return
        with trio.move_on_after(seconds):
            await until(lambda: self._marks.latest("beyond"))
        if beyond := self._marks.latest("beyond"):
            raise Failure(beyond.text)

    async def _wait_for_page(self) -> None:
        """Wait for the canary's alert, up to twice `PAGE_MAX_S`, so a late one is still timed."""
        with trio.move_on_after(2 * PAGE_MAX_S):
            await until(lambda: self._marks.latest("paged", "beyond"))
        if paged := self._marks.latest("paged"):
            self._report_step(f"the alert {CANARY_ALERT} fired", paged.at_ms)
        elif beyond := self._marks.latest("beyond"):
            raise Failure(beyond.text)
        else:
            self._marks.add("not_paged")
            self._report_step(f"{CANARY_ALERT} has not fired: is a canary deployed and scraped?")

    async def _keep_down_until(self, condition: Callable[[], object], limit_s: float) -> None:
        with trio.move_on_after(limit_s):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._faults.keep_down)
                await until(condition)
                nursery.cancel_scope.cancel()

    # -- the failover ----------------------------------------------------------------------------

    async def _wait_for_automatic_action(self, step: Step) -> None:
        """Wait for the automatic failover.

        Raises `Failure` if the replica does not act by itself in time.
        """
        (who,) = whom(step, self._run)
        await self._keep_down_until(lambda: self._find_automatic_action(who), TRY_S)
        action = self._find_automatic_action(who)
        if action is None:
            self._marks.add("not_decided")
            raise Failure(f"{who} took no automatic action within {TRY_S:g} s")
        why = self._reasons.get(action.cause, action.cause)
        self._report_step(automatic_action_text(who, action.text, why, self._run), action.at_ms)

    async def _wait_for_learner(self) -> None:
        """Wait until the learner could take over. Raises `Failure` if it cannot in time."""
        learner = replica_text(self._run.learner, self._run)
        await self._keep_down_until(lambda: self._marks.latest("stepped_in"), TRY_S)
        stepped_in = self._marks.latest("stepped_in")
        if stepped_in is None:
            self._marks.add("not_decided")
            raise Failure(f"{learner} was not ready to take over within {TRY_S:g} s")
        self._report_step(f"{learner} is in sync, and could take over", stepped_in.at_ms)

    def _find_automatic_action(self, who: str) -> DrillMark | None:
        """Return this replica's first automatic action after the fault."""
        is_after_fault = False
        for mark in self._marks.read():
            if mark.name == "fault":
                is_after_fault = True
            elif is_after_fault and mark.name == AUTOMATIC and mark.who == who:
                return mark
        return None

    async def _wait_for_operator(self) -> None:
        """Wait for the operator's recovery.

        Raises `Failure` unless a person makes sends succeed again in time.
        """
        limit_s = RECOVERY_S + WATCHERS_LATE_S
        await self._keep_down_until(lambda: self._marks.latest("served", "given_up"), limit_s)
        if self._marks.latest("served") is None:
            raise Failure("it was not brought back in time")

    async def _repeat_command(self, step: Step) -> None:
        """Retry an operator's command until it succeeds. Raises `Failure` after `TRY_S`."""
        words = command_of(step, self._run)
        text = " ".join(words)
        done = "promoted" if step.do == "promote" else step.do
        self._report_step(f"broker-trio {text}", self._marks.add("decided", text))
        result = CommandResult(-1, "")
        with trio.move_on_after(TRY_S):
            result = await self._run_command(words)
            while result.code != 0:
                await trio.sleep(RETRY_PAUSE_S)
                result = await self._run_command(words)
        if result.code != 0:
            self._marks.add(f"not_{done}", result.stderr)
            raise Failure(f"{text} did not finish within {TRY_S:g} s: {result.stderr}")
        self._report_step("the command has finished", self._marks.add(done, text))

    async def _run_refused_command(self, step: Step) -> None:
        """Run once what a safety check must refuse. Raises `Failure` if none does."""
        words = command_of(step, self._run)
        text = " ".join(words)
        self._marks.add("decided", text)
        result = await self._run_command(words)
        reply = result.stderr or f"exit code {result.code}"
        if result.code != REFUSED:
            self._marks.add("not_refused", reply)
            raise Failure(f"{text} was not refused: {reply}")
        refused_ms = self._marks.add("refused", reply)
        self._report_step(f"broker-trio {text}: {reply.splitlines()[0]}", refused_ms)

    async def _run_command(self, words: Sequence[str]) -> CommandResult:
        command = [*self._program, *words]
        command += ["-n", ";".join(self._run.nameservers)]
        command += ["--replica", ";".join(self._run.replicas.values())]
        command += ["--yes", "--json", "--timeout", "2", *self._identity_words]
        done = await trio.run_process(
            command, stdin=b"", capture_stdout=True, capture_stderr=True, check=False
        )
        return CommandResult(done.returncode, done.stderr.decode(errors="replace").strip())

    # -- the recovery ----------------------------------------------------------------------------

    async def _heal(self) -> None:
        self._report_step("reverting the fault")
        await self._faults.heal()
        self._is_healed = True
        self._report_step("the fault was reverted", self._marks.add("healed"))

    async def _require_health(self) -> None:
        """Wait until both replicas are in sync. Raises `Failure` with the reason if they aren't."""
        problem = await self._find_out_health()
        if problem:
            self._report_step(f"not healthy: {problem}")
            raise Failure(f"not healthy after {HEALTHY_S:g} s: {problem}")
        in_sync = self._marks.latest("whole")
        assert in_sync is not None, "it is the watchers' reply"
        self._report_step("healthy: both replicas are in sync", in_sync.at_ms)

    async def _find_out_health(self) -> str:
        """Ask the watchers, who wait for the pair. Returns why it is not healthy, or ""."""
        names = ("awaited", "whole", "not_whole")
        self._marks.add("awaited")
        with trio.move_on_after(HEALTHY_S + WATCHERS_LATE_S):
            await until(lambda: self._marks.latest_name(*names) != "awaited")
        reply = self._marks.latest(*names)
        if reply is None or reply.name == "awaited":
            return "the ledger has stopped"
        return reply.text if reply.name == "not_whole" else ""


def command_of(step: Step, run: DrillRun) -> list[str]:
    """The arguments of `broker-trio` that an operator would type for this step."""
    (who,) = whom(step, run)
    if step.do == "switchover":
        return ["switchover", run.master, run.slave]
    if step.do == "degrade":
        return ["degrade", who]
    return ["promote", who, "--one-copy"]
