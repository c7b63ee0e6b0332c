"""Tests the blocking client, called from ordinary functions and threads."""

import gc
import signal
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Semaphore, Timer, get_ident
from time import monotonic

import anyio
import pytest

from broker_trio.client import blocking
from broker_trio.client.errors import FORKED, ClientClosed, InvalidArgument, NoRoute
from broker_trio.client.produce.codecs import JSON
from broker_trio.testing.threaded import ThreadedRocketMQ
from tests.unit.client.fake_net import FakeNet
from tests.waiting import wait_for


@pytest.fixture
def net() -> FakeNet:
    return FakeNet(brokers=2).topic("t")


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_a_script_sends(net: FakeNet, backend: blocking.Backend):
    """One message, a value, a batch, one way; and any awaitable method by `wait`."""
    with blocking.connect(net.nameservers, backend=backend, connect=net.connect) as mq:
        receipt = mq.send("t", "hello", keys=["k"])
        mq.send("t", {"a": 1}, codec=JSON)
        assert len(mq.send_batch("t", [b"a", b"b"])) == 2
        assert len(mq.send_oneway("t", b"c")) == 32
        route = mq.wait(mq.client.session.routes.get, "t")
    assert net.stored[0][3]["UNIQ_KEY"] == receipt.message_id
    assert [one[2] for one in net.stored] == [b"hello", b'{"a":1}', b"a", b"b", b"c"]
    assert len(route.queue_datas) == 2
    assert net.open == set()


def test_errors_arrive_as_they_are(net: FakeNet):
    """The same types as from the awaited client, and the block's own."""
    del net.topics["TBW102"]
    mq = blocking.connect(net.nameservers, connect=net.connect, send_attempts_max=1)
    with pytest.raises(ClientClosed, match="not open"):
        mq.send("t", b"x")
    with mq, pytest.raises(NoRoute):
        mq.send("unknown", b"x")
    with pytest.raises(InvalidArgument), mq:
        mq.send("t", b"")
    with pytest.raises(KeyError), mq:
        raise KeyError


def test_threads_share_one_client(net: FakeNet):
    """Sixteen threads, one connection a broker."""
    with (
        blocking.connect(net.nameservers, connect=net.connect) as mq,
        ThreadPoolExecutor(16) as pool,
    ):
        receipts = list(pool.map(lambda number: mq.send("t", str(number)), range(100)))
    assert len({receipt.message_id for receipt in receipts}) == 100
    assert net.opened == 3


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_a_script_consumes(rocketmq_threaded: ThreadedRocketMQ, backend: blocking.Backend):
    """Acknowledged one by one; the loop ends with `break`, the group keeps its offset."""
    rocketmq_threaded.create_topic("orders")
    with blocking.connect(rocketmq_threaded.nameservers, backend=backend) as mq:
        for number in range(6):
            mq.send("orders", f"m{number}", ordering_key="k")
        seen: list[bytes] = []
        for _ in range(2):
            with mq.subscribe("orders", group="shop", start="first", ordered=True) as messages:
                for message in messages:
                    with messages.handling(message):
                        seen.append(message.body)
                    if len(seen) % 3 == 0:
                        break
    assert seen == [b"m%d" % number for number in range(6)]


def test_a_loop_in_a_thread_ends_when_the_client_is_left(rocketmq_threaded: ThreadedRocketMQ):
    """What it handles then is settled and committed first."""
    rocketmq_threaded.create_topic("orders")
    seen: list[bytes] = []

    def work(mq: blocking.BlockingClient) -> None:
        with mq.subscribe("orders", group="shop", start="first") as messages:
            for message in messages:
                with messages.handling(message):
                    first.release()
                    mq.send("copies", message.body)
                    seen.append(message.body)

    first = Semaphore(0)
    with ThreadPoolExecutor(1) as pool:
        with blocking.connect(rocketmq_threaded.nameservers) as mq:
            mq.send("orders", "one")
            working = pool.submit(work, mq)
            assert first.acquire(timeout=10)
        working.result(timeout=10)
    with blocking.connect(rocketmq_threaded.nameservers) as mq:
        puller = mq.client.pull("shop")
        (queue,) = mq.wait(puller.queues, "orders")
        assert (seen, mq.wait(puller.committed, queue)) == ([b"one"], 1)


