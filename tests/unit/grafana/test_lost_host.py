"""Whatever a host carried, its loss is one ticket within two minutes, and hides no other fault.

Each story is a cluster of its own, in which the host `lost` stops responding. The survivors' series
are modelled on those of real servers beside a frozen replica and nameserver.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import groupby
from typing import Final, NamedTuple

import pytest
import yaml

from broker_trio.model.parse.times import read_duration
from grafana.src.__main__ import ROOT
from tests.unit.grafana.alertmanager import rendered
from tests.unit.grafana.missed_scrapes import STEP_S
from tests.unit.grafana.notifications import Firing, Notification, find_firing, notify

pytestmark = pytest.mark.slow

DEFAULTS: Final = yaml.safe_load(
    (ROOT / "playbooks/roles/prometheus/defaults/main.yml").read_text()
)
SCRAPE_S: Final = int(read_duration(DEFAULTS["prometheus_scrape_interval"]))
LOSS_S: Final = 295
ACTED_S: Final = 300
"""The survivors' actions are seen at once, by the next evaluation of the rules."""
FAILED_S: Final = LOSS_S + 2 * SCRAPE_S
"""The host's scrapes fail an interval and a timeout later, just too late for that evaluation."""
REPLACED_S: Final = 600  # while the ten minutes of PairTookOver still run
LATER_S: Final = 1_200
LENGTH_S: Final = 4_200  # more than an hour after the loss


class Replica(NamedTuple):
    """The replica that is lost, and what its pair does then."""

    was_master: bool = False
    others: int = 1
    actions: tuple[tuple[str, str], ...] = ()
    is_manual: bool = False
    acts_at_s: int = ACTED_S
    pages: frozenset[str] = frozenset()


TAKEOVER, DEGRADE = ("takeover", "master_silent"), ("degrade", "slave_gone")
REPLACE = ("replace", "slave_replaced")
NO_MASTER = frozenset({"BrokerMasterDown"})
REPLICAS: Final = {
    "no replica": None,
    "master of three": Replica(was_master=True, others=2, actions=(TAKEOVER, REPLACE)),
    "slave of three": Replica(others=2, actions=(REPLACE,)),
    "learner": Replica(others=2),
    "master of a pair": Replica(was_master=True, actions=(TAKEOVER, DEGRADE)),
    "slave of a pair": Replica(actions=(DEGRADE,)),
    "slave of an idle pair": Replica(actions=(DEGRADE,), acts_at_s=LATER_S),
    "manual master": Replica(was_master=True, is_manual=True, pages=NO_MASTER),
    "manual slave": Replica(is_manual=True, pages=frozenset({"SendsRefusedNoSlave"})),
    "single broker": Replica(was_master=True, others=0, is_manual=True, pages=NO_MASTER),
}


def write_values(changes: dict[int, float | None]) -> str:
    """Return promtool's notation of a series that takes these values at these seconds.

    It has only the samples that are the newest at an evaluation, which saves time.
    """
    values = [
        changes[max(at for at in changes if at <= now)] for now in range(0, LENGTH_S + 1, STEP_S)
    ]
    runs = [(value, len(list(run))) for value, run in groupby(values)]
    return " ".join("stale" if value is None else f"{value}x{count - 1}" for value, count in runs)


