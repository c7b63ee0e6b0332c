"""Bugs that are put into a running broker on purpose, each of which a checker must find.

A checker that finds nothing proves nothing. Each plant breaks one promise in the way that real
brokers have broken it; the scenario that should notice is run until it does, 40 seeds at most.
"""

from collections.abc import Callable
from contextlib import suppress
from itertools import count
from typing import Any

import msgspec
import pytest

from broker_trio.broker.app import BrokerApp
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.names import SCHEDULE_TOPIC
from broker_trio.namesrv.app import NameserverApp
from broker_trio.wire.records.batch import decode_batch, encode_batch
from broker_trio.wire.records.record import dispatch_tags_code
from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.scenarios.catalogue import run

SEEDS_MAX = 40


def caught(name: str, plant: Plant = sound) -> str:
    """The invariant that the first failing seed names."""
    for seed in range(SEEDS_MAX):
        try:
            run(name, seed, plant=plant)
        except Violation as violation:
            return violation.invariant
    raise AssertionError(f"{SEEDS_MAX} seeds of {name} did not notice")


def acknowledges_before_the_flush(app: BrokerApp) -> None:
    store = app.parts.store
    store.when_durable = lambda _end, done, _count=1: done(True)


def shows_what_is_not_durable(app: BrokerApp) -> None:
    app.parts.store.is_sync = False


def drops_a_wake_up(app: BrokerApp) -> None:
    parts = app.parts
    woken = parts.held.arrived
    calls = count(1)

    def arrived(entries: list[Any]) -> None:
        if next(calls) % 5:
            woken(entries)

    parts.held.arrived = arrived


def at_each_tenth(app: BrokerApp, instead: Callable[[Any, Any], Any]) -> None:
    """Append every tenth burst by `instead(append, burst)`. Ordinary sends are stored as bursts."""
    store = app.parts.store
    append = store.appender.append_burst
    calls = count(1)

    def wrapped(burst: Any) -> Any:
        return append(burst) if next(calls) % 10 else instead(append, burst)

    store.appender.append_burst = wrapped


def stores_twice(app: BrokerApp) -> None:
    def twice(append: Any, burst: Any) -> Any:
        append(burst)
        return append(burst)

    at_each_tenth(app, twice)


def changes_a_byte(app: BrokerApp) -> None:
    def changed(append: Any, burst: Any) -> Any:
        bodies = [body + b"!" for body in burst.bodies]
        return append(msgspec.structs.replace(burst, bodies=bodies))

    at_each_tenth(app, changed)


def refuses_what_it_stored(app: BrokerApp) -> None:
    """The sends of a refused burst are tried one by one, and only that refusal is sent."""
    appender = app.parts.store.appender
    append_one = appender.append

    def refuse_burst(_append: Any, _burst: Any) -> Any:
        raise Refused(ResponseCode.SYSTEM_BUSY, "one by one")

    def store_and_refuse(draft: Any) -> Any:
        append_one(draft)
        raise Refused(ResponseCode.SYSTEM_BUSY, "too late")

    at_each_tenth(app, refuse_burst)
    appender.append = store_and_refuse


def stores_into_another_queue(app: BrokerApp) -> None:
    def elsewhere(append: Any, burst: Any) -> Any:
        others = [(queue_id + 1) % 4 for queue_id in burst.queue_ids]
        return append(msgspec.structs.replace(burst, queue_ids=others))

    at_each_tenth(app, elsewhere)


def tears_batches(app: BrokerApp) -> None:
    store = app.parts.store
    append_batch = store.appender.append_batch

    def torn(draft: Any) -> Any:
        first, *rest = decode_batch(draft.body)
        batch = append_batch(msgspec.structs.replace(draft, body=encode_batch([first])))
        if rest:
            other = (draft.queue_id + 1) % 4
            tail = append_batch(
                msgspec.structs.replace(draft, body=encode_batch(rest), queue_id=other)
            )
            return msgspec.structs.replace(batch, units=batch.units + tail.units, end=tail.end)
        return batch

    store.appender.append_batch = torn


