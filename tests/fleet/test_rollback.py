"""A rollback to a release that cannot serve all data needs the operator's consent.

A rollback to the previous release needs none. test_journey.py runs it after a finished upgrade, and
this file after an unfinished one, and after one that has changed the cluster's defaults.
"""

import json
import re
from pathlib import Path

import pytest

from broker_trio.ops.lab.plan import HostCounts
from tests.fleet.controller import installed
from tests.fleet.plays import AGAIN, Play, booted
from tests.fleet.small_cluster import KEPT, SENT, Small
from tests.releases import COMMITS, PREVIOUS_VERSION

pytestmark = pytest.mark.fleet
WITHOUT_LITE_TOPICS = "0.8.0"


def read_releases(fleet: Small) -> set[str]:
    words = ("readlink", "/opt/broker-trio/current")
    return {Path(fleet.lab.execute(host, *words).stdout.strip()).name for host in fleet.hosts}


@pytest.mark.usefixtures("lab_can_run")
def test_rollback_abandons_lite_topics_only_with_consent(tmp_path: Path) -> None:
    with booted("rollback", HostCounts(pairs=1, nameservers=1)) as lab:
        fleet = Small(lab, installed(COMMITS[WITHOUT_LITE_TOPICS]).bundle, tmp_path)
        fleet.play("site")
        (old,) = read_releases(fleet)
        fleet.bundle = installed().bundle
        fleet.play("upgrade")
        (new,) = read_releases(fleet)
        fleet.program("produce", KEPT, text="".join(f"{each}\n" for each in SENT))
        fleet.program("topic", "create", "chats", "--lite")

        refused = fleet.play("rollback", good=False)
        assert "has no lite topics, and the cluster has some (chats" in refused.failures
        assert read_releases(fleet) == {new} != {old}

        fleet.play("rollback", rollback_abandon=True, rollback_release=old)
        assert read_releases(fleet) == {old}
        assert set(fleet.read("after-rollback", len(SENT))) == set(SENT)


@pytest.mark.usefixtures("lab_can_run")
def test_rollback_of_an_unfinished_upgrade_leaves_only_the_old_release(
    tmp_path: Path,
) -> None:
    with booted("rollback", HostCounts(pairs=1, nameservers=1)) as lab:
        fleet = Small(lab, installed(COMMITS[PREVIOUS_VERSION]).bundle, tmp_path)
        fleet.play("site")
        (old,) = read_releases(fleet)
        fleet.program("produce", KEPT, text="".join(f"{each}\n" for each in SENT))
        fleet.bundle = installed().bundle
        fleet.play("upgrade", "--limit", "ns1")
        assert read_releases(fleet) > {old}

        fleet.play("rollback")
        assert read_releases(fleet) == {old}
        assert set(fleet.read("after-rollback", len(SENT))) == set(SENT)


def read_modes(fleet: Small) -> tuple[str, set[str]]:
    """The kind of failover, and what the replicas do with a full disk."""
    asked = (("cluster", "config", f"{fleet.address(one)}:10911") for one in fleet.members)
    settings = [json.loads(fleet.program(*words, "--json")) for words in asked]
    return fleet.pair()["takeover"], {one["store.when_disk_full"] for one in settings}


def list_new_defaults(play: Play) -> list[str]:
    return re.findall(r"new default in broker-a: (\S+)", play.output)


@pytest.mark.usefixtures("lab_can_run")
def test_inventory_that_chose_nothing_gets_the_safe_defaults_and_keeps_them(tmp_path: Path) -> None:
    """The pair is manual until both replicas have restarted, so the load has to repeat sends."""
    changing = ["store.when_disk_full", "replication.takeover"]
    with booted("rollback", HostCounts(pairs=1, nameservers=1)) as lab:
        fleet = Small(lab, installed(COMMITS["0.13.0"]).bundle, tmp_path)
        fleet.controller = installed(COMMITS["0.13.0"])
        fleet.play("site")
        (old,) = read_releases(fleet)
        fleet.controller = installed()
        assert list_new_defaults(fleet.play("site", "--check")) == changing
        fleet.bundle = installed().bundle
        assert list_new_defaults(fleet.play("upgrade", "--check")) == changing
        assert read_modes(fleet) == ("manual", {"delete"})

        with fleet.load("upgrade", *AGAIN) as ledger:
            assert list_new_defaults(fleet.play("upgrade")) == changing
        assert ledger.judge("upgrade of a manual pair under load")["verdict"] == "pass"
        assert read_modes(fleet) == ("auto", {"refuse"})

        with fleet.load("rollback", *AGAIN) as ledger:
            assert list_new_defaults(fleet.play("rollback")) == []
        ledger.must_be_healthy("rollback to other defaults under load")
        assert read_releases(fleet) == {old}
        assert read_modes(fleet) == ("auto", {"refuse"})