@dataclass(frozen=True)
class Story:
    """What the lost host carried, and what becomes of it."""

    replica: str
    nameservers: int = 0  # of the cluster, if one of them is on this host
    has_others: bool = False  # a proxy, a canary, and one of two monitors with the console
    pairs: int = 1
    sequel: str = "stays lost"

    @property
    def cluster(self) -> str:
        words = (self.replica, self.nameservers, self.has_others, self.pairs, self.sequel)
        return "-".join(map(str, words)).replace(" ", "_")

    @property
    def pages(self) -> frozenset[str]:
        replica = REPLICAS[self.replica]
        unregistered = {"BrokerUnregisteredEverywhere"} if self.nameservers == 1 else set()
        return frozenset(unregistered) | (replica.pages if replica else set())

    def name_series(self, metric: str, host: str, kind: str, node_id: str = "", **more: str) -> str:
        labels = {"cluster": self.cluster, "host": host, "instance": f"{host}:{kind}{node_id}"}
        if kind in {"node", "monitors"}:
            labels["job"] = kind
        else:
            labels |= {"job": "broker-trio", "node_type": kind, "node_id": node_id or host}
        text = ",".join(f'{name}="{value}"' for name, value in (labels | more).items())
        return f"{metric}{{{text}}}"

    def follow_loss(self, before: float, during: float) -> dict[int, float | None]:
        """The values of a survivor's gauge, which a replacement makes as they were."""
        mended = {REPLACED_S - 180: before} if self.sequel in REPLACEMENTS else {}
        return {0: before, ACTED_S: during, **mended}

    def lose_target(self, kind: str, node_id: str = "") -> Iterator[tuple[str, str]]:
        """The playbooks bring the node exporter last, and remove its old target first."""
        changes: dict[int, float | None] = {0: 1, FAILED_S: 0}
        if self.sequel == "gets a new name":
            changes[REPLACED_S + (0 if kind == "node" else 60)] = None
        elif self.sequel == "keeps its name":
            changes[REPLACED_S - (0 if kind == "node" else 180)] = 1
        yield self.name_series("up", "lost", kind, node_id), write_values(changes)

    def list_series(self) -> Iterator[tuple[str, str]]:
        yield from self.lose_target("node")
        yield from self.list_nameserver_series()
        if self.has_others:
            for kind in ("proxy", "canary", "monitors"):
                yield from self.lose_target(kind)
            probes = self.name_series(
                "brokertrio_canary_probes_total", "lost", "canary", path="direct"
            )
            yield probes, f"0+1x{ACTED_S // STEP_S} stale"
            errors = self.name_series("prometheus_notifications_errors_total", "m", "monitors")
            yield errors, f"0x{ACTED_S // STEP_S} 0+1x{LENGTH_S // STEP_S}"
        if replica := REPLICAS[self.replica]:
            for pair in "ab"[: self.pairs]:
                yield from self.lose_target("broker", pair)
                yield from self.list_pair_series(replica, pair)

    def list_nameserver_series(self) -> Iterator[tuple[str, str]]:
        if not self.nameservers:
            return
        yield from self.lose_target("nameserver")
        survivors = [f"ns{number}" for number in range(1, self.nameservers)]
        registered = "brokertrio_nameserver_registered"
        for host in survivors:
            yield self.name_series("up", host, "nameserver"), write_values({0: 1})
            yield self.name_series(registered, "z", "broker", nameserver=host), write_values({0: 1})
        gauges = {
            self.name_series(registered, "z", "broker", nameserver="lost"): (1, 0),
            self.name_series("brokertrio_takeover_cut_off", "z", "broker"): (
                0,
                int(self.nameservers < 3),
            ),
            self.name_series("brokertrio_proxy_nameservers_reachable", "z", "proxy"): (
                self.nameservers,
                len(survivors),
            ),
        }
        for name, (before, during) in gauges.items():
            yield name, write_values(self.follow_loss(before, during))

    def list_pair_series(self, replica: Replica, pair: str) -> Iterator[tuple[str, str]]:
        def write(
            metric: str, changes: dict[int, float | None], host: str = "left", **labels: str
        ) -> tuple[str, str]:
            return self.name_series(metric, host, "broker", pair, **labels), write_values(changes)

        if replica.was_master:
            yield write("brokertrio_ready", {0: 1, FAILED_S: None}, "lost")
            yield write("brokertrio_broker_info", {0: 1, FAILED_S: None}, "lost", role="master")
        if not replica.others:
            return
        yield write("up", {0: 1})
        yield write("brokertrio_ready", {0: 1})
        if replica.was_master and replica.is_manual:
            yield write("brokertrio_replication_source_connected", {0: 1, ACTED_S: 0})
            return
        yield write("brokertrio_broker_info", {0: 1}, role="master")
        slaves = self.follow_loss(1, replica.others - 1)
        copies = self.follow_loss(2, replica.others)
        actions = dict.fromkeys(replica.actions, replica.acts_at_s)
        if self.sequel == "loses its slave too":
            slaves, copies = slaves | {LATER_S: 0}, copies | {LATER_S: 1}
            actions[DEGRADE] = LATER_S
        elif self.sequel == "fails over later":
            actions["takeover", "master_dead"] = LATER_S
        yield write("brokertrio_replication_replicas", slaves, state="attached")
        if replica.is_manual:
            refused = "brokertrio_replication_sends_refused_total"
            name = self.name_series(refused, "left", "broker", pair, reason="no_slave")
            yield name, f"0x{ACTED_S // STEP_S} 0+9x{LENGTH_S // STEP_S}"
            return
        yield write("brokertrio_takeover_armed", {0: 1})
        yield write("brokertrio_copies_wanted", {0: 2})
        yield write("brokertrio_copies_min", copies)
        if replica.others == 2:
            yield write("brokertrio_learner_ready", self.follow_loss(1, 0))
        for epoch, ((order, cause), at) in enumerate(actions.items(), 3):
            yield write(
                "brokertrio_automatic_orders_total", {0: 0, at: 1}, order=order, cause=cause
            )
            yield write(
                "brokertrio_automatic_order_epoch", {0: 0, at: epoch}, order=order, cause=cause
            )


