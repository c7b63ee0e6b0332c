"""The records and the table of transactions say exactly what is open, and since when."""

from unittest.mock import ANY

import pytest

from broker_trio.broker.transactions import metrics, records, table
from broker_trio.broker.transactions.history import KeyRecord, TransactionFate, fate_of
from broker_trio.broker.transactions.metrics import TransactionStats
from broker_trio.broker.transactions.records import GIVEN_UP, HALVES, OPS, OpenFrom, TransactionKey
from broker_trio.broker.transactions.table import ClosedOffsets, OpenTransaction, OpenTransactions
from broker_trio.metrics.collector import PAUSE
from broker_trio.model.message import PROPERTIES_SIZE_MAX, SysFlag
from broker_trio.store.store import Draft
from broker_trio.wire.records.properties import format_properties, parse_properties
from broker_trio.wire.records.record import decode_record, record_parts


def make_message(topic=HALVES, body=b"x", **properties):
    usual = {"UNIQ_KEY": "K", "PGROUP": "P", "REAL_TOPIC": "T", "REAL_QID": "3"}
    parts = record_parts(
        topic=topic, queue_id=0, queue_offset=11, physical_offset=500, flag=0, sys_flag=0,
        born_timestamp_ms=7, born_host=bytes(8), store_timestamp_ms=9, store_host=bytes(8),
        reconsume_times=0, prepared_transaction_offset=200, body=body,
        properties=format_properties(usual | properties),
    )  # fmt: skip
    return decode_record(b"".join(parts))


@pytest.mark.parametrize(
    ("text", "number"),
    [("0", 0), (b"12", 12), ("9" * 18, 10**18 - 1), ("9" * 19, None), ("²", None), ("-1", None)],
)
def test_only_a_short_natural_number_is_read(text, number):
    assert records.number(text) == number


@pytest.mark.parametrize(
    ("fields", "is_half"),
    [
        ({"topic": GIVEN_UP, "REAL_QID": str(2**31 - 1)}, True),
        ({"REAL_QID": str(2**31)}, False),
        ({"REAL_QID": "x"}, False),
        ({"REAL_TOPIC": "../x"}, False),
        ({"topic": "T"}, False),
    ],
)
def test_half_message_needs_a_queue_that_can_exist(fields, is_half):
    assert records.is_half(make_message(**fields)) is is_half


@pytest.mark.parametrize(("checks", "original", "began_ms"), [(None, 500, 9), ("2", 200, 7)])
def test_copy_names_its_original_and_keeps_its_age(checks, original, began_ms):
    half = make_message(**({"TRANSACTION_CHECK_TIMES": checks} if checks else {}))
    draft = records.copy_draft(half, GIVEN_UP, 5)
    assert (draft.topic, draft.queue_id, draft.prepared_transaction_offset) == (
        GIVEN_UP,
        0,
        original,
    )
    one = OpenTransaction.of(half, 4)
    assert (one.began_ms, one.checks, one.unanswered) == (began_ms, int(checks or 0), 0)


def test_copy_counts_its_checks_only_if_that_fits():
    room = (
        PROPERTIES_SIZE_MAX + 1 - len(records.copy_draft(make_message(a="x"), HALVES, 5).properties)
    )
    for size, checks in ((room, "5"), (room + 1, None)):
        draft = records.copy_draft(make_message(a="x" * size), HALVES, 5)
        assert parse_properties(draft.properties).get("TRANSACTION_CHECK_TIMES") == checks
        assert draft.queue_id == 0


@pytest.mark.parametrize(("host_bytes", "sys_flag"), [(8, 0), (20, SysFlag.BORNHOST_V6)])
def test_op_record_has_apaches_form_and_our_offsets(host_bytes, sys_flag):
    draft = records.op_draft([7, 0], OpenFrom(3, 4), 9, bytes(host_bytes))
    assert (draft.topic, draft.queue_id) == (OPS, 0)
    assert (draft.flag, draft.sys_flag) == (0, sys_flag)
    op = make_message(OPS, draft.body, **parse_properties(draft.properties))
    assert (records.closed_by(op), records.open_from_of(op)) == ([7, 0], OpenFrom(3, 4))
    for text in ("3,", ",4"):
        assert records.open_from_of(make_message(OPS, OPEN_FROM=text)) is None


KINDS = {"H": (HALVES, True), "c": (HALVES, False), "g": (GIVEN_UP, False), "t": ("T", False)}


