"""OpenSSL and the simulator's TLS admit and refuse the same peers, with the same words."""

from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio
from structlog.testing import capture_logs

from broker_trio.model.codes import RequestCode
from broker_trio.model.errors import ConfigError
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient, TlsRefused, Unreachable
from broker_trio.remoting.dispatch import Dispatcher, Response, Route
from broker_trio.remoting.limits import RemotingLimits
from broker_trio.remoting.server import RemotingServer
from broker_trio.remoting.tls.connect import with_tls
from broker_trio.remoting.tls.network import RELOAD_S, TlsNetwork
from broker_trio.wire.access.rights import ANY_ACCOUNT
from broker_trio.wire.frames.command import Command
from tests.simulated import simulated
from tests.tls_files import RealFiles, SimFiles

ADDRESS, CODE = "server:9876", RequestCode.GET_KV_CONFIG


@pytest.fixture(params=[RealFiles, SimFiles])
def files(request, tmp_path):
    return request.param(tmp_path)


def echo(request, _header):
    return Response(remark="tls" if request.session.is_tls else "plain", body=request.command.body)


@asynccontextmanager
async def serving(world, files, name="server", connections_max=100, **settings):
    node = world.node("server", trio.sleep_forever)
    network = files.network(world.network.host("server"), name, **settings)
    limits = RemotingLimits(connections_max=connections_max)
    server = RemotingServer(
        network, Dispatcher([Route(CODE, None, echo, ANY_ACCOUNT, "reads")]), limits
    )
    async with trio.open_nursery() as nursery:
        nursery.start_soon(network.watch, node.clock)
        await nursery.start(server.serve, ADDRESS)
        yield network
        nursery.cancel_scope.cancel()


async def outcome(connect, body=b"x") -> str:
    """Return "tls", "plain", or why the connection was refused."""
    async with RemotingClient(connect) as client:
        try:
            response = await client.call(ADDRESS, Command(CODE, body=body))
        except TlsRefused as error:
            return error.cause
    assert response.body == body
    return response.remark


def user(world, client, **names):
    return with_tls(through(world.network.host("user")), client, names)


def server_network(world, files, **settings):
    return through(files.network(world.network.host("peer"), "peer", **settings))


@pytest.mark.parametrize(
    ("mode", "expected"),
    [
        ("disabled", ["plain", "plain", "it speaks no TLS"]),
        ("permissive", ["plain", "tls", "tls"]),
        ("enforcing", ["it speaks TLS only", "tls", "tls"]),
    ],
)
@simulated(1)
async def test_servers_in_neighbouring_tls_modes_connect(world, files, mode, expected):
    """A roll from one mode to the next breaks nothing, and a skipped step is named."""
    async with serving(world, files, mode=mode):
        modes = ("disabled", "permissive", "enforcing")
        found = [
            await outcome(server_network(world, files, mode=each), bytes(70_000)) for each in modes
        ]
    assert expected == [each.partition(":")[0] for each in found]


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({}, "tls"),
        ({"issuer": "other"}, 'its certificate is signed by "other", not in ca_file'),
        ({"name": "10.9.9.9"}, "its certificate is for 10.9.9.9, not server"),
        ({"name": "elsewhere", "expired": True}, "its certificate is for elsewhere, not server"),
    ],
)
@simulated(2)
async def test_clients_and_servers_verify_ca_and_host_name(world, files, settings, expected):
    """Users and servers say what is wrong; a permissive server goes on in plaintext."""
    async with serving(world, files, mode="permissive", **settings):
        assert expected == await outcome(user(world, files.client()))
        assert expected == await outcome(server_network(world, files))
        lenient = await outcome(server_network(world, files, mode="permissive"))
        assert lenient == ("plain" if settings else "tls")


@simulated(3)
async def test_names_stand_in_for_addresses(world, files):
    """A certificate without the dialled host is accepted under the name that the settings give."""
    async with serving(world, files, name="a0.example"):
        assert await outcome(user(world, files.client(), server="a0.example")) == "tls"
        assert await outcome(server_network(world, files, names={"server": "a0.example"})) == "tls"


@simulated(4)
async def test_expired_certificate_stops_clients_but_not_servers(world, files):
    """An expired certificate is served, with an error in the log."""
    with capture_logs() as lines:
        async with serving(world, files, expired=True, client_certificates="require"):
            assert await outcome(server_network(world, files, expired=True)) == "tls"
            output = await outcome(user(world, files.client(certificate=files.certificate("u"))))
    assert output == (
        "its certificate expired 2001-02-03: "
        "renew it with ansible-playbook -i INVENTORY broker_trio.cluster.site"
    )
    assert [line["role"] for line in lines if line["event"] == "tls.expired"] == ["server"]