REPLACEMENTS: Final = ("gets a new name", "keeps its name")
LOSSES: Final = [
    *(Story(replica) for replica in REPLICAS),
    *(Story(replica, 3, has_others=True) for replica in REPLICAS),
    *(Story("no replica", nameservers) for nameservers in (1, 2, 3)),
    Story("master of three", 3, pairs=2),
    Story("master of a pair", 3, pairs=2),
]
REPLACED: Final = [
    Story(replica, 3, sequel=sequel)
    for replica in ("master of three", "master of a pair", "slave of a pair")
    for sequel in REPLACEMENTS
]
SECOND_FAULTS: Final = {
    Story("learner", 3, sequel="loses its slave too"): "PairWentOnAlone",
    Story("master of three", 3, sequel="fails over later"): "PairTookOver",
}
PLANNED: Final = Story("slave of three", 3, has_others=True, sequel="is silenced")


@pytest.fixture(scope="module")
def firing(tmp_path_factory: pytest.TempPathFactory) -> list[Firing]:
    stories = [*LOSSES, *REPLACED, *SECOND_FAULTS, PLANNED]
    series = {name: values for story in stories for name, values in story.list_series()}
    return find_firing(tmp_path_factory.mktemp("rules"), series, LENGTH_S)


@pytest.fixture(scope="module")
def sent(firing: list[Firing], tmp_path_factory: pytest.TempPathFactory) -> list[Notification]:
    silence = ["alertname=HostDown", "host=lost", f"cluster={PLANNED.cluster}"]
    return notify(tmp_path_factory.mktemp("notifications"), firing, [silence])


def list_sent(sent: list[Notification], story: Story, receiver: str) -> list[str]:
    """The name of the alerts in each notification."""
    firsts = (one.alerts[0] for one in sent if one.receiver == receiver)
    return [labels["alertname"] for labels in firsts if labels["cluster"] == story.cluster]


def test_a_lost_host_is_one_ticket_that_names_it(sent: list[Notification]) -> None:
    tickets = {story: list_sent(sent, story, "ticket") for story in [*LOSSES, *REPLACED]}
    assert {story: names for story, names in tickets.items() if names != ["HostDown"]} == {}
    alerts = [labels for one in sent for labels in one.alerts]
    assert {one["host"] for one in alerts if one["alertname"] == "HostDown"} == {"lost"}


def test_the_ticket_comes_within_two_minutes(firing: list[Firing]) -> None:
    routes = yaml.safe_load(rendered())["route"]["routes"]
    (route,) = (one for one in routes if one["matchers"] == ['alertname="HostDown"'])
    fired_s = max(one.begins_s for one in firing if one.labels["alertname"] == "HostDown")
    assert fired_s + read_duration(route["group_wait"]) - LOSS_S <= 120


def test_a_lost_host_pages_exactly_if_sends_fail(sent: list[Notification]) -> None:
    pages = {story: set(list_sent(sent, story, "page")) for story in LOSSES}
    assert {story: names for story, names in pages.items() if names != story.pages} == {}


def test_no_alert_outlasts_the_replacement_by_three_minutes(firing: list[Firing]) -> None:
    clusters = {story.cluster for story in REPLACED}
    ends_s = [one.ends_s for one in firing if one.labels["cluster"] in clusters]
    assert REPLACED_S < max(ends_s) <= REPLACED_S + 180


def test_a_lost_host_of_three_hides_no_second_fault(sent: list[Notification]) -> None:
    for story, alert in SECOND_FAULTS.items():
        assert list_sent(sent, story, "ticket")[:2] == ["HostDown", alert]


def test_silenced_host_down_keeps_its_consequences_quiet(sent: list[Notification]) -> None:
    assert list_sent(sent, PLANNED, "ticket") == []
