"""Judges what has become of one record in a group's queue, from its broker's report. No I/O.

tracks.py asks the brokers, and follows a message through its retries.

An offset beyond a message does not prove its delivery, and today's filter may not be the one that
read it. So "consumed" needs a broker that keeps a tally (broker/groups/queue_tally.py), has seen
the group read the message, and has recorded no skip or filter that covers it. Otherwise the verdict
is "passed".
"""

from typing import Final, Literal, NamedTuple

from broker_trio.model.hashes import tags_code
from broker_trio.model.message import MessageExt
from broker_trio.model.sql.compiler import compile_sql
from broker_trio.model.subscription import SQL92, SubscriptionData
from broker_trio.wire.bodies.offsets import OffsetWrapper, UndeliveredRange
from broker_trio.wire.pop.bodies import LeaseList
from broker_trio.wire.records.properties import format_properties

Verdict = Literal[
    "consumed", "waiting", "not started", "other tags", "filtered out", "not subscribed",
    "retrying", "dead letter", "before the group's start", "skipped", "passed", "unknown",
]  # fmt: skip
NOT_RECORDED: Final = "the broker has no record of whether it was delivered"
BY_READER: Final = "by the filter of the member that read its queue"
CATCHING_UP: Final = "a tag of the group is catching up with the messages that it has missed"


class RecordOutcome(NamedTuple):
    """A verdict, with the cause of a dead letter, the number of an attempt, or what is unknown."""

    verdict: Verdict
    detail: str = ""


def judge_in_queue(
    message: MessageExt,
    progress: OffsetWrapper,
    reservations: LeaseList | None,
    unwanted: RecordOutcome | None,
) -> RecordOutcome:
    """Judge a record by the group's progress in its queue.

    `reservations` are those from the record on, if the group pops the queue. `unwanted` says why
    the online members would not take the record, if they would not.
    """
    offset = message.queue_offset
    if offset < (progress.start_offset or 0):
        # That offset includes the skips right after the start, such as of a blocking first message.
        passed = judge_passed(message, progress.undelivered)
        return passed if passed.verdict == "skipped" else RecordOutcome("before the group's start")
    if reservations is not None and (reserved := judge_reserved(offset, reservations)):
        return reserved
    missed = progress.catching_up
    if missed is not None and missed.begin <= offset < missed.end:
        passed = judge_passed(message, progress.undelivered)
        if passed.verdict in {"other tags", "filtered out"}:
            return unwanted or RecordOutcome("waiting", CATCHING_UP)
        return RecordOutcome("unknown", CATCHING_UP)
    if offset < (progress.consumer_offset if reservations is None else reservations.cursor):
        return judge_passed(message, progress.undelivered)
    return unwanted or RecordOutcome("waiting")


def judge_reserved(offset: int, reservations: LeaseList) -> RecordOutcome | None:
    """Judge a popped message that has no ack; None if it has no reservation."""
    reservation = next((one for one in reservations.leases if one.offset == offset), None)
    if reservation is None:
        return None
    if reservation.is_waiting:
        due = "is not due yet" if reservation.due_in_ms else "is due"
        return RecordOutcome("retrying", f"attempt {reservation.attempt + 1} {due}")
    holder = f" at {reservation.holder}" if reservation.holder else ""
    return RecordOutcome("waiting", f"attempt {reservation.attempt} is in flight{holder}")


def judge_passed(message: MessageExt, ranges: list[UndeliveredRange] | None) -> RecordOutcome:
    """Judge a record that the group has passed. Apache's brokers report no `ranges`."""
    if ranges is None:
        return RecordOutcome("passed", NOT_RECORDED)
    for one in ranges:
        if not one.begin <= message.queue_offset < one.end:
            continue
        if one.cause == "unknown":
            return RecordOutcome("passed", NOT_RECORDED)
        if one.cause != "filtered":
            return RecordOutcome("skipped", f"cause: {one.cause}")
        if one.codes is not None and tags_code(message.tags or "") not in one.codes:
            return RecordOutcome("other tags", BY_READER)
        if one.expression is not None and _is_filtered_out(message, one.expression):
            return RecordOutcome("filtered out", BY_READER)
    return RecordOutcome("consumed")


def judge_filter(message: MessageExt, wanted: SubscriptionData) -> RecordOutcome | None:
    """Return why a subscription rejects a message, or None if it selects it."""
    if wanted.tags_set and message.tags not in wanted.tags_set:
        return RecordOutcome("other tags")
    if wanted.expression_type == SQL92 and _is_filtered_out(message, wanted.sub_string):
        return RecordOutcome("filtered out")
    return None


def _is_filtered_out(message: MessageExt, expression: str) -> bool:
    try:
        selector = compile_sql(expression)
    except ValueError:  # brokers refuse this group's pulls, so the message is still waiting
        return False
    return not selector.matches(format_properties(message.properties))