def test_a_script_takes_many_at_once(rocketmq_threaded: ThreadedRocketMQ):
    """One block for all of them."""
    rocketmq_threaded.create_topic("orders")
    with blocking.connect(rocketmq_threaded.nameservers) as mq:
        mq.send_batch("orders", ["a", "b", "c"])
        with mq.subscribe("orders", group="shop", start="first") as messages:
            for batch in messages.batches(3, wait_s=10.0):
                with messages.handling(batch):
                    assert [message.body for message in batch] == [b"a", b"b", b"c"]
                break


def test_started_and_closed_without_a_block(net: FakeNet):
    """For notebooks and fixtures; closing it twice does nothing."""
    mq = blocking.connect(net.nameservers, connect=net.connect).start()
    mq.send("t", "hello")
    mq.close()
    mq.close()
    assert net.open == set()
    with pytest.raises(ClientClosed):
        mq.send("t", "late")


@contextmanager
def interrupted() -> Iterator[None]:
    """The block waits, and Ctrl-C ends it."""
    ctrl_c = Timer(0.05, signal.pthread_kill, (get_ident(), signal.SIGINT))
    # A collection runs the callbacks of weak references, in which Python drops a KeyboardInterrupt.
    was_collecting = gc.isenabled()
    gc.disable()
    try:
        with pytest.raises(KeyboardInterrupt):  # noqa: PT012 -- the signal may come at once
            ctrl_c.start()
            yield
    finally:
        if was_collecting:
            gc.enable()


@pytest.mark.parametrize("ordered", [False, True])
def test_a_cell_that_was_interrupted_runs_again(rocketmq_threaded: ThreadedRocketMQ, ordered: bool):
    """Whatever it waited for: the message that came late is no message lost, the group is free."""
    rocketmq_threaded.create_topic("orders")
    with ThreadPoolExecutor(1) as pool, blocking.connect(rocketmq_threaded.nameservers) as mq:
        with interrupted(), mq.subscribe("absent", group="shop"):
            pytest.fail("the topic is not there")
        with mq.subscribe("orders", group="shop", start="first", ordered=ordered) as messages:
            with interrupted():
                next(messages)
            mq.send("orders", "late")
            late = pool.submit(next, messages).result(timeout=10)
            with messages.handling(late):
                assert (late.body, late.attempt) == (b"late", 1)


def interrupt_next_start(mq: blocking.BlockingClient, monkeypatch, *, started: bool) -> None:
    """Ctrl-C comes while the next call is handed to the event loop, which has it or not."""
    portal = mq.portal
    start = portal.start_task_soon

    def start_task_soon(*args):
        monkeypatch.undo()
        if started:
            start(*args)
        raise KeyboardInterrupt

    monkeypatch.setattr(portal, "start_task_soon", start_task_soon)


@pytest.mark.parametrize("started", [False, True])
def test_ctrl_c_while_a_call_starts_orphans_nothing(
    rocketmq_threaded: ThreadedRocketMQ, monkeypatch, started: bool
):
    """The group is free, the next wait gets the message, and the message is settled."""
    rocketmq_threaded.create_topic("orders")
    with ThreadPoolExecutor(1) as pool, blocking.connect(rocketmq_threaded.nameservers) as mq:
        joining = mq.subscribe("orders", group="shop", start="first")
        interrupt_next_start(mq, monkeypatch, started=started)
        with pytest.raises(KeyboardInterrupt), joining:
            pytest.fail("it was interrupted")
        with mq.subscribe("orders", group="shop", start="first") as messages:
            interrupt_next_start(mq, monkeypatch, started=started)
            with pytest.raises(KeyboardInterrupt):
                next(messages)
            mq.send("orders", "late")
            late = pool.submit(next, messages).result(timeout=10)
            with pytest.raises(KeyboardInterrupt), messages.handling(late):
                interrupt_next_start(mq, monkeypatch, started=started)
            mq.wait(anyio.sleep, 0.01)
            assert messages.subscription.positions[late.queue] == 1


