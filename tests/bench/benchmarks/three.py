"""Measures what a third replica costs its master, and how soon it makes up for a lost host."""

import time
from functools import partial
from itertools import pairwise
from pathlib import Path

import trio
import yaml

from broker_trio.client.admin.pairs.statuses import status_of
from broker_trio.client.routes.calls import Calls
from broker_trio.model.addresses import BROKER_PORT
from broker_trio.model.pair import MemberStatus, PairState
from broker_trio.ops.drill.verdict import ONE_COPY
from broker_trio.ops.lab import needs
from broker_trio.ops.lab.faults import Faults
from broker_trio.ops.lab.machines import Lab
from broker_trio.ops.lab.network import Way, cut_command
from broker_trio.ops.lab.plan import CONTROLLER, HostCounts
from broker_trio.ops.ledger.file import load_paths
from broker_trio.remoting.client import RemotingClient
from tests.bench.benchmarks.rate import take_turn
from tests.bench.harness.pages import Table
from tests.bench.harness.run import Run
from tests.bench.harness.servers import AS_DEPLOYED, BROKER_NAME, OurCluster
from tests.bench.harness.turns import Figures
from tests.fleet.plays import Fleet
from tests.fleet.snapshots import restored
from tests.waiting import let_last, wait_for

THREE, PAIR = "three replicas", "a pair"
LAB = HostCounts(pairs=1, nameservers=1, spares=1)
HOSTS = ("broker-a0", "broker-a1", "spare1")
ROLES = {"master": PairState.MASTER, "slave": PairState.SLAVE, "learner": PairState.LEARNER}
READY_S_MAX = 120
POLL_S = 0.05
AFTER_S = 8  # longer than a lease and a slave's timeout, so that a late pause is seen


def measure_cost(run: Run) -> Table:
    start = partial(run.start, OurCluster, is_pair=True, settings=AS_DEPLOYED)
    sides = {THREE: start(has_learner=True), PAIR: start()}
    for cluster in sides.values():
        run.isolate(cluster, cluster.master)
        take_turn(run, cluster)  # This creates the topics and groups.

    def take_whole_turn(cluster: OurCluster, **flags: object) -> Figures:
        """Begin with a learner that has caught up, so that no turn pays for the one before."""
        assert cluster.wait_until_in_sync()[0] is cluster.master
        return take_turn(run, cluster, **flags)

    highest = run.take_turns("highest rate", sides, take_whole_turn)
    steady = run.take_turns("2,000 a second", sides, partial(take_whole_turn, rate=2_000))
    rows = [
        ("the master's CPU time for a message at the highest rate", highest, "master_us"),
        ("the same at 2,000 a second", steady, "master_us"),
        ("messages a second", highest, "per_s"),
    ]
    run.notes.append("The load, the slave and the learner share one core.")
    return Table(
        ["", "three ÷ pair"],
        [[title, rounds.ratio(THREE, PAIR, figure)] for title, rounds, figure in rows],
    )


class ThreeHosts(Fleet):
    """A pair whose third replica runs on the lab's spare host."""

    def __init__(self, lab: Lab, bundle: Path, directory: Path) -> None:
        super().__init__(lab, bundle, directory, secured=False)
        self.host_variables = {"spare1": {"broker_name": BROKER_NAME, "broker_id": 2}}

    def inventory(self) -> Path:
        file = super().inventory() / "hosts.yml"
        tree = yaml.safe_load(file.read_text())
        groups = tree["all"]["children"]
        groups["brokers"]["hosts"] |= groups.pop("spares")["hosts"]
        file.write_text("---\n" + yaml.safe_dump(tree))
        return file.parent

    def find_roles(self, hosts: list[str]) -> dict[PairState, str]:
        """Return these hosts by their roles if a failover would work now, and else nothing."""

        async def read_statuses() -> dict[str, MemberStatus | str]:
            async with RemotingClient() as client:
                calls = Calls(client, timeout_s=1)
                addresses = {host: self.lab.plan.host(host).address for host in hosts}
                return {
                    host: await status_of(calls, f"{address}:{BROKER_PORT}", BROKER_NAME)
                    for host, address in addresses.items()
                }

        statuses = self.lab.in_network(lambda: trio.run(read_statuses))
        roles = {}
        for host, status in statuses.items():
            if not isinstance(status, MemberStatus) or status.failover.barred_ms:
                return {}
            if status.learner_problem and len(hosts) == len(HOSTS):
                return {}
            roles[status.state] = host
        return roles if roles.keys() >= {PairState.MASTER, PairState.SLAVE} else {}

    def wait_for_roles(self, hosts: list[str]) -> dict[PairState, str]:
        find = partial(self.find_roles, hosts)
        return wait_for(find, "a slave that could take over", READY_S_MAX, pause_s=POLL_S)


def cut_power(lab: Lab, host: str) -> None:
    """The host is silenced first, or its kernel would close the connections."""
    address = lab.plan.host(host).address
    others = [CONTROLLER, *(each.address for each in lab.plan.hosts)]
    lab.inside("nft", "-f", "-", text=cut_command([Way(address, other) for other in others]))
    lab.power_off(host)


def measure_power_loss(fleet: ThreeHosts, role: str) -> Figures:
    lost = fleet.wait_for_roles(list(HOSTS))[ROLES[role]]
    with fleet.load(role, "--resend-unknown", rate=100) as ledger:
        lost_at = time.time()
        cut_power(fleet.lab, lost)
        fleet.wait_for_roles([host for host in HOSTS if host != lost])
        ready_s = time.time() - lost_at
        let_last("the load without that host", AFTER_S)
    report = ledger.judge(f"three replicas lose the {role}")
    assert report["lost"]["count"] == 0, report
    Faults(fleet.lab).heal()
    fleet.lab.power_on(lost)
    (writer,) = load_paths([ledger.written]).writers.values()
    acknowledged = [one for one in writer.outcomes.values() if one.how == "ok"]
    times = sorted(one.t for one in acknowledged if one.durability not in ONE_COPY)
    pause_s = max(later - earlier for earlier, later in pairwise(times))
    return {
        "pause_s": pause_s,
        "one_copy": len(acknowledged) - len(times),
        "ready_s": max(ready_s - pause_s, 0.0),
    }


def measure_power_losses(run: Run) -> Table:
    needs.check()
    fleet = run.enter_context(restored(ThreeHosts, LAB, run.make_directory()))
    sides = {role: role for role in ROLES}
    rounds = run.take_turns("power loss", sides, partial(measure_power_loss, fleet), rounds=1)
    run.notes.append(
        "One loss for each role, on lab hosts without TLS, at 100 sends a second from our client. "
        "The last column is read from the replicas' statuses."
    )
    head = [
        "host that loses power",
        "s without a receipt of two copies",
        "receipts of one copy",
        "s after that until a failover would work",
    ]
    figures = ("pause_s", "one_copy", "ready_s")
    return Table(head, [[role, *(rounds.median(role, one) for one in figures)] for role in ROLES])
