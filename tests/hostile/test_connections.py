"""Tests connections that speak another protocol, send too much or too slowly, or stay silent."""

import itertools

import msgspec
import pytest
import trio

from broker_trio.model.codes import RequestCode
from broker_trio.remoting.limits import RemotingLimits
from broker_trio.wire.frames.command import Command, Serialize
from broker_trio.wire.frames.serialize import encode
from tests.hostile import asks
from tests.hostile.other_protocols import OTHER_PROTOCOLS
from tests.hostile.servers import SERVERS, attacked
from tests.simulated import simulated

pytestmark = pytest.mark.medium


REQUEST = {"broker": asks.ask(26), "nameserver": asks.ask(106)}


@pytest.mark.parametrize("server", SERVERS)
@simulated(1)
async def test_other_protocols_and_broken_frames_are_closed_at_once(world, server):
    """No response, no delay, nothing kept; a whole frame before them is answered."""
    async with attacked(world) as target:
        began = trio.current_time()
        for what, data in OTHER_PROTOCOLS.items():
            peer = await target.peer(server)
            await peer.send(REQUEST[server], data)
            assert (await peer.next_response()).opaque == 1
            assert await peer.closed(), what
        assert trio.current_time() - began < 1.0
        stats = target.server(server).stats
        assert sum(stats.protocol_errors.values()) == len(OTHER_PROTOCOLS)
        assert stats.buffered_bytes == 0


@pytest.mark.parametrize("server", SERVERS)
@simulated(1)
async def test_silent_cut_and_dripping_connections_are_closed_in_time(world, server):
    """10 s for a first frame, 30 s for any other, 120 s for silence, also where every second
    brings another byte, and where the peer's machine has gone without a word."""

    async def drip(peer, data):
        try:
            for byte in data:
                await peer.stream.send_all(bytes([byte]))
                await trio.sleep(0.9)
        except trio.BrokenResourceError:
            pass

    async with attacked(world) as target:
        ends = {}

        async def connection(what, begin, *, dripped=b""):
            peer = await target.peer(server)
            began = trio.current_time()
            await peer.send(begin)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(drip, peer, dripped)
                while await peer.next_response() is not None:
                    pass
                nursery.cancel_scope.cancel()
            ends[what] = trio.current_time() - began

        request = encode(REQUEST[server])
        async with trio.open_nursery() as nursery:
            nursery.start_soon(connection, "silent", b"")
            nursery.start_soon(connection, "cut", request[:-1])
            nursery.start_soon(connection, "cut later", request + request[:9])
            nursery.start_soon(connection, "idle", request)
            for what, begin in (("dripping", b""), ("dripping later", request)):
                nursery.start_soon(
                    lambda what, begin: connection(what, begin, dripped=request[:-1]),
                    what, begin,
                )  # fmt: skip
            gone = world.network.host("gone")
            await gone.connect("b0:10911" if server == "broker" else "ns0:9876")
            world.network.kill("gone", power=True)
        bounds = {
            "cut": 10, "dripping": 10, "cut later": 30, "dripping later": 30,
            "silent": 120, "idle": 120,
        }  # fmt: skip
        for what, bound in bounds.items():
            assert bound <= ends[what] <= bound + 2.5, what
        await trio.sleep(2)
        assert not [
            one
            for one in target.server(server).connections.values()
            if one.peer_address.startswith(gone.ip)
        ]


@pytest.mark.parametrize("server", SERVERS)
@simulated(1)
async def test_connections_past_the_limits_are_closed_and_others_served(world, server):
    """Hundreds of connections of one address get its share of slots; another address, and the
    good client with its open connections, are served; slots come back."""
    limits = RemotingLimits(connections_max=64, connections_per_address_max=40)
    async with attacked(world, remoting=limits, nameserver={"remoting": limits}) as target:
        open_ones = [await target.peer(server, "evil") for _ in range(300)]
        other = await target.peer(server, "other")
        assert (await other.ask(REQUEST[server])).opaque == 1
        stats = target.server(server).stats
        assert stats.refused == {"connections_per_address": 260}
        assert sum([not await alive(peer, server) for peer in open_ones]) == 260
        for host in ("evil2", "evil3"):
            open_ones += [await target.peer(server, host) for _ in range(50)]
        assert (await other.ask(REQUEST[server])).opaque == 1
        assert stats.connections <= limits.connections_max
        assert stats.refused["connections"] > 0
        for peer in open_ones:
            await peer.stream.aclose()
        await trio.sleep(1)
        assert await alive(await target.peer(server, "evil"), server)


