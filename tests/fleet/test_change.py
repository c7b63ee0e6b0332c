"""A pair changed while clients use it: switchover, power off and failover.

A ledger is written all the while. What it proves is asserted (nothing lost, nothing doubled, and
where the pair stays healthy nothing failed); how long clients waited is printed and kept as
figures.
"""

import re

import pytest

from broker_trio.ops.lab.faults import Faults
from tests.fleet.plays import TOPIC, Fleet
from tests.waiting import wait_for

pytestmark = pytest.mark.fleet
MEMBERS = {"broker-a0": "broker-a-1", "broker-a1": "broker-a-2"}


def clean(report: dict[str, object]) -> None:
    """Every message was acknowledged and is there once."""
    reported = {key: report[key] for key in ("failed", "unknown", "reasons", "causes")}
    assert report["verdict"] == "pass", reported
    assert (report["failed"], report["unknown"]) == (0, 0), reported


def test_a_switchover_under_load_costs_nothing(small: Fleet) -> None:
    """No send fails, and nothing is lost or doubled."""
    before = small.master()
    with small.load("switchover") as ledger:
        play = small.play("switchover", pair="broker-a")
    clean(ledger.judge("switchover under load"))
    assert small.master() != before
    assert any(host == "ns1" for host, _ in play.changed_tasks)


def test_inventory_does_not_undo_a_switchover(small: Fleet) -> None:
    assert small.master() == "broker-a1"  # The inventory names broker-a0.
    assert small.play("brokers").changed_tasks == set()
    assert small.master() == "broker-a1"


def ahead(fleet: Fleet, host: str) -> int:
    """How many bytes a member has on disk beyond the end of the other's log."""
    address = fleet.lab.plan.host(host).address
    replicas = fleet.pair()["replicas"].items()
    own = [one["durable_end"] for where, one in replicas if where.startswith(f"{address}:")]
    others = [one["log_end"] for where, one in replicas if not where.startswith(f"{address}:")]
    return int(own[0] - others[0]) if own and others else 0


def test_failover_loses_nothing_and_rejoin_saves_the_divergent_tail(manual: Fleet) -> None:
    """The master stores messages that its slave never gets, and then loses its power."""
    lab, old = manual.lab, manual.master()
    (other,) = MEMBERS.keys() - {old}
    faults = Faults(lab)
    # The play names all tails of a member, also those that an earlier test has left by chance.
    earlier = lab.execute(old, "find", "/var/lib/broker-trio", "-path", "*/divergent/*").stdout
    with manual.load("tail") as ledger:
        faults.cut(old, other)
        wait_for(lambda: ahead(manual, old) > 0, "what only the master has", 60)
        lab.power_off(old)
        faults.heal()
        manual.play("failover", pair="broker-a")
    report = ledger.judge("what only the old master had")
    assert report["lost"]["count"] == report["duplicated"]["count"] == 0, report["reasons"]
    assert manual.master() == other
    assert manual.play("failover", pair="broker-a").changed_tasks == set()
    lab.power_on(old)
    rejoin = manual.play("rejoin", pair="broker-a")
    reported = re.findall(
        r'[1-9]\d* messages that only broker-a/\d on \S+ had .*?saved in ([^"\n]+)', rejoin.output
    )
    named = {
        path for paths in reported for path in paths.split(", ") if f"/{MEMBERS[old]}/" in path
    }
    new = named - set(earlier.split())
    assert new, rejoin.output[-2000:]
    assert TOPIC in lab.execute(old, "grep", "-aho", TOPIC, *new).stdout
    manual.wait_until_healthy()
    assert manual.master() == other


def test_failover_gives_up_messages_only_if_the_loss_is_accepted(manual: Fleet) -> None:
    """The master runs degraded, acknowledges a message, and then loses its power."""
    lab, old = manual.lab, manual.master()
    (other,) = MEMBERS.keys() - {old}
    replicas = {host: f"broker-a/{instance[-1]}" for host, instance in MEMBERS.items()}
    unit = f"broker-trio-broker@{MEMBERS[other]}"
    manual.program("topic", "create", "invoices", "--queues", "1")
    manual.program("produce", "invoices", text="on both\n")
    lab.execute(other, "systemctl", "stop", unit)
    manual.program("degrade", replicas[old], "--yes")
    manual.program("produce", "invoices", text="only on the master\n")
    lab.power_off(old)
    lab.execute(other, "systemctl", "start", unit)

    refused = manual.play("failover", good=False, pair="broker-a", to=replicas[other])
    assert "accept" in refused.failures, refused.output[-3000:]
    assert manual.master_status() is None

    consent = {"accept_loss": True, "reason": "its host burnt"}
    play = manual.play("failover", pair="broker-a", failover_timeout="2s", **consent)
    assert "a loss is accepted: its host burnt" in play.output
    assert manual.master() == other
    words = ("consume", "invoices", "--group", "after-the-loss", "--from-first")
    assert manual.program(*words) == "on both\n"
    lab.power_on(old)
    manual.play("rejoin", pair="broker-a", rejoin_timeout="5m")
    assert manual.master() == other
