"""Runs a pair whose load balancer relays connections to the master."""

from contextlib import suppress

import trio

from broker_trio.client.admin.cluster import Cluster
from broker_trio.model.addresses import host_of
from broker_trio.ops.doctor.cluster_facts import gather_facts
from broker_trio.ops.doctor.findings import Finding
from broker_trio.ops.doctor.pairs import pairs
from broker_trio.remoting.connection import PEER_LEFT
from broker_trio.sim.world import World
from tests.sim.clients import client
from tests.sim.failover.balanced_pair import ADDRESS, BalancedPair, header_of
from tests.sim.servers import TOPIC

NOTICED_S = 10.0  # a health check, and two probes that time out


class RelayedPair(BalancedPair):
    """Its balancer checks and forwards by itself. Tests change these attributes at any time."""

    is_checking = True
    sends_header = True
    has_hairpin = True
    target = "{master}:10914"
    blocked: tuple[str, ...] = ()  # hosts that get no response

    async def start(self) -> None:
        await super().start()
        self.master = ""
        self.world.node("relay", self._run_balancer).start()
        await trio.sleep(NOTICED_S)

    async def _run_balancer(self, _node: object) -> None:
        listener = await self.balancer.listen(ADDRESS)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.serve_listeners, self._relay, [listener])
            while self.is_checking:
                for name in "ab":
                    with suppress(OSError, *PEER_LEFT), trio.move_on_after(1):
                        await self._check(name)
                await trio.sleep(2)

    async def _check(self, name: str) -> None:
        async with await self.balancer.connect(f"{name}:10913") as stream:
            await stream.send_all(header_of("10.7.0.1") + b"GET /master HTTP/1.0\r\n\r\n")
            if b"".join([part async for part in stream]).startswith(b"HTTP/1.1 200"):
                self.master = name

    async def _relay(self, front) -> None:
        source = host_of(front.peer_address)
        blocked = self.blocked if self.has_hairpin else (*self.blocked, self.master)
        if source in [self.world.network.host(name).ip for name in blocked]:
            await trio.sleep_forever()
        with suppress(OSError, *PEER_LEFT):
            async with await self.balancer.connect(self.target.format(master=self.master)) as back:
                if self.sends_header:
                    await back.send_all(header_of(source))
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(copy, front, back, nursery.cancel_scope)
                    nursery.start_soon(copy, back, front, nursery.cancel_scope)

    async def is_advertised(self) -> bool:
        async with client(self, "operator", pair_addresses=True) as mq:
            route = await mq.session.nameservers.route(TOPIC)
        assert route.broker_datas[0].master
        return route.broker_datas[0].master == ADDRESS

    async def doctor(self) -> dict[str, Finding]:
        """The findings about the pair, by check."""
        async with client(self, "operator") as mq:
            cluster = Cluster(mq.session.calls, mq.session.nameservers)
            seen = await gather_facts(cluster, mq.session.connect)
        return {finding.check: finding for finding in pairs(seen)}


async def copy(source: trio.abc.Stream, target: trio.abc.Stream, both: trio.CancelScope) -> None:
    with suppress(*PEER_LEFT):
        async for data in source:
            await target.send_all(data)
    both.cancel()


async def relayed_pair(world: World, **attributes: object) -> RelayedPair:
    pair = RelayedPair(world)
    vars(pair).update(attributes)
    await pair.start()
    return pair
