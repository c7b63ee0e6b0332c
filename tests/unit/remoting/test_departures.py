"""Clients that leave are closed a few at a time, and their sends keep their order."""

import socket
import struct

import pytest
import trio
import trio.testing

from broker_trio.model.codes import LanguageCode, RequestCode
from broker_trio.remoting import connection as connection_module
from broker_trio.remoting.connection import QUEUED_BYTES_MIN
from broker_trio.remoting.dispatch import Dispatcher, Response, Route
from broker_trio.remoting.limits import RemotingLimits
from broker_trio.remoting.server import RemotingServer
from broker_trio.runtime.network import RealNetwork, split_address
from broker_trio.runtime.pauses.socket_reads import WAKES_MAX
from broker_trio.sim.time import until
from broker_trio.wire.access.rights import ANY_ACCOUNT
from broker_trio.wire.frames.command import ONEWAY, Command
from broker_trio.wire.frames.serialize import encode

LOOPBACK = "127.0.0.1:0"
CLIENTS = 10 * WAKES_MAX
RESET_AT_CLOSE = struct.pack("ii", 1, 0)


async def test_failed_sends_do_not_end_all_connections_in_one_iteration(nursery):
    server = RemotingServer(RealNetwork(), Dispatcher([]), RemotingLimits())
    address = split_address(await nursery.start(server.serve, LOOPBACK))
    clients = [socket.create_connection(address) for _ in range(CLIENTS)]
    while len(server.connections) < CLIENTS:
        await trio.testing.wait_all_tasks_blocked()
    await trio.testing.wait_all_tasks_blocked()
    for client in clients:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_AT_CLOSE)
        client.close()
    for connection in server.connections.values():
        connection.send_oneway(Command(40))
    server.dispatcher.outgoing.flush()

    ended_at_once = []
    while count := len(server.connections):
        await trio.lowlevel.checkpoint()
        ended_at_once.append(count - len(server.connections))
    # This task may run first in one iteration and last in the next.
    assert max(ended_at_once) <= 2 * WAKES_MAX


class CongestedServer(Dispatcher):
    """Takes no send until it is told to, and notes the codes of the requests that it handles."""

    def __init__(self):
        codes = (RequestCode.SEND_MESSAGE, RequestCode.POP_MESSAGE, RequestCode.END_TRANSACTION)
        super().__init__(
            Route(code, None, self.note, ANY_ACCOUNT, "reads", processor="test") for code in codes
        )
        self.send_codes = frozenset({RequestCode.SEND_MESSAGE})
        self.congestion = 2.0
        self.handled = []
        self.opaques = []

    def note(self, request, _header):
        self.handled.append(request.command.code)
        self.opaques.append(request.command.opaque)
        return Response()

    def measure_congestion(self):
        return self.congestion


async def test_sends_in_the_kernel_outlast_a_reset_but_a_pop_does_not(nursery):
    dispatcher = CongestedServer()
    server = RemotingServer(RealNetwork(), dispatcher, RemotingLimits(read_bytes=1_024))
    client = socket.create_connection(split_address(await nursery.start(server.serve, LOOPBACK)))
    send = encode(Command(RequestCode.SEND_MESSAGE, language=LanguageCode.GO))
    decision = encode(Command(RequestCode.END_TRANSACTION, flag=ONEWAY))
    sent = 300 * send + encode(Command(RequestCode.POP_MESSAGE)) + decision
    client.sendall(sent)
    client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_AT_CLOSE)
    await until(lambda: server.stats.queued_bytes > QUEUED_BYTES_MIN)
    client.close()
    assert server.stats.bytes_in < len(sent)
    dispatcher.congestion = 0.0
    await until(lambda: not server.connections)
    assert dispatcher.handled == [RequestCode.SEND_MESSAGE] * 300 + [RequestCode.END_TRANSACTION]


@pytest.mark.parametrize(("flag", "stored"), [(0, []), (ONEWAY, [1] * 300)])
async def test_close_behind_unread_bytes_is_noticed_before_the_next_connection_sends(
    nursery, monkeypatch, flag, stored
):
    monkeypatch.setattr(connection_module, "QUEUED_BYTES_MAX", 0)
    dispatcher = CongestedServer()
    server = RemotingServer(RealNetwork(), dispatcher, RemotingLimits(read_bytes=1_024))
    address = split_address(await nursery.start(server.serve, LOOPBACK))
    sent = 300 * encode(Command(RequestCode.SEND_MESSAGE, 1, flag))
    with socket.create_connection(address) as old:
        old.sendall(sent)
        await until(lambda: server.stats.queued_bytes > QUEUED_BYTES_MIN)
    assert server.stats.bytes_in < len(sent)
    with socket.create_connection(address) as new:
        new.sendall(encode(Command(RequestCode.SEND_MESSAGE, 2)))
        await until(lambda: server.stats.frames_in >= 2)
        dispatcher.congestion = 0.0
        await until(lambda: 2 in dispatcher.opaques and len(server.connections) == 1)
    assert dispatcher.opaques == [*stored, 2]


async def test_decision_of_go_is_handled_after_it_has_left(nursery):
    dispatcher = CongestedServer()
    server = RemotingServer(RealNetwork(), dispatcher, RemotingLimits())
    address = split_address(await nursery.start(server.serve, LOOPBACK))
    codes = [RequestCode.SEND_MESSAGE, RequestCode.END_TRANSACTION]
    with socket.create_connection(address) as client:
        client.sendall(b"".join(encode(Command(code, language=LanguageCode.GO)) for code in codes))
    await until(lambda: any(one.closed for one in server.connections.values()))
    dispatcher.congestion = 0.0
    await until(lambda: not server.connections)
    assert sorted(dispatcher.handled) == codes


async def test_client_that_closes_its_sending_half_gets_the_response_to_its_send(nursery):
    dispatcher = CongestedServer()
    dispatcher.congestion = 0.0
    server = RemotingServer(RealNetwork(), dispatcher, RemotingLimits())
    address = split_address(await nursery.start(server.serve, LOOPBACK))
    with socket.create_connection(address) as client:
        client.sendall(encode(Command(RequestCode.SEND_MESSAGE)))
        client.shutdown(socket.SHUT_WR)
        await until(lambda: server.stats.accepted and not server.connections)
        assert client.recv(1)
