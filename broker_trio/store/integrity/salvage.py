"""Repairs a part of a segment record by record, where no copy matches the checksums as a whole.

It takes the better copy of each record, from this store or the other replica. copies.py rates each
copy with a `Grade`. For example:

    this replica    |  A  |  b  |  C  |  d  |  E  |      lower case: damaged
    the other one   |  A  |  B  |  c  |  d  |  E  |
    the result      |  A  |  B  |  C  |  -  |  E  |      a placeholder, after the loss was reported

`LogRepair` runs a `Salvage` as its last resort.

A salvage begins and ends at a record that lies in no sector with a wrong checksum. The other
replica is asked only if needed.
"""

import errno
from typing import Final, final

import trio

from broker_trio.store.checksums.pages import PAGE_SPAN, SECTOR_BYTES
from broker_trio.store.integrity.copies import Grade, GradedRecord, SegmentCopy, pad_filler
from broker_trio.store.integrity.findings import Findings
from broker_trio.store.integrity.lost_messages import (
    NAMED_BYTES_AT_ONCE,
    FindMessages,
    join_runs,
    plan_placeholders,
)
from broker_trio.store.integrity.patching import SegmentPatcher
from broker_trio.store.integrity.peer import PeerUnavailableError
from broker_trio.store.log.commit_log import FILLER_BYTES, filler
from broker_trio.store.log.placeholders import PLACEHOLDER_BYTES_MIN, LostRecord, encode_placeholder
from broker_trio.store.log.suspects import SuspectRange
from broker_trio.store.queues.adding import HIDDEN
from broker_trio.wire.integrity import DamageFinding

PATCHED_PAGES_MAX: Final = 64
UNREADABLE_BYTES_MAX: Final = 4 << 20
"""More read errors than this look like a failed device or cable. Its data may come back."""


