"""No change of a live setting, and no nonsense in their files, keeps a broker from starting."""

import random
from functools import partial

import cbor2
import msgspec
import pytest

from broker_trio.broker.config import BrokerConfig, check
from broker_trio.broker.tables.backup_ends import BackupEnd, SavedBackupEnds, _decode_ends
from broker_trio.broker.tables.live_settings import LiveEntry, SavedSettings, decode_entries
from broker_trio.broker.tables.live_values import (
    fit_disk_limits,
    read_change,
    read_value,
    replace_values,
    write_plain_change,
    write_value,
    write_values,
)
from broker_trio.broker.tables.lock_holders import LockHolder, SavedLockHolders, _decode_holders
from broker_trio.broker.tables.returned_runs import SavedRuns, decode_runs
from broker_trio.model.deletion import DeletionOfTopic, add_up_deletion
from broker_trio.model.settings.apache import apache_texts
from broker_trio.model.settings.live import LIVE_KEYS, QUOTA_KEYS, find_live_name
from broker_trio.store import snapshot
from broker_trio.wire.balance import Balance
from broker_trio.wire.bodies.coding.codec import decode_body, encode_body
from broker_trio.wire.bodies.offsets import ConsumeStats, RemovedCopies
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.retention import (
    IGNORABLE,
    BackupProgress,
    DeletionLoss,
    FreeingPlan,
    FreeingRequest,
    OverdueHold,
    OverdueHolds,
    RetentionHold,
    SettingChange,
    SettingsPreview,
    SettingsQuestion,
)
from tests.fuzz.mutate import forge, hunt, mutate, survives
from tests.seeds import short_and_long

DEFAULTS = BrokerConfig()
ODD_NUMBERS = [b"9" * 400, b"nan", b"inf", b"-0", b"1e400"]
CHANGES = {
    "retention": [b"store.retention_hours=72", b"fileReservedTime=7d", b"retention_hours=36 h"],
    "hours": [b"delete_when_hours=[4, 16]", b"deleteWhen=04;05", b"delete_when_hours=4"],
    "ratio": [b"disk_used_ratio_delete=0.5", b"diskMaxUsedSpaceRatio=70%"],
    "full disk": [b"when_disk_full=refuse", b'store.when_disk_full="delete"'],
    "quota": [b'topic_bytes_per_s={ clicks = 10, "*" = 5, "a|b" = 0 }', b"topic_bytes_per_s=1MB"],
    "rate": [b"topic_messages_per_s.c=1M", b'topic_messages_per_s={ a = "2k", b = "600/min" }'],
    "quota entry": [b"quotas.account_messages_per_s.shop=100", b'topic_bytes_per_s."a%b"=2 kB'],
}
TEXTS = write_values(DEFAULTS) | dict.fromkeys(QUOTA_KEYS, '{ a = 1, "*" = 2 }')
ENTRIES = {key: LiveEntry(text=TEXTS[key], changed_ms=7, file_text="1") for key in LIVE_KEYS}
DELETION = add_up_deletion(
    [DeletionOfTopic(topic="orders", messages=5, unread_by={"billing": 3})],
    pending={"timers": 1},
    new_groups=["audit"],
)
LOSS = DeletionLoss(segments=1, bytes=9, unread=3, deletion=DELETION)
HOLDERS = SavedLockHolders({"billing": [LockHolder("orders", "broker-a", 3, "10.0.0.7@1")]})
BODIES = [
    SettingsQuestion(changes={"retention_hours": "7d"}, file_text="[store]\n"),
    SettingsPreview(changes=[SettingChange("k", "1", "2")], needs_restart=["port"], deletes=LOSS),
    FreeingRequest(up_to=4_096, ignored=["backup"]),
    FreeingPlan(
        is_master=True, is_freeing=False, log_begin=0, segment_bytes=4_096, used_ratio=0.5,
        keeps=[RetentionHold("group", 5_000, "billing has not consumed it", "billing")],
    ),
    BackupProgress(kind="bucket", end=4_096),
    OverdueHolds([OverdueHold("billing", "orders", "it has no members", "group delete billing")]),
    ConsumeStats(
        balances=[Balance(topic="orders", stored=9, skipped={"reset": 2}, margins={"dead": 1})],
        removed_copies=[RemovedCopies("%DLQ%billing", 4_096, 7)],
    ),
]  # fmt: skip


