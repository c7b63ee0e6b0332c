"""A nameserver probes each port at its own pace, for as long as it runs, and within its limit."""

import trio

from broker_trio.namesrv.pairs import probing
from broker_trio.namesrv.pairs.probing import OVERLOADED, ROUTINE_S, ReplicaProbes
from broker_trio.runtime.addresses.probes import CONNECT_S, RETRY_S
from broker_trio.sim.clock import SimClock
from broker_trio.wire.bodies.pair import ProbeRequest
from tests.simulated import simulated


class ProbedHosts:
    """A nameserver's probes, and the hosts a and b, which count their connections."""

    async def start(self, world):
        self.listeners = {one: await world.network.host(one).listen(f"{one}:1") for one in "ab"}
        self.probes = ReplicaProbes(world.network.host("ns"), SimClock())
        self.scope = trio.CancelScope()
        world.nursery.start_soon(self._run)
        await trio.sleep(0.01)
        return self

    async def _run(self):
        with self.scope:
            await self.probes.run()

    async def ask(self, master="a", slave="b", then_s=0.1, **flags):
        request = ProbeRequest(address=f"{master}:1", peer=f"{slave}:1", **flags)
        self.probes.asked("pair", master, request)
        report = self.probes.report("pair", master)
        await trio.sleep(then_s)
        return report

    @property
    def counts(self):
        return [len(listener._waiting) for listener in self.listeners.values()]


@simulated(1)
async def test_probes_go_on_after_more_than_may_run_at_once(world, monkeypatch):
    monkeypatch.setattr(probing, "PROBES_MAX", 2)
    hosts = await ProbedHosts().start(world)
    for _ in range(5):
        await hosts.ask(then_s=ROUTINE_S + 1)
    assert hosts.counts == [5, 5]


@simulated(1)
async def test_probe_beyond_the_limit_waits_for_a_later_request(world, monkeypatch):
    monkeypatch.setattr(probing, "PROBES_MAX", 1)
    hosts = await ProbedHosts().start(world)
    for expected in ([1, 0], [1, 1]):
        await hosts.ask()
        assert hosts.counts == expected
    await trio.sleep(ROUTINE_S)
    await hosts.ask()
    assert hosts.counts == [2, 1]


@simulated(1)
async def test_port_has_one_probe_at_a_time(world):
    hosts = await ProbedHosts().start(world)
    port = hosts.probes.add_port("a:1")
    for _ in range(3):
        hosts.probes.start_probe(port)
    await trio.sleep(0.1)
    assert hosts.counts == [1, 0]


@simulated(1)
async def test_hurry_brings_one_early_probe_of_both_ports(world):
    hosts = await ProbedHosts().start(world)
    hosts.probes.hurry("pair")  # It is not known yet.
    await hosts.ask(then_s=RETRY_S + 0.1)
    await hosts.ask()
    assert hosts.counts == [1, 1]
    hosts.probes.hurry("pair")
    for _ in range(3):
        await hosts.ask(then_s=RETRY_S + 0.1)
    assert hosts.counts == [2, 2]


@simulated(1)
async def test_lost_master_has_both_ports_probed_often(world):
    hosts = await ProbedHosts().start(world)
    await hosts.ask(then_s=ROUTINE_S + 1)
    world.network.block_ports("a", "reject")
    for _ in range(4):
        report = await hosts.ask(then_s=RETRY_S + 0.1)
    assert (report.master.is_lost, report.slave.is_lost, hosts.counts) == (True, False, [1, 5])


@simulated(1)
async def test_address_keeps_its_results_when_the_master_changes(world):
    hosts = await ProbedHosts().start(world)
    world.network.block_ports("b")
    await hosts.ask(then_s=CONNECT_S + 0.1)
    report = await hosts.ask(master="b", slave="a")
    assert (report.master.was_reached, report.slave.was_reached) == (False, True)
    assert hosts.probes.report("pair", "b").slave.address == "a:1"
    assert hosts.probes.report("pair", "a") is hosts.probes.report("other", "b") is None


@simulated(1)
async def test_backlog_is_named_only_for_the_master(world):
    hosts = await ProbedHosts().start(world)
    report = await hosts.ask(is_backlogged=True)
    assert (report.master.problem, report.slave.problem) == (OVERLOADED, "")


@simulated(1)
async def test_request_during_a_stop_starts_no_probe(world):
    hosts = await ProbedHosts().start(world)
    hosts.scope.cancel()
    await trio.sleep(0.01)
    await hosts.ask()
    assert hosts.counts == [0, 0]
