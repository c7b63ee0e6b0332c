"""Runs a busy pair with accounts, and checks that no authorised request is refused (I34).

The simulated scenarios of this package share `AccessRun`. *Root* is an operator on a server's own
host, who signs requests with the cluster secret instead of an account.

`load` is the pair with its clients, and `secured` their accounts and certificates. I34 is the
invariant's number in tests/simulator/invariants.py.
"""

from typing import Final, final

import trio

from broker_trio.model.codes import ResponseCode
from broker_trio.sim.time import until
from broker_trio.sim.world import World
from broker_trio.wire.frames.command import Command
from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.cluster import Plant
from tests.simulator.cluster.history import AttemptOutcome
from tests.simulator.cluster.pair import SYNCHRONOUS, mode_of
from tests.simulator.scenarios.access.secured import SecuredCluster
from tests.simulator.scenarios.pair.run import PairRun

SERVED_S: Final = 60.0
SPREAD_S: Final = 10.0  # until a change of accounts has reached every server


@final
class AccessRun:
    """A synchronous pair and three nameservers, which enforce accounts and TLS at first."""

    def __init__(self, world: World, plant: Plant) -> None:
        # Modes C and D replicate synchronously; the mode changes every fourth seed.
        self.load = PairRun(world, mode_of(world, SYNCHRONOUS, shift=4), plant, None, light=True)
        del self.load.producers[0]  # these runs are long, and one producer shows every refusal
        self.pair = self.load.pair
        self.rng = self.load.rng
        self.secured = SecuredCluster(self.pair)

    def shuffled(self) -> list[str]:
        """All servers in a random order."""
        return self.rng.sample(self.secured.names, len(self.secured.names))

    async def as_root(self, name: str, command: Command) -> Command:
        return await self.secured.call(name, command, self.secured.root(name))

    async def must(self, command: Command) -> None:
        """Send a change as root to a random server. Raises `Violation` if it is refused."""
        response = await self.as_root(self.shuffled()[0], command)
        if response.code != ResponseCode.SUCCESS:
            raise Violation("I34", f"root's request {command.code} is refused: {response.remark}")

    async def restart(self, name: str) -> None:
        """Kill or stop a server, and start it again."""
        self._check_refusals(name)
        await self.rng.choice((self.pair.end, self.pair.stop))(name)
        await self.pair.up(name)

    async def check_served(self, when: str) -> None:
        """Check that the pair acknowledges sends again, and that no server has denied access."""
        history = self.pair.history
        began = trio.current_time()
        await until(self.pair.is_healthy, SERVED_S)
        before = history.count(AttemptOutcome.ACKED)
        goes_on = await until(lambda: history.count(AttemptOutcome.ACKED) > before, SERVED_S, 0.2)
        for name in self.secured.names:
            self._check_refusals(name)
        if not goes_on:
            waited_s = trio.current_time() - began
            raise Violation("I34", f"{when} no send is acknowledged for {waited_s:.0f} s")

    def _check_refusals(self, name: str) -> None:
        access = self.secured.access(name)
        if access.audit.results["refused"]:
            raise Violation("I34", f"{name} has refused {access.audit.denials()[-1]}")
