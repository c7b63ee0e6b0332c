"""Whatever clients leave behind is freed without the garbage collector.

A running server collects young objects only, so a cycle among older ones would stay.
"""

import gc
import socket
import ssl
from collections import Counter
from contextlib import contextmanager
from functools import partial

import pytest
import trio

from broker_trio.broker.pair.stream.limits import first_of
from broker_trio.broker.pair.stream.log_stream import LogStream
from broker_trio.metrics.collector import Identity, MetricsCollector
from broker_trio.metrics.exposition import Exposition
from broker_trio.metrics.http import Observed, Readiness, serve
from broker_trio.model.codes import RequestCode
from broker_trio.runtime.network import RealNetwork
from broker_trio.wire.frames.serialize import encode
from tests.hostile import asks
from tests.hostile.real_servers import running
from tests.hostile.servers import frame
from tests.hostile.tls_port import CLOSED_S, FRAME, attacked
from tests.sim.replication.replication_rig import pair
from tests.simulated import simulated
from tests.tls_files import RealFiles
from tests.waiting import until

# msgspec leaves these once for each type that it meets, as when a periodic task first runs.
FIRST_USE = ("_get_class_mro_and_typevar_mappings.<locals>.inner", "cell", "tuple")
SIMULATED_PIPES = ("SimStream", "Pipe", "Lot", "ParkedTask", "deque", "dict", "tuple")


@pytest.fixture(autouse=True)
def _hide_objects_of_earlier_tests():
    """A finalizer or a thread that ends may release their cycles while this test counts."""
    gc.collect()
    gc.freeze()


@contextmanager
def no_cycles(ignored=()):
    """Fails with the types of the objects that only a collection would have freed."""
    gc.collect()
    gc.disable()
    try:
        yield
        gc.set_debug(gc.DEBUG_SAVEALL)
        gc.collect()
        found = Counter(getattr(each, "__qualname__", type(each).__name__) for each in gc.garbage)
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        gc.enable()
    assert {name: count for name, count in found.items() if name not in FIRST_USE + ignored} == {}


def connections_of(real, peer):
    address = f"127.0.0.1:{peer.stream.socket.getsockname()[1]}"
    servers = (real.broker._server, real.nameserver.server)
    opened = [each for server in servers for each in server.connections.values()]
    return [each for each in opened if each.peer_address == address]


async def closes(real, peer):
    await peer.stream.aclose()


async def resets(real, peer):
    linger = (1).to_bytes(4, "little") + bytes(4)
    peer.stream.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
    peer.stream.socket.close()


async def breaks_the_protocol(real, peer):
    await peer.send(b"\xff" * 16)
    await peer.stream.aclose()


async def sends_a_bad_header(real, peer):
    await peer.send(frame(0, b"{nonsense"))
    await peer.stream.aclose()


async def resets_unread_responses(real, peer):
    """The connection's writer gets the error too."""
    for connection in connections_of(real, peer):
        connection.send_oneway(asks.ask(0, body=bytes(12 << 20)))
        await until(partial(getattr, connection, "send_began"))
    await resets(real, peer)


async def is_cut_off(real, peer):
    for connection in connections_of(real, peer):
        connection.scope.cancel()
    await peer.stream.aclose()


async def visit(real, name, leave):
    """Send, consume and ask; leave with a held pull, a waiting task and half a frame."""
    peer, asking = await real.dial(), await real.dial("nameserver")
    for topic in ("good", "unknown"):
        await asking.ask(asks.ask(RequestCode.GET_ROUTEINFO_BY_TOPIC, topic=topic))
    await leave(real, asking)
    for request in (asks.send(name), asks.heartbeat(name, topics=[name]), asks.lock(name, name)):
        assert (await peer.ask(request)).code == 0
    assert (await peer.ask(asks.send("no/name"))).code != 0
    assert (await peer.ask(asks.pull(name, name, offset=1, hold_ms=1))).code == 19
    await peer.send(asks.pull(name, name, offset=1, hold_ms=20_000), asks.send(name))
    assert [(await peer.next_response()).code for _ in range(2)] == [0, 0]
    await peer.send(
        asks.pull(name, name, offset=2, hold_ms=20_000),
        asks.ask(RequestCode.GET_CONSUMER_RUNNING_INFO, consumerGroup=name, clientId="c"),
    )
    while (await peer.next()).code != RequestCode.GET_CONSUMER_RUNNING_INFO:
        pass
    if leave not in (breaks_the_protocol, sends_a_bad_header):
        await peer.send(encode(asks.send(name))[:20])
    await leave(real, peer)
    await until(lambda: not real.broker._server.connections)
    await trio.sleep(0.05)


