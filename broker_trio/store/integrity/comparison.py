"""Compares the checksums of a log with the other replica's, and lets both take the better records.

The scrubber does this for each segment that it has verified. Each replica verifies its bytes by its
checksums, so equal checksums mean equal logs. They differ in two cases:

* one replica has adopted checksums: it computed missing ones from bytes that were damaged;
* one has a placeholder where the other still has the record.

The logs are compared only up to `common_end`, beyond which they may rightly differ, as after a
failover.
"""

from broker_trio.store.checksums.pages import SECTOR_BYTES, ChecksumPage
from broker_trio.store.integrity.peer import COMPARED_BYTES_MAX, PeerChunk, PeerStore
from broker_trio.store.integrity.repair import LogRepair
from broker_trio.store.log.commit_log import CommitLog
from broker_trio.store.log.suspects import SuspectRange
from broker_trio.wire.integrity import PassProgress


def suspect_difference(begin: int, end: int) -> SuspectRange:
    """Return a range to repair, for which the other replica is asked even if it looks intact."""
    return SuspectRange(begin, end, "the other replica had a better copy", compares=True)


async def exchange_records(repair: LogRepair, peer: PeerStore, begin: int, end: int) -> PeerChunk:
    """Let each replica take the other's better records, and return the other's new checksums."""
    await repair.repair_now(suspect_difference(begin, end))
    return await peer.fetch_checksums(begin, end, differs=True)


async def compare_logs(
    commit_log: CommitLog, repair: LogRepair, peer: PeerStore, span: range, progress: PassProgress
) -> None:
    """Compare these bytes, and count them in `progress`. Raises `PeerUnavailableError`."""
    checksums = commit_log.checksums
    commit_log.sum_to(span.stop)
    begin = checksums.page_of(span.start)
    while begin < span.stop and (segment := commit_log.segments.find(begin)) is not None:
        end = min(begin + COMPARED_BYTES_MAX, segment.end, span.stop)
        theirs = await peer.fetch_checksums(begin, end)
        for page, other in zip(await checksums.load(begin, end), theirs.chunk.pages, strict=True):
            equal_bytes, different_bytes = _compare_pages(page, other, theirs)
            if different_bytes:
                again = await exchange_records(repair, peer, page.begin, page.end)
                (renewed,) = await checksums.load(page.begin, page.end)
                equal_bytes, different_bytes = _compare_pages(renewed, again.chunk.pages[0], again)
            progress.compared_bytes += min(equal_bytes, end - page.begin)
            progress.different_bytes += different_bytes
        begin = end


def _compare_pages(own: ChecksumPage, other: ChecksumPage, theirs: PeerChunk) -> tuple[int, int]:
    """Return how many bytes are equal and how many differ, of those that both pages cover."""
    end = max(own.begin, min(own.end, other.end, theirs.common_end))
    if not own.end == other.end == end:
        end = own.sector_of(end)
    own = own.cut(end)
    other = other.cut(end)
    size = end - own.begin
    if own.sums == other.sums:
        return size, 0
    different_bytes = min(size, len(own.find_different(other)) * SECTOR_BYTES)
    return size - different_bytes, different_bytes
