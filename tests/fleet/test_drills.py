"""Every drill on hosts with automatic failover, watched by the deployed Prometheus."""

import os
import time
from typing import Final

import pytest

from broker_trio.ops.drill.catalogue import BY_NAME
from tests.fleet.drills import drilled, found_in, left, pages_in
from tests.fleet.plays import figure
from tests.fleet.watched import Watched

pytestmark = pytest.mark.fleet
QUIET_S: Final = float(os.environ.get("BROKER_TRIO_QUIET_S", "90"))
SERVING: Final = frozenset(
    {"lose_nameserver", "lose_all_but_one", "lose_all_nameservers", "forget_nameserver"}
)
DOWN: Final = frozenset({"BrokerMasterDown"})
REFUSING: Final = frozenset({"SendsRefusedNoSlave", "PutsRefused", "SendErrorRatio"})
PAGES: Final = {
    "kill_master": DOWN,
    "power_off": DOWN,
    "isolate_master": DOWN,
    "stall_master": DOWN,
    "disk_hangs": DOWN,
    "old_master_returns": DOWN,
    "cut_pair": REFUSING,
    "wrong_key": REFUSING,
    "slave_behind": DOWN | REFUSING | {"BrokerCannotWrite"},
    "disk_full": frozenset({"DiskRefusing", "PutsRefused", "SendErrorRatio"}),
    "lose_all_but_one": frozenset({"NameserversAlmostGone"}),
    "lose_all_nameservers": frozenset({"NameserversAlmostGone", "BrokerUnregisteredEverywhere"}),
}
"""Pages that the fault is right to raise, if it lasts long enough; any other is a false one."""
MUST_PAGE: Final = {
    "lose_all_nameservers": "NameserversAlmostGone", "disk_full": "DiskRefusing",
}  # fmt: skip
"""Seen within the drill even on an idle machine: its `for` is shorter than the fault."""


@pytest.mark.parametrize("name", BY_NAME)
def test_drill_passes_on_hosts(calm: Watched, name: str) -> None:
    """Verdict, losses and goals by the drill's own row; healed; alerts on record, none else."""
    made = drilled(calm, name)
    found = found_in(made)
    assert all(found.values()), found
    assert made["run"]["takeover"] == ("paused" if BY_NAME[name].by_hand else "auto")
    assert found["whole again"] is found["owners seen"] is found["writers by epochs"] is True
    pages = pages_in(made)
    assert pages <= PAGES.get(name, frozenset()), made["alerts"]
    if name in MUST_PAGE:
        assert MUST_PAGE[name] in pages, made["alerts"]
        told = [alert["at_ms"] for alert in made["alerts"] if alert["name"] == MUST_PAGE[name]]
        assert min(told) > made["moments"][0]["at_ms"], "it fired before the fault"
    if name in SERVING:
        assert made["failed"] == made["unknown"] == 0
    if name == "disk_full":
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
