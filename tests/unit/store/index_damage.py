"""Steps that the tests of damage to the key index and to the lite index share."""

import msgspec
import trio

from broker_trio.wire.integrity import VerifyRequest
from tests.sim.store.store_workload import ASYNC
from tests.waiting import until

CONFIG = msgspec.structs.replace(
    ASYNC,
    flush_interval_ms=200,
    queue_flush_interval_ms=200,
    checkpoint_interval_ms=200,
    retention_hours=0,
    delete_when_hours=tuple(range(24)),
    retention_interval_ms=10**9,
)


async def scrub(store) -> list[str]:
    """Run a pass that must leave no damage, and return the paths of all repairs so far."""
    state = store.findings.state
    before = state.last
    store.integrity.verify(VerifyRequest())
    await until(lambda: state.last is not before, 30, pause_s=0.1)
    assert not state.last.left_damage
    return [finding.path for finding in state.repairs]


async def delete_old_segments(store, disk) -> dict[str, bytes]:
    """Let retention delete all that it may, and return those files."""
    await trio.sleep(1)
    segments = {one.path: disk.read(one.path) for one in store.log.segments.all}
    assert await store.retention.sweep() > 1
    await trio.sleep(2.5)
    return {path: data for path, data in segments.items() if not disk.exists(path)}


async def bring_back(store, disk, segments, extend_back) -> None:
    for path, data in reversed(segments.items()):
        await disk.replace(path, data)
        segment = store.log.segments.prepend()
        store.log.checksums.expect_segment(segment.base)
        await extend_back(range(segment.base, segment.end), None)
