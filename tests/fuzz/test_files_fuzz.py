"""No nonsense in a file stops a running server, or ends a command with a traceback."""

import random
from io import BytesIO

import msgspec
import pytest

from broker_trio.broker.config import BrokerConfig, check
from broker_trio.cli.common.applying import read_entries
from broker_trio.cli.common.tree_files import read_tree
from broker_trio.model.settings.declared_entries import read_groups, read_topics
from broker_trio.namesrv.config import RoutesSection
from broker_trio.namesrv.routes.key_queue_file import FILE, KeyQueueFile
from broker_trio.namesrv.routes.key_queues import PlannedQueues, SavedKeyQueues
from broker_trio.namesrv.routes.table import RouteTable
from broker_trio.ops.errors import Failure
from broker_trio.runtime.config_file import ConfigFile, FileFollower, FollowedList
from broker_trio.sim.disk import SimDisk
from tests.fuzz.mutate import forge, hunt, survives
from tests.seeds import short_and_long

TREES = [
    b"topics:\n- {name: orders, queues: 8}\n",
    b"a: &x [1.5, 0x1F, 2027-01-31]\nb: *x\n",
    b"? a\n: !!int 7\n'b': \"\\u00e4\"\n",
    b'[{"name": "orders"}]',
]
TOPICS = [
    {"name": "orders", "read-queues": 8, "write_queues": 4, "perm": "rw", "retention": "30d"},
    {"name": "chats", "lite": True, "lite_expiration_minutes": "12h", "max_unread": 9},
    {"name": "rooms", "attributes": {"message.type": "LITE", "lite.topic.expiration": 720}},
]
GROUPS = [
    {"name": "billing", "retries": 5, "filter_wait": "10m", "disable": False, "state": "present"},
    {"name": "bots", "lite_parent": "chats", "lite_mode": "exclusive", "ordered": True},
    {"name": "audit", "attributes": {"filter.wait.seconds": 60}},
]
SETTINGS = {
    "nameservers": ["ns1:9876", "ns2"],
    "store": {"retention_hours": "2 days", "delete_when_hours": [4], "when_disk_full": "refuse"},
    "quotas": {"topic_bytes_per_s": {"clicks": "1 MiB"}},
    "replication": {"peer": ""},
}
KEY_QUEUES = SavedKeyQueues(
    kept={"broker-a": {"orders": 8}},
    planned={"orders": PlannedQueues({"broker-b": 4}, by_sends=True)},
    keyless=["broker-c"],
    spare={"orders": ["broker-b"]},
    addresses={"broker-a": {"10.0.0.7:10911": 1}},
    drained=["broker-c"],
)


@short_and_long(1, 60, 5_000)
@pytest.mark.parametrize("all_text", [False, True])
def test_mutated_json_or_yaml_is_a_tree_or_a_failure(all_text, seed, rounds):
    def read(data):
        read_tree(BytesIO(data), all_text=all_text)

    assert all(hunt(read, TREES, rounds, seed, Failure))


@short_and_long(1, 60, 5_000)
@pytest.mark.parametrize(
    ("kind", "read", "entries"),
    [("topic", read_topics, TOPICS), ("group", read_groups, GROUPS)],
    ids=["topics", "groups"],
)
def test_forged_list_gives_entries_or_a_failure(kind, read, entries, seed, rounds):
    def read_list(data):
        read_entries(BytesIO(data), kind, read)

    rng = random.Random(seed)
    forged = (forge(rng, entries, msgspec.json.encode) for _ in range(rounds))
    assert {survives(read_list, one, Failure) for one in forged} == {True, False}


def write_toml(value):
    """Write a value on one line. None becomes `null`, which is not TOML."""
    if isinstance(value, dict):
        return "{" + ", ".join(list_assignments(value)) + "}"
    return msgspec.json.encode(value).decode()


def list_assignments(table):
    return [f"{key} = {write_toml(value)}" for key, value in table.items()]


def encode_settings(tree):
    return "\n".join(list_assignments(tree) if isinstance(tree, dict) else []).encode()


def is_usable(data):
    """Show the file to a broker that was started with the defaults."""
    file = ConfigFile(lambda: data, {}, BrokerConfig(), check)
    nameservers = FollowedList(lambda _config: (), tuple, lambda _addresses: "")
    return not FileFollower(file, nameservers=nameservers).report().waiting


@short_and_long(1, 60, 5_000)
def test_forged_settings_file_is_usable_or_reported(seed, rounds):
    rng = random.Random(seed)
    forged = (forge(rng, SETTINGS, encode_settings) for _ in range(rounds))
    assert set(map(is_usable, forged)) == {True, False}


@short_and_long(1, 60, 5_000)
async def test_forged_key_queues_stop_no_nameserver(autojump_clock, seed, rounds):
    rng = random.Random(seed)
    disk, awaited_copy = SimDisk(rng), set()
    for _ in range(rounds):
        await disk.replace(FILE, forge(rng, msgspec.to_builtins(KEY_QUEUES), msgspec.json.encode))
        table = RouteTable(RoutesSection())
        file = KeyQueueFile(disk, table)
        file.load(is_new=False)
        table.key_queues.count_absent("orders")
        RouteTable(RoutesSection()).merge(await file.build())  # as another nameserver copies it
        awaited_copy.add(file.awaits_copy)
    assert awaited_copy == {True, False}
