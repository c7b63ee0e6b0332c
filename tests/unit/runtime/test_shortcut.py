"""A busy connection reads without a turn of the loop, but only while nobody else wants one."""

import os
import sys
import threading

import pytest
import trio
import trio.testing

from broker_trio.runtime.network import RealNetwork
from broker_trio.runtime.pauses import shortcut
from broker_trio.runtime.pauses.shortcut import read_shortcut
from broker_trio.runtime.pauses.steps import StepWatch, longest_steps
from tests.unit.runtime.test_steps import work

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the shortcut needs epoll")
LONG_S = 20


@pytest.fixture
def pipe(monkeypatch):
    """Two descriptors, and limits so long that a slow machine does not reach them."""
    for name, value in (("WAIT_MS", LONG_S * 1_000), ("WAIT_S", LONG_S), ("TURN_S", LONG_S)):
        monkeypatch.setattr(shortcut, name, value)
    ends = os.pipe()
    yield ends
    for end in ends:
        os.close(end)


async def busy(pipe, after_step=lambda _task: None):
    """The wait for a readable pipe, which has taken the shortcut once."""
    assert read_shortcut().enable(after_step), "this version of Trio has other internals"
    os.write(pipe[1], b"x")
    for _ in range(9):
        await trio.testing.wait_all_tasks_blocked()
        if read_shortcut().wait(pipe[0]):
            return lambda: read_shortcut().wait(pipe[0])
    raise AssertionError("the shortcut is never taken")


async def test_it_waits_for_bytes_that_come_soon(pipe):
    wait = await busy(pipe)
    os.read(pipe[0], 1)
    threading.Timer(0.01, os.write, (pipe[1], b"y")).start()
    assert wait()


async def test_silence_ends_in_a_turn(pipe, monkeypatch):
    wait = await busy(pipe)
    os.read(pipe[0], 1)
    monkeypatch.setattr(shortcut, "WAIT_MS", 1)
    assert not wait()


async def test_loop_iteration_happens_without_waiters(pipe, monkeypatch):
    wait = await busy(pipe)
    monkeypatch.setattr(shortcut, "TURN_S", 0.002)
    await trio.lowlevel.checkpoint()
    wait()
    work(0.003)
    assert not wait()


async def test_a_connection_with_long_gaps_does_not_poll(pipe, monkeypatch):
    wait = await busy(pipe)
    monkeypatch.setattr(shortcut, "WAIT_S", 0.001)
    await trio.sleep(0.002)
    assert not wait()


async def test_sockets_that_alternate_do_not_poll(pipe):
    wait = await busy(pipe)
    assert not read_shortcut().wait(pipe[1])
    assert not wait()


async def test_a_runnable_task_goes_first(pipe, nursery):
    wait = await busy(pipe)
    nursery.start_soon(trio.sleep, 0)
    assert not wait()


async def test_a_task_of_the_same_pass_goes_first(pipe):
    wait, results = await busy(pipe), []

    async def ask():
        results.append(wait())

    async with trio.open_nursery() as nursery:
        nursery.start_soon(ask)
        nursery.start_soon(ask)
    assert results == [False, True]


async def test_another_socket_goes_first(pipe, nursery):
    one, other = trio.socket.socketpair()
    with one, other:
        nursery.start_soon(one.recv, 1)
        wait = await busy(pipe)
        os.write(other.fileno(), b"x")
        assert not wait()
        await trio.testing.wait_all_tasks_blocked()


async def test_a_thread_ends_the_wait(pipe):
    wait, began = await busy(pipe), trio.current_time()
    os.read(pipe[0], 1)
    threading.Timer(0.01, trio.lowlevel.current_trio_token().run_sync_soon, (int,)).start()
    assert not wait()
    assert trio.current_time() - began < LONG_S


async def test_a_timer_that_could_expire_meanwhile_goes_first(pipe):
    wait = await busy(pipe)
    for seconds, is_taken in ((2 * LONG_S, True), (LONG_S / 2, False)):
        with trio.move_on_after(seconds):
            await trio.lowlevel.checkpoint()
            assert wait() == is_taken


async def test_a_stream_skips_turns_until_it_is_cancelled(pipe):
    async with await RealNetwork().listen("127.0.0.1:0") as listener:
        client, server = await RealNetwork().connect(listener.address), await listener.accept()
    async with client, server:
        await busy(pipe)
        await client.send_all(b"abcd")
        assert await server.receive_some(1) == b"a"
        with trio.testing.assert_no_checkpoints():
            assert await server.receive_some(1) == b"b"
        with trio.CancelScope() as scope:
            scope.cancel()
            await server.receive_some(1)
        assert scope.cancelled_caught
        await client.aclose()
        assert [await server.receive_some(9) for _ in range(2)] == [b"cd", b""]


async def test_each_read_counts_as_a_step_of_its_own(pipe):
    watch = StepWatch(lambda _now: None)
    watch.install()
    wait = await busy(pipe, watch.after_task_step)
    for _ in range(10):
        work(0.01)
        assert wait()
    await trio.lowlevel.checkpoint()
    assert 0.01 <= longest_steps()[0][1] < 0.1


async def test_a_mock_clock_keeps_its_turns(pipe, autojump_clock):
    os.write(pipe[1], b"x")
    assert not read_shortcut().enable(lambda _task: None)
    assert [read_shortcut().wait(pipe[0]) for _ in range(3)] == [False] * 3


async def test_it_stays_off_if_trio_has_other_internals(monkeypatch):
    with monkeypatch.context() as patch:
        patch.delattr(trio._core._run, "SystemClock")
        assert not read_shortcut().enable(lambda _task: None)
