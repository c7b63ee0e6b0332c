"""`rmq_survivors` forces a promotion only where one copy and no majority are left."""

import json

from broker_trio.client.admin.pairs import statuses
from tests.unit.cli.commands import Run
from tests.unit.cli.pair.fake_pair import ADDRESSES, NAME, NAMESERVERS, A, B, FakePair
from tests.unit.playbooks.modules import NS, Played, run

OPTIONS = "--replica one:1;two:1 --timeout 2"
PROMOTE = f"promote a/2 --accept-loss --fenced one:1 {OPTIONS} --reason fire --yes"


def build_replica(replica_id, *, nameservers=NS, members=("x", "y")):
    return {
        "broker_name": "a",
        "replica_id": replica_id,
        "address": ("one:1", "two:1")[replica_id - 1],
        "peer": ("two:1", "one:1")[replica_id - 1],
        "witnesses": nameservers,
        "log_end": 100 * len(members),
        "kept": {"settled": {"members": members}},
    }


def recover(*replicas, responding=NS[:1], declared_lost=(), stored=()):
    status = {
        "replicas": {replica["address"]: replica for replica in replicas},
        "witnesses": {address: {"forgot": False} for address in responding},
        "declared_lost": declared_lost,
        "instruction": {"text": "advice"},
    }
    done = {"verdict": "done", "plan": {"steps": [{"text": "lead"}], "loss": "some", "notes": []}}
    responses = {
        f"pair status a {OPTIONS}": (0, json.dumps(status), ""),
        PROMOTE: (0, json.dumps(done), ""),
    }
    instances = [{"name": "a", "address": address} for address in ("one:1", "two:1")]
    played = Played(responses, instances=instances, stored=stored, reason="fire")
    return run("rmq_survivors", played)


def test_new_and_lost_stores_are_never_chosen():
    assert recover(build_replica(1, members=()), build_replica(2))["promoted"] == ["a/2"]
    both = (build_replica(1), build_replica(2))
    result = recover(*both, declared_lost=["one:1"])
    assert (result["promoted"], result["declared_lost"]) == (["a/2"], ["one:1"])
    assert recover(build_replica(1, members=()))["dead"] == ["a"]


def test_pair_with_both_replicas_or_a_majority_is_not_forced():
    assert not recover(build_replica(1), build_replica(2))["changed"]
    assert not recover(build_replica(2), responding=NS)["changed"]


def test_nameservers_that_still_respond_are_not_replaced():
    result = recover(build_replica(2, nameservers=["old:1"]), responding=["old:1"])
    assert "replace them with the playbook site" in result["msg"]


def test_store_of_a_stopped_broker_is_not_declared_lost():
    result = recover(build_replica(2), stored=["one:1", "two:1"])
    assert result["msg"].startswith("one:1 does not respond, but its host has its store")


def test_survivor_is_found_in_what_the_command_prints(monkeypatch):
    """The module cannot import the package, so only this holds its keys to the command's."""
    monkeypatch.setattr(statuses, "STATUS_S_MAX", 60.0)  # real seconds of a machine that is busy
    pair = FakePair()
    pair.down |= {ADDRESSES[A], *NAMESERVERS[1:]}
    printed = Run(pair.connect, ("-n", ";".join(NAMESERVERS)))("pair", "status", NAME, "--json")
    options = f"--replica {ADDRESSES[A]};{ADDRESSES[B]} --timeout 2"
    promote = (
        f"promote {NAME}/2 --accept-loss --fenced {ADDRESSES[A]} {options} --reason fire --yes"
    )
    responses = {
        f"pair status {NAME} {options}": (printed.exit_code, printed.stdout, printed.stderr),
        promote: (0, '{"verdict": "already"}', ""),
    }
    instances = [{"name": NAME, "address": address} for address in ADDRESSES.values()]
    played = Played(responses, instances=instances, reason="fire")
    run("rmq_survivors", played)
    assert played.asked == list(responses)
