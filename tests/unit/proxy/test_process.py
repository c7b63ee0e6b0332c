"""The proxy on real sockets: TLS, and the command with its workers, metrics and readiness."""

import json
import os
import re
import signal
import ssl
import subprocess
import sys
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio
from cryptography import x509
from structlog.testing import capture_logs

from broker_trio.ops.http import http_get
from broker_trio.proxy.app import ProxyApp
from broker_trio.proxy.config import ProxyConfig, ProxyHttp
from broker_trio.runtime.clock import RealClock
from broker_trio.runtime.network import RealNetwork
from broker_trio.runtime.tls.self_signed import make_pem
from tests.simulator.scenarios.proxy import requests
from tests.simulator.scenarios.proxy.channel import GrpcChannel
from tests.tls_files import RealFiles, hide_cryptography
from tests.unit.cli.commands import invoke
from tests.unit.proxy.rig import Caller

WAIT_S = 60.0


async def caller_at(nursery, address, context=None):
    stream = await RealNetwork().connect(address)
    if context is not None:
        context.set_alpn_protocols(["h2"])
        stream = trio.SSLStream(stream, context, server_hostname="127.0.0.1", https_compatible=True)
        await stream.do_handshake()
        assert stream.selected_alpn_protocol() == "h2"
    channel = GrpcChannel(stream, {"x-mq-client-id": "c"})
    nursery.start_soon(channel.run)
    return Caller(channel)


def test_own_certificate_is_signed_by_its_key():
    certificate = x509.load_pem_x509_certificate(make_pem())
    certificate.verify_directly_issued_by(certificate)
    assert certificate.public_key().curve.name == "secp256r1"


@pytest.mark.rocketmq(proxies=1)
async def test_open_cluster_serves_tls_and_plaintext_on_one_port(rocketmq, nursery):
    await rocketmq.create_topic("t")
    unchecked = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    unchecked.check_hostname, unchecked.verify_mode = False, ssl.CERT_NONE
    for context in (unchecked, None):
        caller = await caller_at(nursery, rocketmq.proxy, context)
        await caller.send("m", bytes(200_000), timeout_s=WAIT_S)
    assert len(rocketmq.messages("t")) == 2


async def test_proxy_without_cryptography_serves_plaintext_and_names_the_extra(
    nursery, monkeypatch
):
    hide_cryptography(monkeypatch)
    config = ProxyConfig(
        listen="127.0.0.1:0", nameservers=("127.0.0.1:1",), http=ProxyHttp(address="")
    )
    with capture_logs() as logs:
        app = ProxyApp(RealClock(), RealNetwork(), config)
    (warning,) = logs
    assert "the package cryptography, of the extra proxy" in warning["problem"]
    await nursery.start(app.run, trio.Event())
    async with await RealNetwork().connect(app.address) as stream:
        secured = trio.SSLStream(stream, ssl.create_default_context(), server_hostname="127.0.0.1")
        with pytest.raises(trio.BrokenResourceError):
            await secured.do_handshake()
    plain = await caller_at(nursery, app.address)
    assert (await plain.status("QueryRoute", requests.route("a b"), WAIT_S)).code == 40002


async def test_enforced_tls_shows_the_certificate_and_tells_plaintext_clients(nursery, tmp_path):
    tls, stopping = RealFiles(tmp_path).section("127.0.0.1"), trio.Event()
    nowhere = ("127.0.0.1:1",)
    config = ProxyConfig(
        listen="127.0.0.1:0", nameservers=nowhere, http=ProxyHttp(address=""), tls=tls
    )
    app = ProxyApp(RealClock(), RealNetwork(), config)
    await nursery.start(app.run, stopping)
    secured = await caller_at(nursery, app.address, ssl.create_default_context(cafile=tls.ca_file))
    assert (await secured.status("QueryRoute", requests.route("a b"), WAIT_S)).code == 40002
    plain = await caller_at(nursery, app.address)
    status = await plain.status("QueryRoute", requests.route("t"), WAIT_S)
    assert (status.code, "TLS only" in status.message) == (40100, True)
    assert app.problems() == ["no nameserver has responded yet"]