@pytest.mark.parametrize(
    ("log", "closed", "judged", "fate"),
    [
        ("Hc", (), 0, "open"),
        ("Hc", (0,), 1, "rolled back"),
        ("Htc", (0, 2), 0, "committed"),
        ("Hg", (0,), 0, "given up"),
        ("Hgc", (0,), 0, "open"),
        ("Hgc", (0, 2), 0, "rolled back"),
        ("HtH", (0,), 0, "committed"),
        ("HtH", (0,), 2, "open"),
        ("Htc", (0,), 2, "committed"),
    ],
)
def test_fate_follows_the_records_of_a_key(log, closed, judged, fate):
    """H is an original, c a copy, g a given-up copy, and t the commit."""
    found = [KeyRecord(at, KINDS[kind][0], at, KINDS[kind][1]) for at, kind in enumerate(log)]
    assert fate_of(judged, found, closed.__contains__) is TransactionFate(fate)


def test_closed_offsets_are_a_set_also_outside_their_range():
    closed = ClosedOffsets(10, 16)
    for offset in (9, 10, 13, 16):
        closed.add(offset)
    assert [at for at in range(20) if closed.has(at)] == [9, 10, 13, 16]
    assert (list(closed.missing()), closed.outside) == ([range(11, 13), range(14, 16)], {9, 16})
    assert not closed.has_apache_ops
    assert list(ClosedOffsets(10, 9).missing()) == list(ClosedOffsets(10, 10).missing()) == []


def make_open(name, offset, *, size=0, began_ms=0, immune_s=None, **fields):
    draft = Draft("T", 0, bytes(size - 1), b"p", 0, 0, 0, bytes(8), 0) if size else None
    key = TransactionKey(name, "T", f"group of {name}", 0)
    return OpenTransaction(
        key, offset, 100 * offset, offset + 1, began_ms, immune_s, draft, **fields
    )


@pytest.mark.parametrize(("immune_s", "wait_ms"), [(None, 500), (2, 2_000)])
def test_check_is_due_beyond_its_wait_in_either_direction(immune_s, wait_ms):
    one = make_open("K", 0, began_ms=9_000, immune_s=immune_s)
    ages = (-wait_ms - 1, -wait_ms, wait_ms, wait_ms + 1)
    assert [one.is_due(9_000 + age, 500) for age in ages] == [True, False, False, True]


@pytest.mark.parametrize("method", ["add", "supersede"])
def test_newest_half_message_stands_for_its_transaction(method):
    found = OpenTransactions()
    first = make_open("K", 0, size=5, unverified=ClosedOffsets(0, 0))
    for one in (first, make_open("L", 1), make_open("K", 2), make_open("K", 4)):
        getattr(found, method)(one)
    one = found.by_key[first.key]
    assert (one.queue_offsets(), one.physical_offset, one.ops_from) == ([0, 2, 4], 400, 5)
    assert (one.draft, one.unverified, found.is_open(first)) == (None, None, method == "add")
    assert (list(found.by_offset), found.open_from()) == ([1, 4], OpenFrom(1, 2))
    found.supersede(make_open("L", 6, earlier=[5]))
    assert found.by_offset[6].queue_offsets() == [1, 5, 6]


def test_messages_in_memory_have_a_limit_that_decisions_free(monkeypatch):
    monkeypatch.setattr(table, "DRAFT_BYTES_MAX", 10)
    found = OpenTransactions()
    ones = [make_open(str(n), n, size=size) for n, size in enumerate((4, 6, 1, 5, 4))]
    for one in ones[:3]:
        found.add(one)
    found.remove(ones[0])
    for one in ones[3:]:
        found.add(one)
    assert [one.draft is not None for one in ones] == [False, True, False, False, True]


def test_metrics_count_ages_decisions_and_groups_that_do_not_respond(monkeypatch):
    monkeypatch.setattr(metrics, "AT_ONCE", 2)
    stats, found = TransactionStats(), OpenTransactions()
    for offset, (began_ms, checks) in enumerate(((6_000, 1), (4_500, 2), (20_000, 0))):
        found.add(make_open(str(offset), offset, began_ms=began_ms, checks=checks))
    for began_ms in (7_500, 20_000):
        counted = stats.decided(make_open("K", 9, began_ms=began_ms), 10_000)
    counted.commits += 2
    samples = list(stats.samples(found, 10_000))
    assert (samples.count(PAUSE), counted.took_s.total) == (1, 2.5)
    assert {(one.name, *one.labels): one.value for one in samples if one is not PAUSE} == {
        ("brokertrio_transaction_oldest_age_seconds",): 5.5,
        ("brokertrio_transactions_given_up_total",): 0,
        ("rocketmq_half_messages", "T"): 3,
        ("brokertrio_transactions_unanswered", "group of 1"): 1,
        ("brokertrio_transaction_checks_total", "sent"): 0,
        ("brokertrio_transaction_checks_total", "no_producer"): 0,
        ("rocketmq_commit_messages_total", "T"): 2,
        ("rocketmq_rollback_messages_total", "T"): 0,
        ("rocketmq_finish_message_latency_milliseconds", "T"): ANY,
    }