async def alive(peer, server):
    """Whether the server serves this connection."""
    try:
        await peer.send(REQUEST[server])
    except trio.BrokenResourceError:
        return False
    response = await peer.next_response()
    return response is not None and "one too many" not in (response.remark or "")


@pytest.mark.slow
@simulated(1)
async def test_five_thousand_connections(world):
    """With the limits that the playbooks set: all are kept, although they have one address."""

    async def add(target, peers):
        peers.append(await target.peer())

    world.network.chunked = 0.0
    limits = RemotingLimits(connections_max=16_384, connections_per_address_max=8_192)
    async with attacked(world, remoting=limits) as target:
        peers = []
        for _ in range(50):
            async with trio.open_nursery() as nursery:
                for _ in range(100):
                    nursery.start_soon(add, target, peers)
        await target.good.works()
        assert target.server("broker").stats.refused == {}


@simulated(1)
async def test_half_frames_of_many_connections_are_bounded_and_the_largest_go_first(world):
    """200 connections that each hold most of a frame back: the sum stays under its limit, and a
    good client whose large frame comes in pieces is not the one that pays."""
    limits = RemotingLimits(buffered_bytes_max=2 << 20)
    async with attacked(world, remoting=limits) as target:
        stats, highest = target.server("broker").stats, 0
        half = encode(asks.send(body=bytes(60 << 10)))[:-1]
        peers = []
        for number in range(200):
            peer = await target.peer(host=f"evil{number % 4}")
            await peer.send(half)
            peers.append(peer)
            highest = max(highest, stats.buffered_bytes)
            if number % 40 == 39:
                await target.good.client.send("good", bytes(50 << 10))
        assert highest <= limits.buffered_bytes_max + (64 << 10)
        assert stats.buffered_bytes <= limits.buffered_bytes_max
        assert stats.protocol_errors["too_large"] >= 150


@simulated(1)
async def test_two_hundred_claims_of_two_gigabytes_cost_nothing(world):
    """A claimed length is judged before a byte is kept for it."""
    async with attacked(world) as target:
        for number in range(200):
            peer = await target.peer(host=f"evil{number % 4}")
            await peer.send(b"\x7f\xff\xff\xff")
            assert await peer.closed()
        assert target.server("broker").stats.buffered_bytes == 0


ODD_COMMANDS = {
    "an unknown code": Command(9_999, 5),
    "a negative code": Command(-1, 5),
    "the largest code": Command(2**31 - 1, 5),
    "a negative version": Command(28, 5, version=-(2**31)),
    "the largest version": Command(28, 5, version=2**31 - 1),
    "an unknown language": Command(28, 5, language=99),
    "a remark": Command(28, 5, remark="x" * 10_000),
    "a flag of many bits": Command(28, 5, flag=0x7FFFFFFC),
    "a body where none belongs": Command(28, 5, body=bytes(10_000)),
}


@pytest.mark.parametrize("serialize", list(Serialize))
@simulated(1)
async def test_unusual_but_complete_commands_are_answered(world, serialize):
    """Whatever code, version, language and flag say: answered 0 or 3 under its own opaque."""
    async with attacked(world) as target:
        for server, opaque in itertools.product(SERVERS, (0, -1, 2**31 - 1, -(2**31))):
            peer = await target.peer(server)
            for what, command in ODD_COMMANDS.items():
                if serialize is Serialize.ROCKETMQ and not -(2**15) <= command.code < 2**15:
                    continue
                asked = msgspec.structs.replace(command, opaque=opaque, serialize=serialize)
                if serialize is Serialize.ROCKETMQ:
                    asked.version = max(min(asked.version, 2**15 - 1), -(2**15))
                response = await peer.ask(asked)
                assert (response.opaque, response.code in {0, 3}) == (opaque, True), what
            await peer.stream.aclose()


@simulated(1)
async def test_unsolicited_responses_and_oneways_get_no_response(world):
    """A response that nobody asked for, and one-way requests of every kind, get no response; the
    next request does."""
    async with attacked(world) as target:
        for server in SERVERS:
            peer = await target.peer(server)
            routes = target.dispatcher(server).routes
            await peer.send(
                *(Command(code, 7, flag=1) for code in range(40)),
                *(Command(code, 7, flag=2) for code in routes if code not in {25, 318}),
                Command(9_999, 7, flag=2),
                Command(9_999, 7, flag=3),
                Command(RequestCode.HEART_BEAT, 7, flag=2, body=b"\xff"),
                REQUEST[server],
            )
            assert (await peer.next_response()).opaque == 1
