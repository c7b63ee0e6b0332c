"""The watchdog's thread pulses while the worker runs, and its log names what stands still."""

import os
import signal
import threading
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
import trio

from broker_trio.worker import watchdog
from broker_trio.worker.watchdog import LIMIT_MIN_S, LISTED_MAX, PULSE, TICK_S, Watchdog


def make_group(name, count, timeout_s, *, is_stuck=False):
    """A group whose handlers have `count` messages, none of which runs on the event loop."""
    held = SimpleNamespace(since=0.0)
    messages = [
        SimpleNamespace(message_id=number, topic="t", extension_s=None, held=held)
        for number in range(count)
    ]
    group = Mock(**{"first.options.handle_timeout_s": timeout_s})
    group.name = name
    group.workers = SimpleNamespace(
        are_all_stuck=is_stuck, find_executing=list, list_messages=lambda: messages
    )
    return group


@pytest.fixture
def system(monkeypatch):
    calls = SimpleNamespace(timer=Mock(), register=Mock(), exit=Mock())
    monkeypatch.setattr(signal, "setitimer", calls.timer)
    monkeypatch.setattr(watchdog.faulthandler, "register", calls.register)
    monkeypatch.setattr(watchdog.logging, "shutdown", calls.exit.shutdown)
    monkeypatch.setattr(os, "_exit", calls.exit.exit)
    return calls


def count_threads():
    return sum(thread.name == "watchdog" and thread.daemon for thread in threading.enumerate())


@pytest.mark.parametrize("is_supervised", [False, True])
@pytest.mark.parametrize("is_signal_free", [False, True])
async def test_limit_is_announced_for_as_long_as_the_worker_runs(
    system, monkeypatch, is_supervised, is_signal_free
):
    monkeypatch.setattr(os, "cpu_count", lambda: 4)
    monkeypatch.setattr(watchdog, "TICK_S", 60)
    reading, writing = os.pipe()
    # Trio asks `getsignal` at its end, and would leave its handler of Ctrl-C to later tests.
    with monkeypatch.context() as patch:
        patch.setattr(signal, "getsignal", lambda _: signal.SIG_DFL if is_signal_free else print)
        dog = Watchdog([make_group("g", 0, 25)], pytest.fail, writing if is_supervised else None)
        async with dog.watching(None):
            assert count_threads() == 1
    os.close(writing)
    with os.fdopen(reading, "rb") as pipe:
        limits = [float(line.removeprefix(PULSE)) for line in pipe]
    assert (count_threads(), limits) == (0, [25, float("inf")] * is_supervised)
    timers = [call.args[1] for call in system.timer.call_args_list]
    assert timers == [25, 0] * (is_signal_free and not is_supervised)
    expected = [((watchdog.STACKS_SIGNAL,), {"file": 2})] * is_signal_free
    assert system.register.call_args_list == expected


async def test_thread_pulses_and_checks_at_each_tick(system, monkeypatch):
    monkeypatch.setattr(watchdog, "TICK_S", 0.001)
    dog, checks = Watchdog([], pytest.fail, None), threading.Semaphore(0)
    monkeypatch.setattr(dog, "check", checks.release)
    async with dog.watching(None):
        for _ in range(3):
            await trio.to_thread.run_sync(checks.acquire)
        assert system.timer.call_count >= 4


@pytest.mark.parametrize(
    ("count", "limit_s", "named"),
    [
        (0, 30, "have no message."),
        (1, 12, "have message 0 of t (group busy)."),
        (LISTED_MAX, 12, f"message {LISTED_MAX - 1} of t (group busy)."),
        (LISTED_MAX + 2, 12, f"message {LISTED_MAX - 1} of t (group busy) and 2 more."),
    ],
)
def test_loop_that_a_task_blocks_gets_one_warning_and_then_ends_the_process(
    system, caplog, count, limit_s, named
):
    idle = make_group("idle", 0, 30)
    idle.workers = None  # It has not joined its group yet.
    dog = Watchdog([idle, make_group("busy", count, 12)], pytest.fail, None)
    logged = []
    for tick in range(int(limit_s / TICK_S) + 1):
        assert not system.exit.mock_calls
        dog.check()
        logged += [(tick * TICK_S, record.levelname) for record in caplog.records[len(logged) :]]
    assert logged == [(LIMIT_MIN_S, "WARNING"), (limit_s, "ERROR")]
    assert [call[:2] for call in system.exit.mock_calls] == [("shutdown", ()), ("exit", (1,))]
    assert all(named in text and __file__ in text for text in caplog.messages)


def test_stuck_group_stops_the_worker_once_and_shows_only_the_other_threads(system, caplog):
    stop, released = Mock(), threading.Event()
    dog = Watchdog([make_group("stuck", 1, 3, is_stuck=True), make_group("g", 1, 99)], stop, None)
    handler = threading.Thread(target=lambda: released.wait())  # noqa: PLW0108 -- a frame of ours
    handler.start()
    try:
        stops = []
        for _ in range(int(LIMIT_MIN_S / TICK_S) + 2):
            dog.check()
            stops.append(stop.call_count)
    finally:
        released.set()
        handler.join()
    assert (stops[-4:], dog.has_stopped_worker) == ([0, 1, 1, 1], True)
    assert "released.wait()" in caplog.messages[0]
    assert "dog.check()" not in caplog.messages[0]
