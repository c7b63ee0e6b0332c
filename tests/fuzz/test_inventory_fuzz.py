"""Preflight accepts any value of a replica, a topic or a group, or names its problem."""

import random

import pytest

from tests.fuzz.mutate import reshape
from tests.seeds import short_and_long
from tests.unit.playbooks.inventories import SETTINGS, cluster
from tests.unit.playbooks.playbooks import filters

f = filters()
OF_TOPIC = {"message.type": "LITE", "lite.topic.expiration": 720, "reserve.time": 720}
OF_GROUP = {"lite.bind.topic": "chats", "lite.sub.model": "Shared", "filter.wait.seconds": 60}
VARIABLES = {
    "third replica": {"broker_name": "broker-a", "broker_id": 2, "broker_takeover": "auto"},
    "instances": {"broker_instances": [{"broker_name": "broker-a", "broker_id": 2}]},
    "groups": {"groups_of_consumers": [{"name": "billing", "filter_wait": "10m", "retries": 5}]},
    "topics": {"topics": [{"name": "chats", "lite": True, "lite_expiration_minutes": "12h"}]},
    "topic attributes": {"topics": [{"name": "chats", "retention": "30d", "attributes": OF_TOPIC}]},
    "group attributes": {"groups_of_consumers": [{"name": "bots", "attributes": OF_GROUP}]},
    "thresholds": {"prometheus_alerts": {"EventLoopLag": {"threshold": "200ms"}}},
}


def is_accepted(variables):
    replica = {"broker_name": "broker-a", "broker_takeover": "auto"}
    hostvars, groups = cluster(**{f"a{id_}": replica | {"broker_id": id_} for id_ in range(3)})
    for host in ("ns1", "ns2", "a2"):
        hostvars[host] |= variables
    if "broker_instances" in variables:
        del hostvars["a2"]["broker_name"], hostvars["a2"]["broker_id"]
    groups["monitors"] = ["ns1"]
    if f.cluster_problems(hostvars, groups, SETTINGS):
        return False
    # A mistake in a topic or a group is only a note, which begins with the variable's name.
    return not any(
        note.startswith(tuple(variables)) for note in f.preflight_notes(hostvars, groups)
    )


@pytest.mark.medium
@short_and_long(1, 30, 1_000)
@pytest.mark.parametrize("name", VARIABLES)
def test_forged_variable_is_accepted_or_named(name, seed, rounds):
    rng = random.Random(seed)
    variables = VARIABLES[name]
    assert is_accepted(variables)
    keys = rng.choices(list(variables), k=rounds)
    forged = (variables | {key: reshape(rng, variables[key])} for key in keys)
    assert False in set(map(is_accepted, forged))
