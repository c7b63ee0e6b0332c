"""The time left comes from an observed rate, and is unknown without one."""

import json
import random
from types import SimpleNamespace

import trio
from structlog.testing import capture_logs

from broker_trio.broker import app
from broker_trio.broker.config import BrokerConfig, HttpSection
from broker_trio.broker.metrics.long_work import LongWork
from broker_trio.cli.up.plan import BROKER_OFFSETS
from broker_trio.cli.up.ports import free_block
from broker_trio.metrics.collector import Sample
from broker_trio.model.progress_meter import WorkMeter
from broker_trio.ops.http import http_get
from broker_trio.runtime.clock import RealClock
from broker_trio.runtime.disk import RealDisk
from broker_trio.runtime.network import RealNetwork
from broker_trio.store.log.scan import RecoveryProgress
from broker_trio.store.recovery.recovery import Recovery
from tests.waiting import until


def test_the_estimate_follows_the_last_minute_and_ends_with_a_stall():
    meter = WorkMeter()
    assert meter.estimate_seconds(90_000, now=0) is None
    estimates = [meter.estimate_seconds(2_000 - 10 * now, now) for now in range(1, 101)]
    assert estimates[-1] == 100
    estimates = [meter.estimate_seconds(1_000, now) for now in range(101, 162)]
    assert estimates[-1] is None
    assert meter.estimate_seconds(5_000, now=170) is None


def make_recovering():
    work = LongWork(SimpleNamespace(monotonic=trio.current_time), replica_id=1)
    work.store = SimpleNamespace(
        progress=RecoveryProgress(),
        log=SimpleNamespace(min_offset=1_000, max_offset=2_000),
        index=SimpleNamespace(rebuild=SimpleNamespace(position=1_500)),
    )
    work.store.progress.begin("scanning", 1_000)
    return work


async def test_a_recovery_and_then_the_key_index_have_samples_while_they_run(autojump_clock):
    work = make_recovering()
    work.measure()
    await trio.sleep(10)
    work.store.progress.bytes_done = 250
    assert list(work.samples()) == [
        Sample("brokertrio_work_done_ratio", 0.25, ("recovery", "1")),
        Sample("brokertrio_work_left_seconds", 30, ("recovery", "1")),
    ]
    work.store.progress.begin("done", 0)
    assert list(work.samples()) == [Sample("brokertrio_work_done_ratio", 0.5, ("key_index", "1"))]
    work.store.index.rebuild = None
    assert list(work.samples()) == []


async def test_stalled_work_is_not_logged_as_progress_again(autojump_clock):
    with capture_logs() as events, trio.move_on_after(300):
        await make_recovering().watch()
    assert [event["kind"] for event in events] == ["recovery"]


async def test_a_long_start_can_be_watched_although_no_crash_came_before(tmp_path, monkeypatch):
    is_scanning = trio.Event()

    async def scan_forever(recovery):
        recovery.progress.begin("scanning", 1_000)
        is_scanning.set()
        await trio.sleep_forever()

    monkeypatch.setattr(Recovery, "run", scan_forever)
    monkeypatch.setattr(app, "LONG_START_S", 0)
    http = HttpSection(address="127.0.0.1:0")
    port = free_block(BROKER_OFFSETS, (), random.SystemRandom())
    config = BrokerConfig(listen=f"127.0.0.1:{port}", vip_channel=False, nameservers=(), http=http)
    disk = RealDisk(str(tmp_path))
    broker = app.BrokerApp(RealClock(), disk, RealNetwork(), random.Random(1), config)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(broker.run, trio.Event())
        assert await until(lambda: is_scanning.is_set() and bool(broker.http_address), 30)
        readiness = await http_get(broker.http_address, "/readyz")
        metrics = await http_get(broker.http_address, "/metrics")
        nursery.cancel_scope.cancel()
    assert [work["phase"] for work in json.loads(readiness.body)["work"]] == ["scanning"]
    assert b'kind="recovery"' in metrics.body
