"""`mq.admin.pairs` inspects pairs and carries out the plans that change them.

    look ─▶ PairView ─┬─▶ verdict                 who is the master, what is wrong, what to do
                      └─▶ plan_… ─▶ PairPlan ─▶ carry_out      each step until it is in force

`look` polls the statuses of both replicas, and of the nameservers. A plan has safety checks and
steps. Each step (`PairStep`) asks one replica for an action, such as a promotion, and has taken
effect once that replica's status shows the result.

A plan holds no state: an interrupted one is finished by polling, planning and carrying out again.
"""

from collections.abc import Callable
from typing import Final, final

import anyio
import msgspec

from broker_trio.client.admin.asking import ask_each
from broker_trio.client.admin.integrity.stores import Stores
from broker_trio.client.admin.pairs.plans import PairPlan, PairStep
from broker_trio.client.admin.pairs.statuses import ask_pair, registered, send_action, status_of
from broker_trio.client.admin.pairs.verdict import PairVerdict, verdict
from broker_trio.client.admin.pairs.view import PairView, label
from broker_trio.client.errors import AccessRefused, BrokerRefused, ClientError, InvalidArgument
from broker_trio.client.routes.calls import Calls
from broker_trio.client.routes.nameservers import Nameservers
from broker_trio.model.codes import ResponseCode
from broker_trio.model.pair import SUSPEND_S_MAX, MemberStatus, state_text
from broker_trio.remoting.client import Unreachable
from broker_trio.wire.bodies.pair import PairAction

POLL_S: Final = 0.05
REPLAN_S: Final = 0.2
# With these codes a replica refuses an action before it begins. With any other, it may have done a
# part of it, such as dropping its slave for a learner that then proved too slow.
UNCHANGED_CODES: Final = frozenset({ResponseCode.ILLEGAL_OPERATION, ResponseCode.INVALID_PARAMETER})


class PairOrderRefused(ClientError):
    """A safety check or a replica refused the plan. With `changed`, the pair is not as before."""

    def __init__(self, text: str, *, changed: bool = False) -> None:
        super().__init__(text)
        self.changed = changed


class NotInForce(ClientError):
    """The action was requested, but is not in force yet. Planning it again continues it."""

    retriable = unknown = True


def _describe_done(done: list[PairStep]) -> str:
    """Return a clause that names the earlier steps which are in force, or ""."""
    if not done:
        return ""
    steps = "; ".join(step.text for step in done)
    return f"; done before: {steps}; the same command finishes the rest"