def test_check_refuses_a_reachable_port_without_accounts(tmp_path):
    path = tmp_path / "proxy.toml"
    path.write_text(invoke("proxy", "--config-example").stdout)
    assert invoke("proxy", "--config", str(path), "--check").stdout.endswith("ok\n")
    path.write_text('listen = "0.0.0.0:8081"\nworkers = 0\n[grpc]\nidle_s = 0')
    text = invoke("proxy", "--config", str(path), "--check", code=1).stderr
    assert all(word in text for word in ("allow_insecure_listen", "workers = 0", "grpc.idle_s"))


@asynccontextmanager
async def process_of(*arguments):
    """The process, and the JSON of its first line."""
    command = [sys.executable, "-m", "broker_trio", *map(str, arguments)]
    process = await trio.lowlevel.open_process(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    )
    try:
        async with process.stdin, process.stdout:
            line = b""
            while not line.endswith(b"\n"):
                line += (more := await process.stdout.receive_some())
                assert more, "it has ended"
            yield process, json.loads(line)
    finally:
        process.terminate()
        with trio.CancelScope(shield=True):
            await process.wait()


def children_of(process):
    tasks = Path(f"/proc/{process.pid}/task").glob("*/children")
    return {int(pid) for path in tasks for pid in path.read_text().split()}


async def until_metrics(http, **wanted):
    """Wait until the sums of these families, named without `brokertrio_`, are so."""
    with trio.fail_after(WAIT_S):
        while True:
            page = await http_get(http, "/metrics")
            lines = page.body.decode().splitlines() if page else []
            found = {
                name: sum(
                    float(x.split()[-1]) for x in lines if x.startswith(f"brokertrio_{name}{{")
                )
                for name in wanted
            }
            if found == wanted:
                return
            await trio.sleep(0.1)


async def read_worker_cpu_s(address):
    page = (await http_get(address, "/metrics")).body.decode()
    found = re.findall(r'worker_cpu_seconds_total{.*worker="(\d+)".*} (.+)', page)
    return {worker: float(seconds) for worker, seconds in found}


@pytest.mark.slow
async def test_workers_share_the_port_add_up_and_are_restarted(rocketmq, nursery, tmp_path):
    await rocketmq.create_topic("t")
    path = tmp_path / "proxy.toml"
    path.write_text(
        f'listen = "127.0.0.1:0"\nnameservers = ["{rocketmq.nameserver}"]\n'
        '[http]\naddress = "127.0.0.1:0"'
    )
    async with process_of("proxy", "--config", path, "--workers", 2, "--child") as (first, ready):
        await until_metrics(ready["http"], ready=1, proxy_workers=2)
        (second,) = children_of(first)
        await (await caller_at(nursery, ready["address"])).send("any", timeout_s=WAIT_S)
        first.send_signal(signal.SIGSTOP)  # so that only the second can accept
        try:
            await (await caller_at(nursery, ready["address"])).send("second", timeout_s=WAIT_S)
        finally:
            first.send_signal(signal.SIGCONT)
        await until_metrics(ready["http"], proxy_messages_total=2, proxy_calls_total=2)
        cpu_before_s = await read_worker_cpu_s(ready["http"])
        os.kill(second, signal.SIGKILL)
        restarted = {"proxy_worker_restarts_total": 1, "proxy_messages_total": 2}
        await until_metrics(ready["http"], ready=1, proxy_workers=2, **restarted)
        cpu_s = await read_worker_cpu_s(ready["http"])
        assert cpu_s.keys() == {"1", "2"}
        assert cpu_s["2"] > cpu_before_s["2"] > 0
        assert (await http_get(ready["http"], "/readyz")).status == 200
        (third,) = children_of(first)
        first.terminate()
        assert await first.wait() == 0
    assert not await trio.Path(f"/proc/{third}").exists()


@pytest.mark.slow
async def test_up_starts_a_proxy_although_its_port_is_taken(nursery, tmp_path):
    async with await RealNetwork().listen("127.0.0.1:0") as taken:
        ports = ["--nameserver-port", 0, "--broker-port", 0]
        ports += ["--proxy-port", taken.address.rpartition(":")[2]]
        async with process_of("up", "--dir", tmp_path, "--single", "--json", *ports) as (_, ready):
            (proxy,) = ready["proxies"]
            assert proxy["address"] != taken.address
            create = ["topic", "create", "t", "-n", ready["nameservers"][0]]
            await trio.run_process([sys.executable, "-m", "broker_trio", *create])
            caller = await caller_at(nursery, proxy["address"])
            await caller.send("by gRPC", timeout_s=WAIT_S)
