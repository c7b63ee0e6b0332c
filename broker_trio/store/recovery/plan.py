"""Decides how a start recovers the log: from facts about the files to a plan. Does no I/O.

    facts ──▶ begin_at ──▶ (scan of the log) ──▶ make_plan ──▶ RecoveryPlan

`Recovery` gathers the facts, and carries out the plan. `marks` are the watermarks. The *checkpoint*
is Apache's file for the same purpose, with store times in place of offsets.

The scan begins (`begin_at`)

    with valid watermarks       at the lowest one: all files had everything before it on disk
    with a checkpoint only      at the newest segment whose first record is 63 s older than its
                                timestamps (checkpoint.py), or at the oldest segment
    with neither                at the oldest segment

The log ends at P, the end of the scan. After an unclean stop everything after P is cut off, since
it was normally never acknowledged as durable. If the files show that more was on disk,
`RecoveryPlan.lost` describes the loss, and `damage.py` repairs the log at P. If the repair does not
get further, the start raises `StoreCorrupt`, unless `accept_damage` allows the cut. These cases
count as a loss:

    P is before `log_flushed` of the watermarks
    only the process has died, which tears no write but its last: yet a record follows after P, or
        the file ends in the middle of the record at P
    without watermarks: a record after P is no newer than the checkpoint's physicMsgTimestamp, or
        all records before P are older than that
    without watermarks and checkpoint: there is any record after P
    without watermarks: there are consume queues, and no segment
"""

from typing import NamedTuple

from broker_trio.store.log.scan import Scan
from broker_trio.store.recovery.checkpoint import Checkpoint
from broker_trio.store.recovery.watermarks import EndDoubt, Watermarks
from broker_trio.wire.records.record import RecordInfo


class FirstRecord(NamedTuple):
    """The begin of a segment, and the store time of its first record; None if it has none."""

    base: int
    store_timestamp_ms: int | None


class StoreFacts(NamedTuple):
    """Facts about the store's files, known before the log is scanned."""

    clean: bool  # the store was closed at its last stop
    marks: Watermarks | None  # None also if they were written for another log
    checkpoint: Checkpoint | None
    segments: tuple[FirstRecord, ...]
    missing_from: int | None  # first offset whose file is missing or too short
    has_queues: bool = False  # files of consume queues
    is_foreign: bool = False  # the checkpoint is that of Apache's broker
    has_same_cache: bool = False  # the host has not lost its page cache since the watermarks
    is_restored: bool = False  # the store was once written from a backup

    @property
    def min_offset(self) -> int:
        return self.segments[0].base if self.segments else 0

    @property
    def has_only_log(self) -> bool:
        """Whether the store has a complete log but no watermarks, checkpoint or queues.

        A restored backup looks like that.
        """
        is_described = self.marks is not None or self.checkpoint is not None or self.has_queues
        return not is_described and self.missing_from is None


class Begin(NamedTuple):
    """The offsets from which to scan the log and to dispatch it again to queues and index."""

    scan_from: int
    queues_from: int
    index_from: int
    doubt_from: int  # records from there on may be partly written
    reason: str


def begin_at(facts: StoreFacts) -> Begin:
    """The offsets at which scan and dispatch begin."""
    lowest = facts.min_offset
    marks = facts.marks
    if marks is not None:
        return Begin(
            scan_from=max(lowest, marks.lowest),
            queues_from=max(lowest, marks.queues_durable),
            index_from=max(lowest, marks.indexed_durable),
            doubt_from=marks.log_flushed,
            reason="watermarks",
        )
    begin = lowest
    reason = "no watermarks and no checkpoint"
    if facts.checkpoint is not None:
        reason = "checkpoint"
        limit = facts.checkpoint.scan_from_ms
        for segment in facts.segments:
            stored = segment.store_timestamp_ms
            if stored and stored <= limit:
                begin = segment.base
    # After a clean stop no record is partly written, so the doubt begins beyond any log.
    doubt_from = begin if not facts.clean else 1 << 62
    return Begin(begin, begin, begin, doubt_from, reason)


class RecoveryPlan(NamedTuple):
    """The changes to the log, with texts for the operator."""

    end: int  # the log's end
    cut: bool  # whether to remove everything after it
    rewrite_from: int  # [rewrite_from, end) is written again and fsynced; `end` for nothing
    lost: str  # the durable messages that are missing, or ""
    reason: str

    def __str__(self) -> str:
        parts = [f"log ends at {self.end} ({self.reason})"]
        if self.rewrite_from < self.end:
            parts.append(f"write {self.end - self.rewrite_from} bytes again")
        if self.cut:
            parts.append("truncate the rest")
        if self.lost:
            parts.append(f"ACCEPTED DAMAGE: {self.lost}")
        return "; ".join(parts)