def test_ctrl_c_while_a_call_starts_cancels_it(monkeypatch):
    ended = Semaphore(0)

    async def wait() -> None:
        try:
            await anyio.sleep(20)
        finally:
            ended.release()

    with blocking.connect("127.0.0.1:1") as mq:
        interrupt_next_start(mq, monkeypatch, started=True)
        with pytest.raises(KeyboardInterrupt):
            mq.wait(wait)
        assert ended.acquire(timeout=5)


def test_interrupted_send_ends_at_once():
    with blocking.connect("127.0.0.1:1") as mq:
        with interrupted():
            mq.send("t", "x")
        began = monotonic()
    assert monotonic() - began < 5


def run_alone(program: str) -> str:
    """What a program of its own prints; one that does not end fails."""
    command = [sys.executable, "-W", "ignore", "-c", program]
    return subprocess.check_output(command, text=True, timeout=30)


@pytest.mark.medium
def test_process_may_exit_without_closing():
    """It is closed at its end, and nothing hangs."""
    program = """
from broker_trio.client import blocking
mq = blocking.connect("127.0.0.1:1").start()
print(mq.client.client_id.partition("@")[0])
"""
    assert run_alone(program) == "python\n"


FORKS = """
import os
import trio
from broker_trio import ClientClosed, connect
from broker_trio.client import blocking

def child(call):
    try:
        call()
    except ClientClosed as error:
        print(error, flush=True)

with blocking.connect("127.0.0.1:1") as mq:
    pid = os.fork()
    if not pid:
        child(lambda: mq.send("t", "x"))
if not pid:
    os._exit(0)
os.waitpid(pid, 0)

async def main():
    async with connect("127.0.0.1:1") as mq:
        admin = mq.admin
        pid = os.fork()
        if not pid:
            child(lambda: mq.pull("g"))
            child(lambda: admin.topics.names().send(None))
            os._exit(0)
        os.waitpid(pid, 0)

trio.run(main)
"""


@pytest.mark.medium
def test_after_a_fork_a_client_says_at_once_where_to_connect():
    """Its thread does not run in the child, and its connections are the parent's."""
    reported = run_alone(FORKS).splitlines()
    assert reported == [FORKED] * 3


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_a_transaction_commits_rolls_back_or_waits_for_a_check_in_a_thread(
    rocketmq_threaded: ThreadedRocketMQ, backend: blocking.Backend
):
    asked = []

    def check(message):
        mq.send("audit", message.body)  # would raise on the event loop's thread
        asked.append(message.body)
        return True

    def bodies():
        return [message.body for message in rocketmq_threaded.messages("t")]

    with blocking.connect(rocketmq_threaded.url, backend=backend) as mq:
        with pytest.raises(InvalidArgument, match="give a plain function"):
            mq.answer_checks("t", anyio.sleep, group="shop")
        mq.answer_checks("t", check, group="shop")
        with mq.transaction("t", [1], codec=JSON, tag="new") as sent:
            assert bodies() == []
        assert (sent.confirmed, bodies()) == (True, [b"[1]"])
        with mq.transaction("t", "rolled back") as declined:
            declined.roll_back()
        for error in (KeyError, KeyboardInterrupt):
            with pytest.raises(error), mq.transaction("t", error.__name__):
                raise error
        assert bodies() == [b"[1]"]

        def is_checked():
            rocketmq_threaded.jump("1m")
            return len(bodies()) == 3

        wait_for(is_checked, "the checks' commits")
    assert set(bodies()[1:]) == set(asked) == {b"KeyError", b"KeyboardInterrupt"}
