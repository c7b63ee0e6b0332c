"""Tests that calls which keep coming do not keep a client from connecting."""

import anyio
import pytest

from broker_trio.remoting.attempt_lock import AttemptLock
from broker_trio.remoting.client import RemotingClient
from broker_trio.wire.frames.command import RESPONSE, Command
from broker_trio.wire.frames.frame import FrameBuffer
from broker_trio.wire.frames.serialize import encode

PEER = "b0:10911"


class RecoveringPeer:
    """It hangs for three seconds. Later a handshake takes half a second, and so does a response."""

    def __init__(self):
        self.attempts = 0
        self.unread = b""
        self.was_asked = anyio.Event()

    async def connect(self, _address):
        self.attempts += 1
        await anyio.sleep_until(3)
        await anyio.sleep(0.5)
        return self

    async def send(self, item):
        frames = FrameBuffer()
        frames.receive_data(item)
        for request in iter(frames.next_command, None):
            self.unread += encode(Command(0, request.opaque, RESPONSE))
        self.was_asked.set()

    async def receive(self, max_bytes=0):
        await self.was_asked.wait()
        await anyio.sleep(0.5)
        self.was_asked = anyio.Event()
        data = self.unread
        self.unread = b""
        return data

    async def aclose(self):
        self.unread = b""


@pytest.mark.parametrize("probes", [False, True], ids=["call", "probe and call"])
async def test_steady_calls_connect_again_after_a_timeout(autojump_clock, probes):
    peer = RecoveringPeer()
    answered = set()

    async def call(number):
        with anyio.move_on_after(2):
            if probes:
                await client.serialize_of(PEER)
            await client.call(PEER, Command(1))
            answered.add(number)

    async with RemotingClient(peer.connect) as client, anyio.create_task_group() as tasks:
        for number in range(100):
            tasks.start_soon(call, number)
            await anyio.sleep(0.1)
    assert answered >= set(range(40, 100))
    assert peer.attempts == 2


@pytest.mark.parametrize("backend", ["trio", "asyncio"])
@pytest.mark.parametrize(
    ("cancelled", "expected"),
    [("", "abcd"), ("a", "acdb"), ("ac", "abd")],
    ids=["nobody", "holder", "holder and successor"],
)
def test_order_changes_only_for_the_successor_of_a_cancelled_holder(backend, cancelled, expected):
    async def main():
        lock = AttemptLock()
        may_end = anyio.Event()
        scopes = {}
        holders = []

        async def attempt(name, seconds):
            with anyio.move_on_after(seconds) as scopes[name]:
                async with lock:
                    holders.append(name)
                    await may_end.wait()

        async with anyio.create_task_group() as tasks:
            for name, seconds in {"a": 1_000, "b": 3_000, "c": 4_000, "d": 2_000}.items():
                tasks.start_soon(attempt, name, seconds)
                await anyio.wait_all_tasks_blocked()
            for name in cancelled:
                scopes[name].cancel()
            await anyio.wait_all_tasks_blocked()
            may_end.set()
        assert "".join(holders) == expected
        assert lock.is_idle

    anyio.run(main, backend=backend)
