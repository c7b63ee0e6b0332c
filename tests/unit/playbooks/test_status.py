"""What everybody reported: as rows for programs, as a table and lines for people."""

import json
from typing import Any

import pytest

from broker_trio.model.pair import PairState
from tests.unit.client.admin.pairs.views import (
    ALONE,
    A,
    B,
    asked,
    emptied,
    followed_master,
    record,
    replica,
    view,
)
from tests.unit.playbooks.playbooks import PLAYBOOKS, filters, tree

f = filters()
INSTANCES = [
    {"replica": "broker-a/1", "host": "a0", "address": "10.0.0.2:10911"},
    {"replica": "broker-a/2", "host": "a1", "address": "10.0.0.3:10911"},
    {"replica": "broker-b/1", "host": "b0", "address": "10.0.0.5:10911"},
]


def command_result(**reported: Any) -> dict[str, str]:
    """A command's response."""
    return {"stdout": json.dumps(reported), "stderr": ""}


def silent(text: str) -> dict[str, str]:
    return {"stdout": "", "stderr": text}


SWAPPED = record(5, B, A)
HEALTHY = view(replica(1, PairState.SLAVE, SWAPPED), followed_master(2, SWAPPED), held=SWAPPED)


def line(response: dict[str, str]) -> str:
    """The one line of a pair."""
    (found,) = f.pair_lines(f.pair_statuses([response], INSTANCES))
    return str(found)


def test_pair_line_shows_the_master_and_its_host() -> None:
    assert line(asked(HEALTHY)) == (
        "broker-a: ok: broker-a/2 on a1 is the master, and its slave is in sync"
    )
    assert line(asked(view(replica(1, PairState.PAUSED, ALONE), held=ALONE))) == (
        "broker-a: broker-a/1 on a0 is the master; repair: broker-a/1 on a0 runs degraded, and no "
        "slave is attached: broker-a/2 on a1 does not respond (run there: sudo broker-trio doctor "
        "--host)"
    )
    assert line(asked(view(replica(1, PairState.FENCED), replica(2, PairState.SLAVE)))) == (
        "broker-a: no master is known; promote: broker-a/2 on a1 holds everything acknowledged; "
        "next: broker-trio promote broker-a/2"
    )
    mute = {"pair_name": "broker-a", **silent("nobody\n answers")}
    assert line(mute) == "broker-a: no master is known; nobody answers"
    assert "cannot be read" in line({"pair_name": "broker-a", "stdout": "Traceback"})
    slave = {"h:1": {"broker_name": "broker-a", "classic": {"master": "h:2"}}}
    apache = {"pair_name": "broker-a", **command_result(broker_name="broker-a", classic=slave)}
    assert "it replicates an Apache RocketMQ master" in line(apache)
    assert f.pair_lines([]) == ["no pair: all brokers are single"]


@pytest.mark.parametrize("state", [PairState.MASTER, PairState.PAUSED])
def test_in_a_partition_the_lease_holder_is_shown_as_master(state: PairState) -> None:
    first = view(replica(1, state, ALONE), replica(2, PairState.NO_LEASE, record(2, B, A)))
    assert "broker-a/1 on a0 is the master" in line(asked(first))
    second = view(replica(1, PairState.NO_LEASE), replica(2, state, SWAPPED))
    assert "broker-a/2 on a1 is the master" in line(asked(second))
    last = view(replica(1, PairState.SLAVE, SWAPPED), replica(2, PairState.NO_LEASE, SWAPPED))
    assert "broker-a: broker-a/2 on a1 is the master; wait" in line(asked(last))


NAMESERVERS = command_result(
    nameservers=[
        {"nameserver": "10.0.0.1:9876", "brokers": 2, "topics": 11, "missing": []},
        {"nameserver": "10.0.0.4:9876", "brokers": 0, "topics": 9, "missing": ["no topic x"]},
        {"nameserver": "10.0.0.5:9876", "error": "connection refused"},
    ]
)
BROKERS = command_result(
    brokers=[
        {
            "broker": "broker-a", "id": 0, "role": "master", "address": "10.0.0.3:10911",
            "version": "0.13.0", "in_per_s": 12.34, "out_per_s": 0.0, "stored": 11579,
            "disk_used_ratio": 0.9521, "refuses": "the disk is full: /srv/a",
        },
        {
            "broker": "broker-a", "id": 1, "role": "slave", "address": "10.0.0.2:10911",
            "version": "no answer", "error": "timed out",
        },
        {"broker": "strange", "id": 0, "role": "master", "address": "10.0.0.9:1", "version": "V5",
         "drained": True},
    ]
)  # fmt: skip