@pytest.mark.slow
@pytest.mark.parametrize(
    "leave",
    [closes, resets, resets_unread_responses, breaks_the_protocol, sends_a_bad_header, is_cut_off],
)
async def test_a_client_leaves_no_cycle(tmp_path, leave):
    async with running(tmp_path) as real:
        await real.close()
        await visit(real, "first", leave)  # imports and caches make cycles once
        with no_cycles():
            await visit(real, "second", leave)


@pytest.mark.slow
@simulated(1)
async def test_a_tls_peer_leaves_no_cycle(world, tmp_path):
    """It leaves, stalls or sends nonsense, in the handshake or after it."""

    async def visits(port):
        for data in (port.hello[:50], port.hello, b"\x16" * 50, port.hello + b"\x16" * 50, FRAME):
            await port.knock(data)
            await (await port.knock(data)).aclose()
        for data in (FRAME, b"\x17\x03\x03\x00\x20" + bytes(32)):
            plain, _, _ = await port.shaken()
            await plain.send_all(data)
        await trio.sleep(CLOSED_S)

    async with attacked(world, tmp_path, idle_s=10) as port:
        await visits(port)
        with no_cycles(ignored=SIMULATED_PIPES):
            await visits(port)


@pytest.mark.slow
@pytest.mark.parametrize("scheme", ["http", "https"])
async def test_a_scrape_leaves_no_cycle(tmp_path, scheme):
    """The server closes, or the client does: after the response, or in the middle of a request."""
    files = RealFiles(tmp_path)
    network = files.network(RealNetwork(), "127.0.0.1", mode="permissive")
    context = ssl.create_default_context(cadata=files.ca().decode())
    exposition = Exposition(MetricsCollector(Identity("c", "broker", "b"), []))
    observed = Observed(exposition, partial(Readiness, True), tls=network)

    def scrape(request, waits):
        with socket.create_connection(("127.0.0.1", int(address.rpartition(":")[2]))) as plain:
            is_tls = scheme == "https"
            with (
                context.wrap_socket(plain, server_hostname="127.0.0.1") if is_tls else plain as peer
            ):
                peer.sendall(request)
                while waits and peer.recv(1 << 16) and b"keep-alive" not in request:
                    pass

    async def scrapes():
        for path in (b"/metrics", b"/livez", b"/missing"):
            head = b"GET %b HTTP/1.1\r\nHost: h\r\nConnection: " % path
            for rest in (b"close\r\n\r\n", b"keep-alive\r\n\r\n"):
                for waits in (True, False):
                    await trio.to_thread.run_sync(scrape, head + rest, waits)
        await trio.to_thread.run_sync(scrape, head, False)
        await trio.sleep(0.3)

    async with trio.open_nursery() as nursery:
        address = await nursery.start(serve, observed, "127.0.0.1:0")
        await scrapes()
        with no_cycles():
            await scrapes()
        nursery.cancel_scope.cancel()


async def test_a_refused_connection_leaves_no_cycle():
    """A slave tries again and again while its master is down."""

    async def is_refused():
        try:
            await RealNetwork().connect(f"127.0.0.1:{closed.getsockname()[1]}")
        except ConnectionRefusedError:
            return True
        return False

    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        assert await is_refused()
        with no_cycles():
            assert await is_refused()


async def test_a_broken_replication_stream_leaves_no_cycle():
    async def breaks():
        await trio.lowlevel.checkpoint()
        raise trio.BrokenResourceError

    async def has_ended():
        try:
            await first_of(breaks, breaks, trio.sleep_forever)
        except trio.BrokenResourceError:
            return True
        return False

    assert await has_ended()
    with no_cycles():
        assert await has_ended()


@simulated(1)
async def test_a_master_frees_the_stream_to_a_slave_that_has_left(world):
    def count_streams():
        return sum(type(each) is LogStream for each in gc.get_objects())

    rig, _, _ = await pair(world, least=1)
    gc.collect()
    before = count_streams()
    gc.disable()
    try:
        rig.kill("b")
        await trio.sleep(10)
        assert count_streams() == before - 1
    finally:
        gc.enable()
