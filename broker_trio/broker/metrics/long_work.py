"""Measures a broker's long-running work for `pair status`, /readyz, the metrics and the log.

That work is the store's recovery, a rebuild of the key index, or a slave's copy of the log. This
module reads the positions that the work keeps anyway, so measuring does not slow it.
"""

from collections.abc import Iterator
from typing import Final, final

import msgspec
import structlog
import trio

from broker_trio.broker.pair.stream.followers import CAUGHT_UP_BYTES
from broker_trio.broker.role import BrokerRole
from broker_trio.metrics.collector import Sample, sample
from broker_trio.model.progress import PROGRESS_EVENT, WorkProgress
from broker_trio.model.progress_meter import WorkMeter
from broker_trio.runtime.seams import Clock
from broker_trio.store.store import Store

MEASURE_S: Final = 3.0
MEASURES_PER_LOG: Final = 10

log = structlog.get_logger("broker")


@final
class LongWork:
    """Estimates progress and time left. The store and the role are attached once they exist."""

    def __init__(self, clock: Clock, replica_id: int) -> None:
        self._clock = clock
        self._replica_id = replica_id
        self._meters: dict[tuple[str, int, str], WorkMeter] = {}
        self.store: Store | None = None
        self._role: BrokerRole | None = None

    def attach_store(self, store: Store) -> None:
        self.store = store

    def attach_role(self, role: BrokerRole) -> None:
        self._role = role

    def measure(self) -> tuple[WorkProgress, ...]:
        """Return the running work with its time left, and forget the work that has ended."""
        if self.store is None:
            return ()
        now = self._clock.monotonic()
        meters = {}
        measured = []
        for work in self._find_work(self.store, now):
            key = (work.kind, work.replica_id, work.phase)
            meters[key] = self._meters.get(key, WorkMeter())
            seconds = meters[key].estimate_seconds(work.total_bytes - work.done_bytes, now)
            measured.append(msgspec.structs.replace(work, seconds_left=seconds))
        self._meters = meters
        return tuple(measured)

    def _find_work(self, store: Store, now: float) -> Iterator[WorkProgress]:
        recovery = store.progress
        if recovery.phase != "done":
            yield WorkProgress(
                kind="recovery",
                replica_id=self._replica_id,
                phase=recovery.phase,
                done_bytes=min(recovery.bytes_done, recovery.bytes_total),
                total_bytes=recovery.bytes_total,
            )
            return
        begin = store.log.min_offset
        log_bytes = store.log.max_offset - begin
        if store.index.rebuild is not None:
            yield WorkProgress(
                kind="key_index",
                replica_id=self._replica_id,
                done_bytes=max(0, store.index.rebuild.position - begin),
                total_bytes=log_bytes,
            )
        for lag in () if self._role is None else self._role.list_lags(now):
            if not lag.in_sync and lag.bytes > CAUGHT_UP_BYTES:
                yield WorkProgress(
                    kind="copy",
                    replica_id=lag.replica_id,
                    done_bytes=max(0, log_bytes - lag.bytes),
                    total_bytes=log_bytes,
                )

    async def watch(self) -> None:
        """Measure every `MEASURE_S`, so that estimates are ready, and log the progress."""
        logged: tuple[WorkProgress, ...] = ()
        while True:
            for _ in range(MEASURES_PER_LOG):
                self.measure()
                await trio.sleep(MEASURE_S)
            running = self.measure()
            for work in running:
                if work not in logged:
                    text = work.describe()
                    log.info(PROGRESS_EVENT, kind=work.kind, replica=work.replica_id, text=text)
            logged = running

    def samples(self) -> Iterator[Sample]:
        for work in self.measure():
            labels = (work.kind, str(work.replica_id))
            share = work.done_bytes / max(1, work.total_bytes)
            yield sample("brokertrio_work_done_ratio", share, *labels)
            if work.seconds_left is not None:
                yield sample("brokertrio_work_left_seconds", work.seconds_left, *labels)
