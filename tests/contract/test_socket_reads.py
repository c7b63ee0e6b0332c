"""Sockets are read through one epoll as other streams are by their tasks, in bounded steps."""

import socket

import pytest
import trio
import trio.testing

from broker_trio.runtime.network import TcpStream
from broker_trio.runtime.pauses import socket_reads
from broker_trio.runtime.pauses.socket_reads import SocketReads


class Steps(list):
    """The reads of each loop iteration."""

    def before_reads(self):
        self.append([])

    def after_reads(self):
        pass


def tcp_pair():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        ends = socket.create_connection(listener.getsockname()), listener.accept()[0]
    return [TcpStream(trio.SocketStream(trio.socket.from_stdlib_socket(end))) for end in ends]


@pytest.mark.parametrize("make_pair", [tcp_pair, trio.testing.memory_stream_pair])
async def test_a_paused_feed_loses_no_byte_and_reports_the_end(make_pair, nursery):
    reads = SocketReads(Steps())
    nursery.start_soon(reads.run)
    theirs, ours = make_pair()
    taken = []

    def take(data):
        taken.append(data)
        return len(taken) != 2

    async with theirs:
        await theirs.send_all(b"aabbccd")
    async with ours:
        assert (await reads.feed(ours, 2, take), b"".join(taken)) == (True, b"aabb")
        assert (await reads.feed(ours, 2, take), b"".join(taken)) == (False, b"aabbccd")


async def test_an_iteration_reads_a_bounded_number_of_sockets_in_turns(nursery, monkeypatch):
    monkeypatch.setattr(socket_reads, "READS_MAX", 4)
    monkeypatch.setattr(socket_reads, "EXTRA_READS_MAX", 2)
    steps = Steps()
    reads = SocketReads(steps)

    def take(data):
        steps[-1].append(data)
        return True

    async def feed(stream):
        async with stream:
            await reads.feed(stream, 1, take)

    pairs = [tcp_pair() for _ in range(12)]
    async with trio.open_nursery() as feeding:
        for _, ours in pairs:
            feeding.start_soon(feed, ours)
        await trio.testing.wait_all_tasks_blocked()
        for number, (theirs, _) in enumerate(pairs):
            await theirs.send_all(bytes([number]) * 50)
            await theirs.aclose()
        nursery.start_soon(reads.run)
    assert max(map(len, steps)) == 4 + 2
    assert len({data for step in steps[:10] for data in step}) == 12