def forgets_keys(app: BrokerApp) -> None:
    index = app.parts.store.index
    put_all = index.put_all

    def forgetting(entries: list[Any]) -> None:
        put_all([entry._replace(properties=b"") for entry in entries])

    index.put_all = forgetting  # type: ignore[method-assign]


def skips_what_is_due(app: BrokerApp) -> None:
    parts = app.parts
    deliver = parts.schedule._deliver_one
    calls = count(1)

    async def skipping(level: int, offset: int, unit: Any) -> float:
        return 0.0 if next(calls) % 20 == 0 else await deliver(level, offset, unit)

    parts.schedule._deliver_one = skipping  # type: ignore[method-assign]


class Fast:
    """A clock that is a second ahead."""

    def __init__(self, clock: Any) -> None:
        self._clock = clock

    def wall_ms(self) -> int:
        return int(self._clock.wall_ms()) + 1_000

    def monotonic(self) -> float:
        return float(self._clock.monotonic())


def delivers_early(app: BrokerApp) -> None:
    schedule = app.parts.schedule
    schedule._clock = Fast(schedule._clock)


def loses_retries(app: BrokerApp) -> None:
    store = app.parts.store
    append = store.appender.append

    def wrapped(draft: Any) -> Any:
        if draft.topic == SCHEDULE_TOPIC and draft.reconsume_times:
            # A delayed draft has no tags code. Without one, the check of the store fails first.
            code = dispatch_tags_code("lost", draft.properties, 0)
            draft = msgspec.structs.replace(draft, topic="lost", queue_id=0, tags_code=code)
        return append(draft)

    store.appender.append = wrapped


def commits_too_far(app: BrokerApp) -> None:
    offsets = app.parts.offsets
    commit = offsets.commit

    def further(group: str, topic: str, queue_id: int, offset: int) -> bool:
        return commit(group, topic, queue_id, offset + 7)

    offsets.commit = further  # type: ignore[method-assign]


def swallows_a_failed_fsync(app: BrokerApp) -> None:
    worker = app.parts.store._flusher._worker
    wait = worker.wait

    async def swallowing() -> None:
        with suppress(OSError):
            await wait()

    worker.wait = swallowing  # type: ignore[method-assign]


def takes_everything(app: BrokerApp) -> None:
    log = app.parts.store.log
    config = log._config
    log._config = msgspec.structs.replace(config, unflushed_bytes_max=1 << 30)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "plant", "invariants"),
    [
        ("power_loss", acknowledges_before_the_flush, {"I1"}),
        ("power_loss", shows_what_is_not_durable, {"I5"}),
        ("long_poll", drops_a_wake_up, {"I14"}),
        ("send_and_pull", stores_twice, {"I3"}),
        ("send_and_pull", changes_a_byte, {"I1", "I2"}),
        ("send_and_pull", refuses_what_it_stored, {"I19", "I20"}),
        ("send_and_pull", stores_into_another_queue, {"I1"}),
        ("send_and_pull", tears_batches, {"I1"}),
        ("send_and_pull", forgets_keys, {"I5"}),
        ("delays", skips_what_is_due, {"I1"}),
        ("delays", delivers_early, {"I12"}),
        ("retries", loses_retries, {"I4"}),
        ("kill9", commits_too_far, {"I7", "I19"}),
        ("fsync_error", swallows_a_failed_fsync, {"I57", "I1"}),
        ("overload", takes_everything, {"I17"}),
    ],
    ids=lambda value: getattr(value, "__name__", None) if callable(value) else None,
)
def test_planted_bug_is_caught(name: str, plant: Plant, invariants: set[str]) -> None:
    """By a checker of the promise that it breaks."""
    assert caught(name, plant) in invariants


@pytest.mark.medium
def test_broker_that_stays_in_the_routes_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    """A nameserver that waits for the timeout although the connection has ended."""
    monkeypatch.setattr(NameserverApp, "_connection_closed", lambda _self, _session: None)
    assert caught("nameserver_loss") == "I19"