@pytest.mark.parametrize(("wanted", "admitted"), [("none", 3), ("optional", 2), ("require", 1)])
@simulated(5)
async def test_client_certificates_admit_a_connection(world, files, wanted, admitted):
    """Of a good certificate, none, and another CA's, each setting admits one less."""
    shown = (files.certificate("u"), b"", files.certificate("u", issuer="other"))
    async with serving(world, files, client_certificates=wanted):
        found = [await outcome(user(world, files.client(certificate=each))) for each in shown]
    assert found[:admitted] == ["tls"] * admitted
    assert all("wants a client certificate" in each for each in found[admitted:])


@simulated(6)
async def test_plaintext_from_admits_its_networks_only(world, files):
    """Others are told what to type, and counted."""
    inside, outside = world.network.host("inside"), world.network.host("outside")
    async with serving(world, files, plaintext_from=(inside.ip, "fd00::/8")) as network:
        assert await outcome(through(inside)) == "plain"
        assert await outcome(through(outside)) == "it speaks TLS only: rocketmqs://server:9876"
    assert network.handshakes == {"ok": 0, "failed": 0, "plaintext_refused": 1}


@simulated(7)
async def test_plaintext_from_counts_for_outgoing_connections(world, files):
    """An enforcing server reaches a peer without TLS there, also by its name."""
    async with serving(world, files, mode="disabled") as network:
        assert (
            await outcome(server_network(world, files, plaintext_from=(network.plain.ip,)))
            == "plain"
        )


@simulated(8)
async def test_a_full_server_names_its_limit_over_tls(world, files):
    async with serving(world, files, connections_max=0):
        remark = await outcome(user(world, files.client()), b"")
    assert "limit 0 (remoting.connections_max)" in remark


@simulated(8)
async def test_a_server_that_closes_at_once_is_tried_again(world, files, monkeypatch):
    """A full or dying broker must not look like a mistake in the client's settings."""
    monkeypatch.setattr("broker_trio.remoting.refusals.REFUSING_MAX", 0)
    async with serving(world, files, connections_max=0):
        async with RemotingClient(user(world, files.client())) as client:
            with pytest.raises(Unreachable, match="during the TLS handshake") as caught:
                await client.call(ADDRESS, Command(CODE))
        assert (caught.value.retriable, caught.value.sent) == (True, False)


@simulated(9)
async def test_new_files_are_served_within_15_s(world, files):
    """The three steps to a new CA end no connection, and `known` shows each of them."""
    old, new = user(world, files.client()), user(world, files.client("next"))
    async with serving(world, files) as network, RemotingClient(old) as client:
        await client.call(ADDRESS, Command(CODE))
        for path, content, admitted in (
            (network.settings.ca_file, files.ca() + files.ca("next"), old),
            (network.settings.certificate_file, files.certificate("server", issuer="next"), new),
            (network.settings.ca_file, files.ca("next"), new),
        ):
            before = network.known()
            replace(path, content)
            await trio.sleep(15)
            assert before != network.known()
            assert await outcome(admitted) == "tls"
            assert (await client.call(ADDRESS, Command(CODE))).remark == "tls"
        assert "not in ca_file" in await outcome(old)


def replace(path: str, content: bytes | None) -> None:
    if content is None:
        Path(path).unlink()
    else:
        Path(path).write_bytes(content)


@pytest.mark.parametrize("setting", ["certificate_file", "ca_file"])
@simulated(10)
async def test_bad_files_refuse_a_start_but_end_no_service(world, files, setting):
    """The last good files stay in use, and the failure shows until the files are fixed."""
    good = files.ca() if setting == "ca_file" else files.certificate("server")
    async with serving(world, files) as network:
        path = getattr(network.settings, setting)
        for content in (None, b"", good[:-40], files.certificate("server", issuer="other")):
            replace(path, content)
            with pytest.raises(ConfigError, match=setting):
                TlsNetwork(network.plain, network.settings, tls=files.load)
            await trio.sleep(RELOAD_S + 1)
            assert not network.is_current
            assert await outcome(user(world, files.client())) == "tls"
        replace(path, good)
        await trio.sleep(RELOAD_S + 1)
        assert network.is_current
