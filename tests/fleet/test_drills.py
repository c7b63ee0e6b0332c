"""One drill on hosts for each way of injecting a fault, watched by the deployed Prometheus.

`kill` and `restart` run in test_journey.py and test_drill_safety.py, `step_in` in
test_three_replicas.py, and `mute` here beside Java. The other drills differ only in their targets
and times, and tests/interop/test_drill.py runs them on one machine.
"""

import os
import time
from typing import Final

import pytest

from broker_trio.ops.drill.catalogue import BY_NAME, FLOOD_TOPIC
from tests.fleet.drills import CLUSTER, drilled, found_in, left, pages_in
from tests.fleet.plays import TOPIC, figure, warm_up
from tests.fleet.watched import Watched

pytestmark = pytest.mark.fleet
QUIET_S: Final = float(os.environ.get("BROKER_TRIO_QUIET_S", "90"))
DOWN: Final = frozenset({"BrokerMasterDown"})
REFUSING: Final = frozenset({"SendsRefusedNoSlave", "PutsRefused", "SendErrorRatio"})
CANARY: Final = frozenset({"CanaryFailing"})  # where no failover ends the outage
PAGES: Final = {
    "power_off": DOWN,
    "isolate_master": DOWN,
    "disk_hangs": DOWN,
    "disk_read_only": DOWN,
    "block_master": frozenset(),
    "block_clients": CANARY | {"ProxyCallsFailing"},
    "cut_pair": REFUSING,
    "wrong_key": REFUSING | CANARY,
    "slave_behind": DOWN | REFUSING | CANARY | {"BrokerCannotWrite"},
    "disk_full": frozenset(
        {
            *CANARY,
            "DiskRefusing",
            "DiskLacksRoom",
            "DiskFillingFast",
            "PutsRefused",
            "SendErrorRatio",
        }
    ),
    "corrupt_disk": frozenset(),
    "slow_disk": frozenset(),
    "kill_proxy": frozenset(),
    "forget_nameserver": frozenset(),
    "overload": frozenset(),
}
"""The drills that run here, with the pages that each fault may raise; any other is a false one."""
ELSEWHERE: Final = (
    "kill_master",
    "kill_two_masters",
    "rolling_restart",
    "lose_nameserver",
    "cut_from_nameservers",
)


def test_every_way_of_injecting_a_fault_runs_on_hosts() -> None:
    def verbs_of(names):
        return {step.do for name in names for step in BY_NAME[name].steps}

    assert verbs_of([*PAGES, *ELSEWHERE]) == verbs_of(BY_NAME)


@pytest.mark.parametrize("name", sorted(BY_NAME.keys() - {*PAGES, *ELSEWHERE}))
def test_other_drills_pass_their_safety_checks_on_hosts(watched: Watched, name: str) -> None:
    play = watched.play(f"drills/{name}", "--check", pair="broker-a", confirm=CLUSTER)
    assert BY_NAME[name].title in play.output
    assert "the pair is in sync" in play.output


@pytest.mark.parametrize("name", PAGES)
def test_drill_passes_on_hosts(calm: Watched, name: str) -> None:
    """Verdict, losses and goals by the drill's own row; healed; alerts on record, none else."""
    made = drilled(calm, name)
    found = found_in(made)
    assert all(found.values()), found
    assert made["run"]["takeover"] == ("paused" if BY_NAME[name].by_hand else "auto")
    assert found["whole again"] is found["owners seen"] is found["writers by epochs"] is True
    pages = pages_in(made)
    assert pages <= PAGES[name], made["alerts"]
    if name == "forget_nameserver":
        assert made["failed"] == made["unknown"] == 0
    if name == "block_clients":
        assert found["paged"] is True
        assert made["decisions"] == [], "the pair itself was disturbed"
    if name == "block_master":
        assert made["decisions"][0]["cause"] == "master_unreachable", made["decisions"]
    if name == "corrupt_disk":
        assert found["repaired"] is True
    if name == "overload":
        assert found["overloaded"] is found["pair undisturbed"] is found["health checks"] is True
        heaviest = f'brokertrio_heaviest_topic_messages_per_second{{topic="{FLOOD_TOPIC}"}}'
        assert calm.query(f"max_over_time({heaviest}[10m])")
    if name == "disk_full":
        reported = [alert["at_ms"] for alert in made["alerts"] if alert["name"] == "DiskRefusing"]
        assert "DiskRefusing" in pages, made["alerts"]
        assert min(reported) > made["moments"][0]["at_ms"], "it fired before the fault"
        assert made["failed"] > 0, "the disk was never full"
        assert found["reads go on"] is found["refused by name"] is True
    assert left(calm) == []


def test_normal_load_with_a_rolling_restart_fires_no_page(calm: Watched) -> None:
    """The load runs for a minute and a half, or BROKER_TRIO_QUIET_S seconds."""
    began = time.monotonic()
    with calm.load("quiet", rate=100) as ledger:
        drilled(calm, "rolling_restart")
        time.sleep(max(0.0, QUIET_S - (time.monotonic() - began)))
    window = f"{time.monotonic() - began:.0f}s"
    paged = calm.query(f'max_over_time(ALERTS{{alertstate="firing",severity="page"}}[{window}])')
    other = calm.query(
        f'max_over_time(ALERTS{{alertstate="firing",severity!="page",alertname!="Watchdog"}}[{window}])'
    )
    figure("false pages", seconds=window, pages=[one["metric"] for one in paged],
           tickets=sorted({one["metric"]["alertname"] for one in other}))  # fmt: skip
    assert paged == []
    assert ledger.judge("quiet load", "--lost-max", "0")["verdict"] == "pass"


def test_master_cut_from_the_nameservers_fails_no_send_of_java(calm: Watched, tmp_path) -> None:
    """The client has its default timeouts, and no balancer or floating address helps it."""
    old = calm.master()
    java = calm.java(tmp_path)
    try:
        warm_up(calm, java)
        load = java.start(calm, "send", "until", TOPIC, 0, defaults="yes", stock="yes", pause=80)
        made = drilled(calm, "cut_from_nameservers")
        java.ask(calm, "enough", TOPIC)
        reported = load.result(60)
    finally:
        java.close()
    figure("Java, master cut off", acked=len(reported["acked"]), seconds=reported["gap"] / 1000)
    assert [one["cause"] for one in made["decisions"]] == ["master_cut_off"]
    assert calm.master() != old
    assert (reported["failed"], reported["doubted"]) == (0, 0)
    assert pages_in(made) == set()
    assert left(calm) == []