@final
class Pairs:
    """Inspects and changes the pairs of one cluster."""

    def __init__(self, calls: Calls, nameservers: Nameservers) -> None:
        self._calls = calls
        self._nameservers = nameservers.addresses

    async def look(
        self, name: str, replicas: tuple[str, ...] = (), *, within_s: float | None = None
    ) -> PairView:
        """Ask all replicas and nameservers of the pair `name` for their status.

        `replicas` adds the host:port of replicas that may not be registered. A server counts as
        silent after `within_s`, a second by default.
        """
        known = await registered(self._calls, self._nameservers)
        addresses = {*known.get(name, ()), *replicas}
        return await ask_pair(self._calls, self._nameservers, name, addresses, within_s=within_s)

    async def verdict(self, name: str) -> PairVerdict:
        """Return the master of the pair, what is wrong with it, and what to do now."""
        return verdict(await Stores(self._calls).add_reports(await self.look(name)))

    async def plan(
        self,
        name: str,
        build: Callable[[PairView], PairPlan],
        *,
        replicas: tuple[str, ...] = (),
        wait_s: float = 30.0,
        on_wait: Callable[[PairPlan], None] = lambda _plan: None,
        within_s: float | None = None,
    ) -> PairPlan:
        """Return the plan that `build` makes from the status of the pair `name`.

        A refusal that may end by itself, as just after a switchover, is waited out for at most
        `wait_s`. `on_wait` is called once, with the refused plan, when such a wait begins.
        `within_s` is that of `look`.
        """
        plan = build(await self.look(name, replicas, within_s=within_s))
        began = anyio.current_time()
        if plan.clears_within_s:
            on_wait(plan)
        while anyio.current_time() - began < min(plan.clears_within_s, wait_s):
            await anyio.sleep(REPLAN_S)
            plan = build(await self.look(name, replicas, within_s=within_s))
        return plan

    async def pause(self, view: PairView, seconds: float) -> list[str]:
        """Pause the pair's automatic failover for `seconds`; 0 resumes it.

        Return the NAME/ID of each replica that confirmed. Raises `DoneInPart`, and the errors of
        `Calls.ask`.
        """
        if not 0 <= seconds <= SUSPEND_S_MAX:
            raise InvalidArgument(f"seconds={seconds!r}: allowed are 0 to {SUSPEND_S_MAX}")
        asked = PairAction(
            broker_name=view.broker_name, kind="suspend", for_ms=int(seconds * 1_000)
        )
        automatic = {
            label(one): at for at, one in view.replicas.items() if one.failover is not None
        }
        sent = await ask_each(automatic, lambda at: send_action(self._calls, at, asked))
        return sorted(sent.done())

    async def carry_out(self, plan: PairPlan, *, wait_s: float = 30.0) -> MemberStatus | None:
        """Run the plan. Return the last status, or None if nothing was left to do.

        Each step may take `wait_s`. Raises `PairOrderRefused`, `NotInForce`, and the errors of
        `Calls.ask`.
        """
        if plan.refused:
            raise PairOrderRefused(f"{plan.command} {plan.target}: {plan.refusal}")
        status: MemberStatus | None = None
        done: list[PairStep] = []
        for step in plan.steps:
            asked = step.action
            # A switchover has two steps: the master pauses, and then its slave takes over exactly
            # where the paused log ends, which the response to the first step has reported.
            if asked.kind == "handover":
                assert status is not None, "a switchover begins where its pause ended"
                asked = msgspec.structs.replace(asked, end=status.log_end)
            try:
                status = await send_action(self._calls, step.address, asked)
            except Unreachable as error:
                if not done:
                    raise
                text = f"unreachable: {error}{_describe_done(done)}"
                raise PairOrderRefused(text, changed=True) from error
            except BrokerRefused as error:
                # The account was refused before anything changed, so that error is raised as it is.
                if not done and isinstance(error, AccessRefused):
                    raise
                raise await self._give_up(step, error, done) from error
            status = await self._wait_until_in_force(plan, step, status, wait_s, done)
            done.append(step)
        return status

    async def _give_up(
        self, step: PairStep, error: BrokerRefused, done: list[PairStep]
    ) -> PairOrderRefused:
        """End the pause of a switchover that was refused, and return what remains changed."""
        is_untouched = error.code in UNCHANGED_CODES or isinstance(error, AccessRefused)
        text = f"{step.address} {'refused' if is_untouched else 'failed'}: {error.remark}"
        if done and done[-1].action.kind == "pause":
            resume = msgspec.structs.replace(done[-1].action, kind="resume")
            try:
                await send_action(self._calls, done[-1].address, resume)
            except (ClientError, Unreachable) as failure:
                text += f"; the master's pause was not ended: {failure}"
            else:
                done = done[:-1]
        return PairOrderRefused(text + _describe_done(done), changed=bool(done) or not is_untouched)

    async def _wait_until_in_force(
        self,
        plan: PairPlan,
        step: PairStep,
        status: MemberStatus,
        wait_s: float,
        done: list[PairStep],
    ) -> MemberStatus:
        """Ask the replica until the step is in force. `done` are the steps before it."""
        now: MemberStatus | str = status
        with anyio.move_on_after(wait_s):
            while True:
                if isinstance(now, MemberStatus) and step.is_done(now):
                    return now
                await anyio.sleep(POLL_S)
                now = await status_of(self._calls, step.address, plan.broker_name)
        what = f"it is {state_text(now.state)}" if isinstance(now, MemberStatus) else now
        text = f"the command was accepted, but is not in effect after {wait_s:g} s: {what}"
        raise NotInForce(f"{step.address}: {text}{_describe_done(done)}")