def test_people_get_tables_and_lines() -> None:
    """Each in its column, with its host of the inventory; who did not respond says why."""
    pairs = {"results": [asked(HEALTHY)]}
    reported = f.status_report(NAMESERVERS, BROKERS, pairs, INSTANCES, ["a0"])
    hosts = {"10.0.0.1:9876": "ns1", "10.0.0.4:9876": "ns2", "10.0.0.5:9876": "ns3"}
    assert f.status_lines(reported, INSTANCES, hosts) == [
        "host  nameserver     brokers  topics",
        "ns1   10.0.0.1:9876        2      11  healthy",
        "ns2   10.0.0.4:9876        0       9  lacks: no topic x",
        "ns3   10.0.0.5:9876                   connection refused",
        "",
        "host  replica     address         role    version  in/s  out/s  stored  disk",
        "a1    broker-a/2  10.0.0.3:10911  master  0.13.0   12.3    0.0   11579  95 %  "
        "refuses sends: the disk is full: /srv/a",
        "a0    broker-a/1  10.0.0.2:10911  slave                                       timed out",
        "      strange     10.0.0.9:1      master  V5"
        + 34 * " "
        + "drained: accepts no new messages",
        "b0    broker-b/1  10.0.0.5:10911" + 46 * " " + "not registered at any nameserver",
        "",
        "broker-a: ok: broker-a/2 on a1 is the master, and its slave is in sync",
        "silent: a0",
    ]


def test_json_status_is_complete_and_silence_is_an_error() -> None:
    reported = f.status_report(NAMESERVERS, BROKERS, {"results": []}, INSTANCES, [])
    assert reported["brokers"] == json.loads(BROKERS["stdout"])["brokers"]
    assert json.loads(json.dumps(reported)) == reported
    nobody = f.status_report(silent("no nameserver\nanswers"), {}, {}, INSTANCES, [])
    assert nobody["nameservers"] == [{"error": "no nameserver answers"}]
    assert nobody["brokers"] == [{"error": "no answer"}]
    lines = f.status_lines(nobody, INSTANCES, {})
    assert any(each.endswith("no nameserver answers") for each in lines)
    assert lines[-1] == "silent: nobody"


def test_playbooks_that_switch_masters_end_by_showing_them() -> None:
    for verb in ("restart", "upgrade", "rollback"):
        last = tree(PLAYBOOKS / f"{verb}.yml")[-1]
        assert last["ansible.builtin.import_playbook"] == "owners.yml"


def test_stopped_nameservers_are_not_taken_for_lost_ones() -> None:
    text = line(asked(view(replica(2, PairState.DETACHED), nameserver_count=1)))
    assert "reconnect 127.0.1.2:9876, 127.0.1.3:9876; only if their hosts are lost for good" in text
    assert "next: " not in text


def test_pair_that_needs_its_backup_is_not_offered_a_promotion() -> None:
    text = line(asked(view(emptied(1), emptied(2))))
    assert ("restore a backup" in text, "next: " in text) == (True, False)


@pytest.mark.parametrize(("role", "last_cell"), [("master", "0"), ("slave", "slave")])
def test_slave_is_not_shown_as_having_stored_nothing(role: str, last_cell: str) -> None:
    row = {"broker": "strange", "address": "10.0.0.9:1", "role": role, "stored": 0}
    brokers = {"stdout": json.dumps({"brokers": [row]})}
    reported = f.status_report(NAMESERVERS, brokers, {"results": []}, [], [])
    (line,) = [line for line in f.status_lines(reported, [], {}) if "10.0.0.9:1" in line]
    assert line.split()[-1] == last_cell