@final
class Salvage:
    """One walk over the records around some damage.

    Raises `PeerUnavailableError`, `LogChangedError`, `StoreFailed` and `OSError`.
    """

    def __init__(
        self,
        *,
        own: SegmentCopy,
        other: SegmentCopy | None,
        end: int,
        suspect: SuspectRange,
        why_lost: str,
        patcher: SegmentPatcher,
        findings: Findings,
        find_messages: FindMessages,
    ) -> None:
        """`end` is that of the segment, or of the log if it ends there."""
        self._own = own
        self._other = other
        self._end = end
        self._suspect = suspect
        # Damage for which the other replica has a placeholder is a loss here too, and no repair.
        self._lowest_taken = Grade.UNNAMED if suspect.compares else Grade.DOUBTED
        self._why_lost = why_lost
        self._patcher = patcher
        self._segment = patcher.segment
        self._findings = findings
        self._find_messages = find_messages
        self._pages: dict[int, bytearray] = {}  # changed pages that are not written yet
        self._begin = 0
        self._position = 0  # All records from `_begin` to here are judged.
        self._patched_end = 0
        self._stored_ms = 0  # the store time of the previous record
        self._copied = range(0)

    async def run(self, begin: int, end: int) -> range:
        """Repair [begin, end) and the damage that adjoins it. Return the bytes that were judged."""
        self._begin = await self._own.find_clean_start(begin)
        self._position = self._begin
        while self._position < min(max(end, self._patched_end), self._end):
            await self._judge_next()
        await self._write_pages()
        if self._copied:
            finding = DamageFinding(
                outcome="repaired",
                path=self._segment.path,
                problem=self._suspect.problem,
                position=self._copied.start,
                size=len(self._copied),
            )
            self._findings.note(finding)
        return range(self._begin, self._position)

    async def _judge_next(self) -> None:
        """Keep, replace or give up the record at `_position`, and move past it.

        The other replica's copy is fetched if ours is damaged or lies in a bad sector, or if the
        replicas differ here (`compares`) and no checksum from the append vouches for ours. Then:

        * if neither copy is usable, everything up to the next good record is given up;
        * if ours is the best and its sectors are good, it stays. It is still written again if this
          salvage has met read errors, because a write replaces a bad sector of the device;
        * otherwise the better copy is written, and its sectors get new checksums.
        """
        position = self._position
        own = await self._own.grade(position)
        best = own
        wants_other = not own.is_clean or (self._suspect.compares and own.grade < Grade.VERIFIED)
        if self._other is not None and wants_other:
            other = await self._other.grade(position)
            if other.grade >= self._lowest_taken and _is_better(other, own):
                best = other
        if best.grade is Grade.DAMAGED:
            await self._give_up(own)
            return
        if best.info is not None:
            self._stored_ms = best.info.store_timestamp_ms
        is_unchanged = best.data == await self._own.read(position, len(best.data))
        if is_unchanged and own.is_clean and not self._own.unreadable_bytes:
            self._position += len(best.data)
        else:
            await self._put(
                best.data,
                is_copied=not is_unchanged and best.grade > Grade.NAMED,
                was_intact=is_unchanged and own.is_clean,
            )

    # -- giving up --------------------------------------------------------------------------------

    async def _give_up(self, damaged: GradedRecord) -> None:
        """Fill the bytes up to the next good record of either copy with placeholders."""
        head = damaged.info
        known = []
        skipped = PLACEHOLDER_BYTES_MIN
        if head is not None:
            # Only the record's body is wrong, so its header gives its size and names its message.
            # The search skips that body, which may contain bytes that look like a record.
            skipped = head.size
            if not head.sys_flag & HIDDEN:  # A prepared or rolled-back record is in no queue.
                known = [
                    LostRecord(
                        self._position, head.size, head.topic, head.queue_id, head.queue_offset
                    )
                ]
        gap_end = await self._find_good(self._position + skipped)
        if self._other is not None and self._other.unasked:
            raise PeerUnavailableError(self._other.unasked)
        if self._own.unreadable_bytes > UNREADABLE_BYTES_MAX and not self._suspect.gives_up:
            raise OSError(errno.EIO, f"{self._own.unreadable_bytes} bytes cannot be read")
        # Placeholders take the previous record's store time. If the walk has met none, they take
        # that of the damaged record, or else of the next one, or else the time of the file.
        if not self._stored_ms:
            following = head or (await self._own.grade(gap_end)).info
            self._stored_ms = (
                following.store_timestamp_ms if following else self._patcher.modified_ms
            )
        while self._position < gap_end:
            if gap_end == self._segment.end and await self._is_filler(self._position):
                # Only the segment's filler was damaged here, so this is a repair and no loss.
                await self._put(pad_filler(gap_end - self._position), is_copied=True)
            else:
                await self._fill_step(known, gap_end)

    async def _find_good(self, position: int) -> int:
        while position < self._end:
            found = [await self._own.find_good(position, Grade.UNNAMED)]
            if self._other is not None:
                found.append(
                    await self._other.find_good(position, max(self._lowest_taken, Grade.NAMED))
                )
            if heads := [head for head in found if head is not None]:
                return min(heads)
            position = self._own.page_of(position) + PAGE_SPAN
        return self._end

    async def _is_filler(self, position: int, *, follows_loss: bool = False) -> bool:
        """Return whether no record fits from here on, or the checksums are those of a filler.

        Behind a lost record, the checksum of the sector that the two share says nothing.
        """
        size = self._segment.end - position
        if size < PLACEHOLDER_BYTES_MIN + FILLER_BYTES:
            return True
        chunk = await self._own.chunk_at(position)
        (page,) = chunk.pages
        sector = page.sector_of(position)
        content = self._pages.get(chunk.begin, chunk.data)
        before = bytes(content[sector - chunk.begin : position - chunk.begin])
        bad = page.find_bad(sector, before + filler(size).ljust(chunk.end - position, b"\0"))
        return chunk.is_covered() and (not bad or (follows_loss and bad == [sector]))

    async def _fill_step(self, known: list[LostRecord], gap_end: int) -> None:
        """Report the next part of a gap as lost, durably, and then put placeholders there.

        The consume queues name the lost messages. If they name none, `known` is used: the message
        from the damaged record's own header, if that was readable.
        """
        begin = self._position
        stop = min(begin + NAMED_BYTES_AT_ONCE, gap_end)
        found = await self._find_messages(begin, stop) or known
        ends_in_filler = False
        if gap_end == self._segment.end:
            # The gap includes the segment's filler, so the placeholders must leave room for one. If
            # the old filler evidently began right after the last lost message, they end there.
            gap_end -= FILLER_BYTES
            found_end = max((one.position + one.size for one in found), default=0)
            if begin < found_end <= gap_end and await self._is_filler(found_end, follows_loss=True):
                gap_end = found_end
                ends_in_filler = True
        planned = plan_placeholders(found, begin, stop, gap_end)
        self._patcher.check_unchanged()
        finding = DamageFinding(
            outcome="lost",
            path=self._segment.path,
            problem=self._suspect.problem,
            position=begin,
            size=sum(one.size for one in planned),
            obstacle=self._why_lost,
            messages=join_runs(planned),
            message_count=sum(one.is_named for one in planned),
            unnamed_bytes=sum(one.size for one in planned if not one.is_named),
        )
        self._findings.note(finding)
        await self._findings.save()
        for lost in planned:
            await self._put(encode_placeholder(lost, self._stored_ms))
        if ends_in_filler and self._position == gap_end:
            await self._put(pad_filler(self._segment.end - gap_end))

    # -- writing ----------------------------------------------------------------------------------

    async def _put(self, data: bytes, *, is_copied: bool = False, was_intact: bool = False) -> None:
        """Buffer `data` as the next bytes of the repaired segment.

        `is_copied`: report the bytes as repaired. `was_intact`: they were intact, and are only
        written again.
        """
        begin = self._position
        end = begin + len(data)
        for page_begin in range(self._own.page_of(begin), end, PAGE_SPAN):
            if page_begin not in self._pages:
                await trio.lowlevel.checkpoint()
                self._pages[page_begin] = bytearray((await self._own.chunk_at(page_begin)).data)
            at = max(begin, page_begin)
            part = data[at - begin : page_begin + PAGE_SPAN - begin]
            self._pages[page_begin][at - page_begin : at - page_begin + len(part)] = part
        self._position = end
        if not was_intact:  # The rest of its last sector must be judged for the new checksum.
            self._patched_end = end + SECTOR_BYTES
        if is_copied:
            self._copied = range(self._copied.start if self._copied else begin, end)
        if len(self._pages) > PATCHED_PAGES_MAX:
            await self._write_pages()

    async def _write_pages(self) -> None:
        if not self._pages:
            return
        for begin, data in self._pages.items():
            old = (await self._own.chunk_at(begin)).data
            if old != data:
                self._findings.keep(self._segment.path, begin - self._segment.base, old)
            self._patcher.write(begin, data)
        await self._patcher.flush()
        judged_end = self._position
        if judged_end < self._end:
            judged_end -= (judged_end - self._segment.base) % SECTOR_BYTES
        for begin in self._pages:
            if span := range(max(begin, self._begin), min(begin + PAGE_SPAN, judged_end)):
                await self._patcher.renew_checksums(span.start, span.stop)
        unfinished = self._own.page_of(self._position)
        self._pages = {begin: data for begin, data in self._pages.items() if begin == unfinished}


def _is_better(other: GradedRecord, own: GradedRecord) -> bool:
    """Return whether the other replica's record should replace this replica's.

    Both replicas choose the same of two placeholders, so that their logs become equal.
    """
    if other.grade == own.grade <= Grade.NAMED:
        return (len(other.data), own.data) < (len(own.data), other.data)
    # An unnamed placeholder may stand for records that this replica still has.
    return other.grade > max(own.grade, Grade.UNNAMED)
