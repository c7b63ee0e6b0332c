"""HTTP and HTTPS on one port, and what each shows to whom."""

import base64
import ssl
from contextlib import asynccontextmanager
from functools import partial

import pytest
import trio
from structlog.testing import capture_logs

from broker_trio.metrics.collector import Identity, MetricsCollector
from broker_trio.metrics.exposition import Exposition
from broker_trio.metrics.http import Observed, Readiness, basic_account, serve
from broker_trio.metrics.tls_samples import tls_samples
from broker_trio.runtime.config_file import FileReport
from tests.simulated import simulated

V1 = b"PROXY TCP4 127.0.0.1 10.9.9.9 50000 80\r\n"
V2_LOCAL = b"\r\n\r\n\x00\r\nQUIT\n\x20\x00\x00\x00"
V2 = V2_LOCAL[:12] + b"\x21\x11\x00\x0c" + bytes([127, 0, 0, 1, 10, 9, 9, 9, 0, 1, 0, 80])
OF_A_MASTER = {"check_master": lambda _: True, "is_balancer": lambda _: True}


@asynccontextmanager
async def pages(world, files, mode, **access):
    """Serve a server that is not ready; gives a function that returns status and whole
    response.
    """
    network = files.network(world.network.host("server"), "server", mode=mode)
    collector = MetricsCollector(Identity("c", "broker", "b"), [lambda: tls_samples(network, None)])
    readiness = partial(Readiness, False, ("recovering",))
    report = partial(FileReport, nameservers=("ns:9876",))
    observed = Observed(Exposition(collector), readiness, tls=network, report_file=report, **access)
    context = ssl.create_default_context(cadata=files.ca().decode())

    async def get(scheme, path, account="", before=()):
        stream = await world.network.host("user").connect("server:80")
        for piece in before:
            await stream.send_all(piece)
            await trio.sleep(0.05)
        if scheme == "https":
            stream = trio.SSLStream(
                stream, context, server_hostname="server", https_compatible=True
            )
        lines = [f"GET {path} HTTP/1.1", "Host: server:80", "Connection: close"]
        if account:
            lines.append(f"Authorization: Basic {base64.b64encode(account.encode()).decode()}")
        async with stream:
            await stream.send_all("\r\n".join([*lines, "", ""]).encode())
            response = b"".join([part async for part in stream]).decode()
        return int(response.split()[1]), response

    async with trio.open_nursery() as nursery:
        await nursery.start(partial(serve, observed, "server:80", network=network))
        yield get
        nursery.cancel_scope.cancel()


@simulated(1)
async def test_permissive_serves_both_schemes(world, files):
    """The page counts the handshake, and shows both expiries."""
    async with pages(world, files, "permissive") as get:
        assert (await get("https", "/metrics"))[0] == 200
        assert "recovering" in (await get("http", "/readyz"))[1]
        _, page = await get("http", "/metrics")
    assert 'result="ok"} 1' in page
    assert page.count("brokertrio_tls_certificate_expiry_timestamp_seconds{") == 2


@simulated(2)
async def test_disabled_closes_on_a_handshake(world, files):
    """Its page has no series of TLS."""
    async with pages(world, files, "disabled") as get:
        with pytest.raises(trio.BrokenResourceError):
            await get("https", "/livez")
        assert "\nbrokertrio_tls" not in (await get("http", "/metrics"))[1]


@simulated(3)
async def test_enforcing_serves_only_health_checks_over_plaintext(world, files):
    """Other pages name their address with https."""
    async with pages(world, files, "enforcing") as get:
        assert (await get("http", "/livez"))[0] == 200
        status, response = await get("http", "/readyz")
        assert (status, "recovering" in response) == (503, False)
        for path in ("/", "/metrics", "/configz"):
            status, response = await get("http", path)
            assert (status, response.split()[-1]) == (403, f"https://server:80{path}")


@simulated(4)
async def test_metrics_and_reasons_need_an_account(world, files):
    """A wrong one waits for a second, and a probe of /readyz is no failed login."""
    asked = []

    def admits(user, secret, peer, is_tls):
        asked.append((peer.partition(":")[0], is_tls))
        return (user, secret) == ("prometheus", "sé:cret")

    async with pages(world, files, "enforcing", admits=admits, hides_reasons=True) as get:
        assert "recovering" not in (await get("https", "/readyz"))[1]
        assert (await get("https", "/configz"))[0] == 401
        assert asked == []
        assert (await get("https", "/configz", "prometheus:wrong"))[0] == 401
        assert "ns:9876" in (await get("https", "/configz", "prometheus:sé:cret"))[1]
        assert "recovering" not in (await get("https", "/readyz", "prometheus:wrong"))[1]
        assert "recovering" in (await get("https", "/readyz", "prometheus:sé:cret"))[1]
        assert (await get("https", "/metrics", "prometheus:sé:cret"))[0] == 200
        assert "www-authenticate: Basic" in (await get("https", "/metrics"))[1]
        began = trio.current_time()
        status, response = await get("https", "/metrics", "prometheus:wrong")
        assert (status, response.splitlines()[-1]) == (401, "not allowed")
        assert trio.current_time() - began >= 1
    assert set(asked) == {(world.network.host("user").ip, True)}


@simulated(5)
async def test_half_a_handshake_is_closed_after_10_s(world, files):
    """It does not get the minutes that an idle scraper has."""
    async with pages(world, files, "enforcing"):
        stream = await world.network.host("user").connect("server:80")
        await stream.send_all(b"\x16\x03")
        with trio.fail_after(11):
            assert await stream.receive_some() == b""


@pytest.mark.parametrize("header", ["", "Basic", "Basic a", "Basic é", "Basic /w==", "Bearer YTpi"])
def test_malformed_header_is_anonymous(header):
    """It is treated as a request without one."""
    assert basic_account(header) == ("", "")


@simulated(1)
async def test_health_check_may_begin_with_a_proxy_header(world, files):
    async with pages(world, files, "enforcing", **OF_A_MASTER) as get:
        for header in (V1, b"PROXY UNKNOWN\r\n", V2, V2_LOCAL):
            for scheme in ("http", "https"):
                assert (await get(scheme, "/master", before=[header]))[0] == 200
                bytewise = [bytes([byte]) for byte in header]
                assert (await get(scheme, "/readyz", before=bytewise))[0] == 503


@simulated(1)
async def test_proxy_header_that_names_loopback_gains_no_plaintext(world, files):
    async with pages(world, files, "enforcing", **OF_A_MASTER) as get:
        assert (await get("http", "/metrics", before=[V1]))[0] == 403


@pytest.mark.parametrize(
    ("access", "header", "cause"),
    [(OF_A_MASTER, b"PROXY TCP4 nonsense\r\n", "is malformed"), ({}, V2, "switch it off")],
)
@simulated(1)
async def test_refused_proxy_header_is_logged(world, files, access, header, cause):
    async with pages(world, files, "disabled", **access):
        with capture_logs() as logs:
            stream = await world.network.host("user").connect("server:80")
            await stream.send_all(header)
            await trio.sleep(1)
    (line,) = logs
    assert line["event"] == "http.proxy_header_refused"
    assert cause in line["cause"]