def mutate_change(rng, lines):
    """Mostly the value, since few mutants of a name are still that of a setting."""
    line = rng.choice(lines)
    if rng.random() < 0.3:
        return mutate(rng, line, lines)
    name, _, value = line.partition(b"=")
    return name + b"=" + mutate(rng, value, ODD_NUMBERS)


def is_accepted_and_saved_alike(line):
    """A broker saves an accepted value as text, which its next start and its slave must read."""
    name, _, text = line.decode(errors="surrogateescape").partition("=")
    found = find_live_name(name)
    if found is None:
        return False
    try:
        value = read_change(DEFAULTS, found, text)
    except ValueError:
        return False
    assert read_change(DEFAULTS, found, write_plain_change(found, text)) == value, line
    values = {found.key: value}
    changed = replace_values(DEFAULTS, values | fit_disk_limits(DEFAULTS, values))
    if check(changed):
        return False
    assert read_value(found.key, write_value(value).encode().decode()) == value, line
    assert apache_texts(changed), line
    return True


@short_and_long(1, 300, 10_000)
@pytest.mark.parametrize("name", CHANGES)
def test_accepted_change_is_read_back_as_the_same_value(name, seed, rounds):
    rng = random.Random(seed)
    lines = CHANGES[name]
    mutants = (mutate_change(rng, lines) for _ in range(rounds))
    assert set(map(is_accepted_and_saved_alike, mutants)) == {True, False}


def test_quota_from_a_file_is_saved_with_any_name():
    rates = {chr(number): number for number in range(256)}
    assert read_value(QUOTA_KEYS[0], write_value(rates)) == rates


@short_and_long(1, 100, 5_000)
@pytest.mark.parametrize(
    ("decode", "saved"),
    [
        pytest.param(decode_entries, SavedSettings(ENTRIES), id="live settings"),
        pytest.param(_decode_ends, SavedBackupEnds({"bucket": BackupEnd(9, 7)}), id="backup ends"),
        pytest.param(decode_runs, SavedRuns({"%DLQ%g@0": [(2, 4), (7, 8)]}), id="returned letters"),
        pytest.param(_decode_holders, HOLDERS, id="lock holders"),
    ],
)
def test_forged_table_is_a_value_or_a_protocol_error(decode, saved, seed, rounds):
    rng = random.Random(seed)
    forged = (forge(rng, msgspec.to_builtins(saved), cbor2.dumps) for _ in range(rounds))
    assert {survives(decode, snapshot.with_checksum(one)) for one in forged} == {True, False}


def use_body(serialize, kind, data):
    body = decode_body(data, serialize, kind)
    if isinstance(body, FreeingPlan) and not body.is_freeing:
        body.find_first_hold(ignored=IGNORABLE)


@short_and_long(1, 100, 5_000)
@pytest.mark.parametrize("body", BODIES, ids=lambda body: type(body).__name__)
def test_forged_body_is_a_value_or_a_protocol_error(body, seed, rounds):
    rng = random.Random(seed)
    use_cbor = partial(use_body, Serialize.CBOR, type(body))
    forged = (forge(rng, msgspec.to_builtins(body), cbor2.dumps) for _ in range(rounds))
    assert {survives(use_cbor, one) for one in forged} == {True, False}
    use_json = partial(use_body, Serialize.JSON, type(body))
    assert all(hunt(use_json, [encode_body(body, Serialize.JSON)], rounds, seed))
