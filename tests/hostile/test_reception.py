"""On real sockets unfinished TLS handshakes wait without tasks, and their memory comes back."""

import random
import socket
import sys
import time
from contextlib import ExitStack, asynccontextmanager, contextmanager

import pytest
import trio

from broker_trio.model.access.secret import Secret
from broker_trio.remoting import server as servers
from broker_trio.remoting.client import PROBE, TLS_ONLY
from broker_trio.remoting.dispatch import Dispatcher
from broker_trio.remoting.limits import RemotingLimits
from broker_trio.remoting.tls.network import RELOAD_S
from broker_trio.runtime.host import raise_open_files
from broker_trio.runtime.network import RealNetwork, split_address
from broker_trio.runtime.tls.stream import HandshakeTurns, TlsStream
from broker_trio.wire.access.signing import Signer
from broker_trio.wire.frames.command import Command
from broker_trio.wire.frames.serialize import encode
from tests.bench import peers
from tests.bench.secured import SECRET, USER, Access
from tests.fuzz.mutate import mutate
from tests.hostile.programs import Peer
from tests.hostile.test_cycles import no_cycles
from tests.sim.clients import until
from tests.tls_files import RealFiles

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="it takes epoll and /proc")
STRANGERS = 12


def hello_of(client):
    session = client.connect("127.0.0.1")
    session.handshake(b"")
    return session.output()


class Port:
    """A server with TLS on the loopback, and the connections of a test."""

    def __init__(self, folder, mode, limits):
        files = RealFiles(folder)
        self.network = files.network(RealNetwork(), "127.0.0.1", mode=mode)
        self.server = servers.RemotingServer(self.network, Dispatcher(()), limits)
        self.client, self.address, self.streams = files.client(), "", []

    async def knock(self, data=b""):
        self.streams.append(stream := await RealNetwork().connect(self.address))
        await stream.send_all(data)
        return stream

    async def strangers(self):
        """Equally many send nothing, a part of a hello and all of it."""
        hello, accepted = hello_of(self.client), self.server.stats.accepted
        for data in (b"", hello[:50], hello) * (STRANGERS // 3):
            stream = await self.knock(data)
        assert await stream.receive_some()
        assert self.server.stats.accepted == accepted + STRANGERS

    async def works(self):
        stream = TlsStream(await self.knock(), self.client.connect("127.0.0.1"))
        await stream.handshake(b"", HandshakeTurns())
        assert await Peer(stream).ask(Command(PROBE))

    async def leave(self):
        while self.streams:
            await self.streams.pop().aclose()
        await until(lambda: not self.server.connections)


@asynccontextmanager
async def serving(folder, mode="enforcing", **limits):
    """After the block the server is stopped, and must have closed every connection."""
    port = Port(folder, mode, RemotingLimits(**limits))
    with trio.fail_after(10):
        async with trio.open_nursery() as port.nursery:
            port.address = await port.nursery.start(port.server.serve, "127.0.0.1:0")
            yield port
            port.server.stop()
        assert port.server.connections == {}
        for stream in port.streams:
            async with stream:
                while await stream.receive_some():
                    pass


async def test_unauthenticated_connections_have_no_tasks_and_close_on_stop(tmp_path):
    async with serving(tmp_path) as port:
        await port.works()
        tasks = trio.lowlevel.current_statistics().tasks_living
        await port.strangers()
        await until(lambda: trio.lowlevel.current_statistics().tasks_living <= tasks)
        assert len(port.server.connections) == STRANGERS + 1
        await port.works()
    assert port.network.handshakes == {"ok": 2, "failed": 8, "plaintext_refused": 0}


async def test_a_cancelled_server_closes_them(tmp_path):
    async with serving(tmp_path) as port:
        await port.strangers()
        port.nursery.cancel_scope.cancel()


async def test_the_deadline_of_a_first_frame_reaches_them(tmp_path, monkeypatch):
    monkeypatch.setattr(servers, "SWEEP_S", 0.05)
    async with serving(tmp_path, first_frame_s=1) as port:
        await port.strangers()
        await until(lambda: not port.server.connections)
        assert port.server.stats.protocol_errors == {"first_frame": STRANGERS}
        assert port.network.handshakes["failed"] == 8


async def test_they_count_towards_the_limit_of_their_address(tmp_path):
    async with serving(tmp_path, "permissive", connections_per_address_max=STRANGERS) as port:
        await port.strangers()
        assert "one too many" in (await Peer(await port.knock()).ask(Command(PROBE))).remark
        await port.leave()
        await port.works()


@pytest.mark.parametrize(("mode", "is_refused"), [("permissive", False), ("enforcing", True)])
async def test_plaintext_follows_the_mode(tmp_path, mode, is_refused):
    async with serving(tmp_path, mode) as port:
        answer = await Peer(await port.knock()).ask(Command(PROBE))
        assert is_refused == (answer.remark == TLS_ONLY)


@pytest.mark.slow
async def test_they_leave_no_cycle(tmp_path):
    """Those that have not read their answer reset the connection."""
    async with serving(tmp_path) as port:
        with no_cycles():
            await port.strangers()
            await port.works()
            await port.leave()


@contextmanager
def memory_comes_back(folder):
    """To within 5 MiB, in a secured broker's own process, which serves a good client afterwards.

    Yields the broker's address and a ClientHello.
    """
    ours = peers.start_ours(folder, "--secure")
    with ExitStack() as running:
        running.callback(ours.stop)
        access, before = Access(ours), ours.memory()
        yield split_address(ours.broker), hello_of(access.tls)
        deadline = time.monotonic() + 3 * RELOAD_S
        while (kept := ours.memory() - before) > 5 << 20 and time.monotonic() < deadline:
            time.sleep(0.5)
        assert kept <= 5 << 20
        trio.run(access.add_account, ours)


@pytest.mark.slow
def test_memory_comes_back_after_a_thousand_half_handshakes(tmp_path):
    raise_open_files()
    with memory_comes_back(tmp_path) as (address, hello), ExitStack() as strangers:
        for _ in range(1_000):
            one = strangers.enter_context(socket.create_connection(address))
            one.sendall(hello)
            assert one.recv(1)


@pytest.mark.slow
def test_memory_comes_back_after_cut_changed_and_replayed_bytes(tmp_path):
    rng, frame = random.Random(1), encode(Signer(USER, Secret(SECRET))(Command(310)))
    with memory_comes_back(tmp_path) as (address, hello):
        cut = [hello[:size] for size in range(1, len(hello))]
        changed = [
            mutate(rng, data, [hello, frame]) for data in (hello, frame) for _ in range(1_000)
        ]
        for data in (*cut, *changed, *[frame] * 200):
            with socket.create_connection(address) as stranger:
                stranger.sendall(data)
            time.sleep(0.002)  # so that they stay below the limit of one address