def make_plan(
    facts: StoreFacts, begin: Begin, scan: Scan, later: RecordInfo | None
) -> RecoveryPlan:
    """Decide where the log ends. A plan whose `lost` is not empty needs an operator's consent.

    The log ends where the scan has stopped, or at a missing file that lies before the scanned part.
    The rest is cut off, unless the stop was clean, no file is missing, and only zeros follow, with
    no later segment. After an unclean stop, the records that may lack an fsync are written again.

    `scan.stop` describes the bytes at which the scan has stopped, and is None if it ran out of
    segments. `later` is the first valid record that was found beyond them, or None.
    """
    reason = "its segments are full" if scan.stop is None else str(scan.stop)
    if not facts.segments:
        reason = "there is none yet"
    end = scan.end
    if facts.missing_from is not None and facts.missing_from < begin.scan_from:
        end = facts.missing_from
    behind = bool(facts.segments) and facts.segments[-1].base > end
    return RecoveryPlan(
        end=end,
        cut=not facts.clean or not scan.ends_in_zeros or facts.missing_from is not None or behind,
        rewrite_from=end if facts.clean else max(facts.min_offset, min(begin.doubt_from, end)),
        lost=_describe_loss(facts, scan, end, later),
        reason=reason,
    )


def doubt_end(facts: StoreFacts, *, has_given_up_end: bool) -> EndDoubt:
    """Return which kind of records, if any, the recovered log may have lost at its end.

    Consumers may already have read them. The first case that applies decides:

        "durable"     even fsynced ones: the operator has accepted a loss (`has_given_up_end`), or
                      the log is a copy, such as a restored backup, which may be older than the
                      original
        "unflushed"   those without an fsync: the stop was unclean, and the host may have lost power
        ""            none: the stop was clean, or only the process has died

    If an earlier start was interrupted, the watermarks have its result, and the worse one counts.
    """
    earlier = "" if facts.marks is None else facts.marks.end_doubt
    is_new = not facts.segments and not facts.is_restored
    is_copy = facts.marks is None and not facts.is_foreign and not is_new  # Backups have no marks.
    if has_given_up_end or is_copy or earlier == "durable":
        return "durable"
    if not facts.clean and not facts.has_same_cache:
        return "unflushed"
    return earlier


def may_lack_tail(facts: StoreFacts, scan: Scan, later: RecordInfo | None) -> bool:
    """Whether damage may have ended the scan early, although nothing proves it.

    If so, recovery asks the other replica for the records that follow. Without watermarks, nothing
    says where the log should end, so any log may be too short. With them, that takes an unclean
    stop and one of these signs: bytes other than zeros at the scan's end, a record beyond it, a
    missing file, or a last segment that is full, whose successor may have been lost.
    """
    if facts.marks is None:
        return bool(facts.segments)
    is_torn = not scan.ends_in_zeros or later is not None
    lacks_file = facts.missing_from is not None or (scan.stop is None and bool(facts.segments))
    return not facts.clean and (is_torn or lacks_file)


def _describe_loss(facts: StoreFacts, scan: Scan, end: int, later: RecordInfo | None) -> str:
    """A description of messages that were on disk and are missing now; empty if there are none.

    The module's docstring lists the cases. The evidence is the watermarks if there are any, else
    the consume queues and the checkpoint, else only a record (`later`) beyond the log's `end`.
    """
    behind = "" if later is None else f", a good record follows at {later.physical_offset}"
    if facts.marks is not None:
        durable = facts.marks.log_flushed
        if end < durable:
            return f"the log was on disk up to {durable}{behind}"
        return _describe_loss_with_power_on(facts, scan, behind)
    if facts.has_queues and not facts.segments:
        return "the consume queues show that it had messages"
    if facts.checkpoint is not None and facts.checkpoint.log_ms:
        durable_ms = facts.checkpoint.log_ms
        if later is not None and later.store_timestamp_ms <= durable_ms:
            return f"records stored up to {durable_ms} ms were on disk{behind}"
        if scan.newest_ms < durable_ms:
            return (
                f"records stored up to {durable_ms} ms were on disk, the newest here is of "
                f"{scan.newest_ms} ms{behind}"
            )
        return ""
    return f"nothing says what was on disk{behind}" if later is not None else ""


def _describe_loss_with_power_on(facts: StoreFacts, scan: Scan, behind: str) -> str:
    """Describe a loss beyond the watermarks, if our process has died and its host kept running.

    The page cache then has every write, and only the last one can be incomplete. So it is damage
    if a valid record follows the scan's end (`behind` names it), or if the file is too short for
    the record there. After a power loss both are normal, and the result is "".
    """
    if not facts.has_same_cache or facts.clean or facts.is_foreign:
        return ""
    if behind:
        return f"the host has not lost power{behind}"
    record_end = scan.end + (0 if scan.stop is None else scan.stop.size)
    is_truncated = facts.missing_from is not None and scan.end < facts.missing_from < record_end
    return "the host has not lost power, but the file ends in a record" if is_truncated else ""
