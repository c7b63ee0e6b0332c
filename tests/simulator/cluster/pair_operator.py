"""Simulates the operator of a pair, who works from another host, carefully or carelessly.

`Operator` has methods for both ways of working:

    careful    poll all servers ─▶ the advice of `pair status` ─▶ a checked plan ─▶ its actions
    careless   any action to any replica at any moment, without a status: the wrong one, twice, both

Each failover action, such as promote or degrade, is one request to a replica; its `verb` says
which. A command's plan is made by the command line's own code in client/admin/pairs/. Scenarios use
both kinds of operator to change a pair's roles over the simulated network. The response to an
action is not trusted: the next status shows what happened.

The verbs used here:

    promote    become the master            degrade    acknowledge without the slave
    pause      stop writing, for a switchover
    handover   take over from the paused master, whose log ends at `end`
    resume     write again after a switchover has failed
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final, final

import msgspec
import trio

from broker_trio.client.admin.pairs.plans import (
    PairPlan,
    PairStep,
    plan_degrade,
    plan_force,
    plan_promote,
    plan_restore,
    plan_switchover,
)
from broker_trio.client.admin.pairs.verdict import PairVerdict, verdict
from broker_trio.client.admin.pairs.view import PairView
from broker_trio.model.addresses import BROKER_PORT, NAMESERVER_PORT
from broker_trio.model.codes import RequestCode
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.model.pair import LEADING, MemberStatus, Risk
from broker_trio.remoting.client import RemotingClient, Unreachable
from broker_trio.wire.bodies import pair as bodies
from broker_trio.wire.frames.command import Command, Serialize
from tests.simulator.cluster.pair import NAME, Pair

HOST: Final = "operator"
ASK_S: Final = 2.0
ACTION_S: Final = 15.0
POLL_S: Final = 0.2  # each poll opens a new connection
LATE: Final = "no answer within the time limit"
# Who accepts a loss, why and when, as `--accept-loss` records it.
RISK: Final = Risk("simulated", "nobody else is left", 1)


@final
class Operator:
    """Sends actions to a pair. `instructions` lists what `pair status` has advised so far."""

    def __init__(self, pair: Pair, *, may_force: bool = False) -> None:
        self.pair = pair
        self.may_force = may_force  # whether `follow` obeys the advice to accept a loss
        self.instructions: list[str] = []
        pair.world.network.host(HOST)

    # ---- asking

    async def poll(self) -> PairView:
        """Ask all replicas and nameservers for their statuses, for at most two seconds."""
        pair = self.pair
        replicas = dict[str, MemberStatus]()
        nameservers = dict[str, MemberStatus]()
        silent: dict[str, str] = {}
        naming = bodies.Naming(broker_name=NAME)

        async def ask(address: str, found: dict[str, MemberStatus]) -> None:
            status = await self._ask(address, RequestCode.PAIR_STATUS, naming, ASK_S)
            if isinstance(status, MemberStatus):
                found[address] = status
            else:
                silent[address] = status

        async with trio.open_nursery() as nursery:
            for name in pair.broker_names:
                nursery.start_soon(ask, f"{name}:{BROKER_PORT}", replicas)
            for name in pair.nameserver_names:
                nursery.start_soon(ask, f"{name}:{NAMESERVER_PORT}", nameservers)
        known = {f"{n}:{BROKER_PORT}": None for n in pair.broker_names} | dict.fromkeys(nameservers)
        return PairView(
            NAME,
            {address: replicas[address] for address in known if address in replicas},
            {a: nameservers[a] for a in sorted(nameservers)},
            {a: silent[a] for a in sorted(silent) if a.endswith(str(BROKER_PORT))},
            len(pair.nameserver_names),
            timed_out=frozenset(address for address, why in silent.items() if why == LATE),
        )

    async def _ask(
        self, address: str, code: RequestCode, asked: msgspec.Struct, within_s: float
    ) -> MemberStatus | str:
        command = Command(code, body=bodies.encode(asked), serialize=Serialize.CBOR)
        network = self.pair.world.network.host(HOST)
        with trio.move_on_after(within_s):
            async with RemotingClient(self.pair.dial(network)) as client:
                try:
                    response = await client.call(address, command)
                except (Unreachable, RemoteProtocolError) as error:
                    return str(error)
                remark = response.remark or f"code {response.code}"
                return remark if response.code else bodies.decode(response.body, MemberStatus)
        return LATE

    # ---- careless

    async def send_action(
        self, name: str, verb: bodies.PairActionKind, **members: Any
    ) -> MemberStatus | str:
        """Send one action to one host, without any safety check."""
        action = bodies.PairAction(broker_name=NAME, kind=verb, **members)
        return await self._send_to_address(f"{name}:{BROKER_PORT}", action)

    async def _send_to_address(self, address: str, action: bodies.PairAction) -> MemberStatus | str:
        self.pair.world.log("order", address, action.kind)
        response = await self._ask(address, RequestCode.PAIR_ORDER, action, ACTION_S)
        self.pair.world.log("ordered", address, action.kind, isinstance(response, MemberStatus))
        return response

    async def switch(self, source: str, target: str, *, give_up: bool = False) -> None:
        """Switch over without safety checks. With `give_up`, stop after the first step."""
        paused = await self.send_action(source, "pause")
        if isinstance(paused, MemberStatus) and not give_up:
            await self.send_action(target, "handover", end=paused.log_end)

    # ---- careful

    async def follow(self) -> PairVerdict:
        """Do what `pair status` says, once."""
        view = await self.poll()
        found = verdict(view)
        instruction = found.instruction
        self.instructions.append(instruction.kind)
        self.pair.world.log("instruction", instruction.kind, instruction.command)
        if len(self.pair.broker_names) > 2:
            await self._empty_lost_stores()
        words = instruction.command.split()  # the program, the command, the replica, and flags
        if "--accept-loss" in words:
            if self.may_force:
                await self.force(words[2])
        elif instruction.kind in {"promote", "finish", "degrade"} or words[1:2] == ["undegrade"]:
            await self._run(view, words[1], words[2], one_copy="--one-copy" in words)
        return found

    async def _empty_lost_stores(self) -> None:
        """Move the data of replicas away that an accepted loss has declared lost (rule 19)."""
        for name in self.pair.broker_names:
            replica = self.pair.replica(name)
            if replica is not None and replica.machine.is_declared_lost:
                await self.pair.end(name)
                self.pair.node(name).disk.put_in(None)
                await self.pair.up(name)

    async def _run(self, view: PairView, verb: str, label: str, *, one_copy: bool) -> None:
        target = self._find(view, label)
        plans: dict[str, Callable[[PairView, MemberStatus], PairPlan]] = {
            "promote": partial(plan_promote, one_copy=one_copy),
            "degrade": plan_degrade,
            "undegrade": plan_restore,
        }
        await self.carry_out(view, plans[verb](view, target))

    def label(self, name: str) -> str:
        """Return NAME/ID of the replica on a host, or "" for no host."""
        if not name:
            return ""
        return f"{NAME}/{self.pair.broker_config(self.pair.node(name)).replication.replica_id}"

    def _find(self, view: PairView, label: str) -> MemberStatus:
        number = int(label.rpartition("/")[2])
        return next(one for one in view.replicas.values() if one.replica_id == number)

    async def promote(self, name: str) -> PairPlan:
        """Run `promote NAME --one-copy`, with all safety checks."""
        return await self._carry_out_plan(
            name, lambda view, target: plan_promote(view, target, one_copy=True)
        )

    async def switchover(self, source: str) -> PairPlan:
        """Run `switchover SOURCE TARGET`, with all safety checks."""

        def plan(view: PairView, target: MemberStatus) -> PairPlan:
            address = f"{source}:{BROKER_PORT}"
            return plan_switchover(view, view.replicas.get(address, target), target)

        return await self._carry_out_plan(self.pair.other(source), plan)

    async def force(self, label: str) -> PairPlan:
        """Run `promote LABEL --accept-loss`."""
        view = await self.poll()
        plan = plan_force(view, self._find(view, label), RISK)
        if plan.steps:
            self.pair.world.log("accept-loss", label)
        await self.carry_out(view, plan)
        return plan

    async def _carry_out_plan(
        self, name: str, build: Callable[[PairView, MemberStatus], PairPlan]
    ) -> PairPlan:
        """Make a plan for the replica on a host, and carry it out."""
        view = await self.poll()
        target = view.replicas.get(f"{name}:{BROKER_PORT}")
        if target is None:
            return PairPlan(command="", broker_name=NAME, target=name, safety_checks=[], steps=[])
        plan = build(view, target)
        await self.carry_out(view, plan)
        return plan

    async def carry_out(self, view: PairView, plan: PairPlan) -> bool:
        """Run each step and wait until it is in force. Return whether all steps are."""
        status: MemberStatus | str = ""
        for step in plan.steps:
            action = step.action
            if action.kind == "handover" and isinstance(status, MemberStatus):
                action = msgspec.structs.replace(action, end=status.log_end)
            status = await self._send_to_address(self._address(view, step), action)
            if not isinstance(status, MemberStatus) or not await self._in_force(view, step):
                if action.kind == "handover":
                    await self._send_to_address(
                        self._address(view, plan.steps[0]),
                        bodies.PairAction(broker_name=NAME, kind="resume"),
                    )
                return False
        return True

    def _address(self, view: PairView, step: PairStep) -> str:
        """Return the step's address by host name; statuses carry the address for clients."""
        for address, status in view.replicas.items():
            if step.address in {address, status.address}:
                return address
        return step.address

    async def _in_force(self, view: PairView, step: PairStep) -> bool:
        """Wait until the replica shows what a step expects. Return False after `ACTION_S`.

        `step.then` is the expected state, and `step.members` the number of members in its
        established epoch record; an empty state and 0 accept any. A replica that is the master,
        even a paused one (`LEADING`), passes for any expected state.
        """
        if not step.then and not step.members:
            return True
        naming = bodies.Naming(broker_name=NAME)
        with trio.move_on_after(ACTION_S):
            while True:
                address = self._address(view, step)
                now = await self._ask(address, RequestCode.PAIR_STATUS, naming, ASK_S)
                if isinstance(now, MemberStatus) and now.kept is not None:
                    well = not step.then or now.state in {step.then, *LEADING}
                    if well and step.members in {0, len(now.kept.established.members)}:
                        return True
                await trio.sleep(POLL_S)
        return False
