"""Tests deadlines, cancellation and the grouping of writes of the remoting client's calls."""

import math

import anyio
import pytest

from broker_trio.remoting.client import STALE_MAX, UNSENT_MAX, RemotingClient, Unreachable
from broker_trio.wire.frames.command import RESPONSE, Command
from broker_trio.wire.frames.frame import FrameBuffer
from broker_trio.wire.frames.serialize import encode

PEER = "b0:10911"
ANSWERED, IGNORED, BLOCKING = 1, 2, 3
on_both = pytest.mark.parametrize("backend", ["trio", "asyncio"])


class Peer:
    """A stream that answers the requests of one write in one read, which ends with `tail`."""

    def __init__(self, tail=b""):
        self.writes, self.tail = [], tail
        self.put, self.get = anyio.create_memory_object_stream(math.inf)

    async def connect(self, _address):
        return self

    async def send(self, item):
        frames = FrameBuffer()
        frames.receive_data(item)
        requests = list(iter(frames.next_command, None))
        self.writes.append(len(requests))
        if requests[0].code == BLOCKING:
            await anyio.sleep_forever()
        responses = [Command(0, one.opaque, RESPONSE) for one in requests if one.code == ANSWERED]
        self.put.send_nowait(b"".join(map(encode, responses)) + self.tail)

    async def receive(self, max_bytes=0):
        await anyio.wait_all_tasks_blocked()
        return await self.get.receive()

    async def aclose(self):
        self.put.close()
        self.get.close()


async def test_each_call_ends_at_its_own_deadline(autojump_clock):
    """In whatever order they were set, and while those of answered calls are thrown away."""
    ended = []

    async def wait(deadline):
        with pytest.raises(TimeoutError):
            await client.call(PEER, Command(IGNORED), deadline)
        ended.append((deadline, client.now()))

    async with RemotingClient(Peer().connect) as client, anyio.create_task_group() as tasks:
        for deadline in (30, 10, 20, 10):
            tasks.start_soon(wait, deadline)
            await anyio.sleep(1)
        for _ in range(2 * STALE_MAX):
            await client.call(PEER, Command(ANSWERED), 5)
        assert len(client._links[PEER].deadlines) < STALE_MAX + 20
    assert ended == [(10, 10), (10, 10), (20, 20), (30, 30)]


async def test_deadlines_of_calls_that_outlived_an_alarm_are_thrown_away(autojump_clock):
    """They enter the heap at the alarm of another call, and lie there behind one that goes on."""

    async def wait(deadline):
        with pytest.raises(TimeoutError):
            await client.call(PEER, Command(IGNORED), deadline)
        assert client.now() == deadline

    async with RemotingClient(Peer().connect) as client, anyio.create_task_group() as tasks:
        tasks.start_soon(wait, 10)
        async with anyio.create_task_group() as given_up:
            for _ in range(2 * STALE_MAX):
                given_up.start_soon(wait, 20)
            await wait(1)
            await anyio.sleep(1)
            assert len(client._links[PEER].deadlines) == 2 * STALE_MAX + 1
            given_up.cancel_scope.cancel()
        await wait(3)
        assert len(client._links[PEER].deadlines) == 1


async def test_the_deadline_covers_connecting_and_waiting_for_room(autojump_clock):
    async with RemotingClient(lambda _: anyio.sleep_forever()) as client:
        with pytest.raises(TimeoutError):
            await client.call(PEER, Command(ANSWERED), 1)
    async with RemotingClient(Peer().connect) as client:
        for deadline in (2, 3):
            with pytest.raises(TimeoutError):
                await client.call(PEER, Command(BLOCKING, body=bytes(UNSENT_MAX)), deadline)
            assert (client.now(), client._links[PEER].queued) == (deadline, 1)


@on_both
def test_a_call_that_was_given_up_leaves_nothing_behind(backend):
    """Its late response is dropped, and the connection serves the next call."""

    async def main():
        async with RemotingClient(Peer().connect) as client:
            link = await client._link(PEER)
            with pytest.raises(TimeoutError):
                await client.call(PEER, Command(IGNORED), client.now() + 0.001)
            with anyio.CancelScope() as scope:
                scope.cancel()
                await client.call(PEER, Command(ANSWERED))
            assert scope.cancelled_caught
            assert (await client.call(PEER, Command(ANSWERED))).opaque == 3
            assert (link.waiting, link.responses, link.broken) == ({}, {}, None)
            assert link.new_deadlines == {}

    anyio.run(main, backend=backend)


@on_both
def test_many_callers_send_their_next_requests_in_two_writes(backend):
    async def main():
        async def twice():
            await client.call(PEER, Command(ANSWERED))
            await client.call(PEER, Command(ANSWERED))

        peer = Peer()
        async with RemotingClient(peer.connect) as client, anyio.create_task_group() as tasks:
            await client.call(PEER, Command(ANSWERED))
            for _ in range(64):
                tasks.start_soon(twice)
        assert peer.writes == [1, 64, 32, 32]

    anyio.run(main, backend=backend)


@on_both
def test_a_response_before_a_broken_frame_reaches_its_caller(backend):
    async def main():
        async with RemotingClient(lambda address: Peer(b"HTTP").connect(address)) as client:
            assert (await client.call(PEER, Command(ANSWERED))).code == 0
            with pytest.raises(Unreachable, match="breaks the protocol"):
                await client.call(PEER, Command(IGNORED))

    anyio.run(main, backend=backend)


async def test_started_calls_leave_together_and_each_ends_once(autojump_clock):
    peer, ended = Peer(), []
    async with RemotingClient(peer.connect) as client:
        await client.call(PEER, Command(ANSWERED))
        for code, deadline in ((ANSWERED, 5), (IGNORED, 5), (IGNORED, 20)):
            assert client.start_call(PEER, Command(code), deadline, ended.append)
        await anyio.sleep(10)
        assert client.start_call(PEER, Command(ANSWERED), 20, ended.append)
        await client.drop(PEER)
        await anyio.sleep(20)
    assert peer.writes[:2] == [1, 3]
    assert [type(one) for one in ended] == [Command, TimeoutError, Unreachable, Unreachable]
    assert [one.sent for one in ended[2:]] == [True, False]
    assert sum(peer.writes) == 4, "a request has left although it was reported as not sent"


async def test_no_call_is_started_without_a_connection_or_without_room(autojump_clock):
    ended = []
    async with RemotingClient(Peer().connect) as client:
        assert not client.start_call(PEER, Command(ANSWERED), 5, ended.append)
        await client.call(PEER, Command(ANSWERED))
        assert client.start_call(PEER, Command(BLOCKING, body=bytes(UNSENT_MAX)), 5, ended.append)
        assert not client.start_call(PEER, Command(ANSWERED), 5, ended.append)
    assert len(ended) == 1
