"""The official gRPC clients and the console work behind the balancers of the docs.

All tests share two proxies and a console, in a cluster that enforces accounts and TLS.
"""

import json
import re
import ssl
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress

import httpx
import pytest
import trio

from tests.interop.balancers import CONFIGS, PAGE, Balancer, run_balancer
from tests.interop.clusters import ServerProcess, listens
from tests.interop.driver import ClientError
from tests.interop.grpc.clients import DRIVERS, LANGUAGES, runtime
from tests.interop.grpc.conftest import driver_of, secure_files, secured_site, start
from tests.interop.grpc.receiving import attempts, bodies, pushed, take, wait_for_acks
from tests.interop.grpc.site import SECRET, SHOP, proxy_process
from tests.ports import take_port
from tests.simulator.scenarios.proxy import requests
from tests.simulator.scenarios.proxy.channel import GrpcChannel, signed_by
from tests.speed import measure_slowness
from tests.waiting import wait_for

__all__ = ["driver_of", "secure_files", "secured_site", "start"]

UNTUNED = "nginx without tuning"
"""A connection for each call, each call to the next proxy, Telemetry cut after a minute, and Host
without its port."""


def remove_tuning(config: str) -> str:
    config = re.sub(
        r"(?m)^ *(hash|keepalive|client_body_timeout|grpc_read_timeout) .*\n", "", config
    )
    return config.replace("Host $http_host", "Host $host")


@pytest.fixture(scope="module")
def proxies(secured_site, tmp_path_factory) -> Iterator[dict[str, ServerProcess]]:
    """By the address of their probes."""
    directory = tmp_path_factory.mktemp("proxies")
    with ExitStack() as stack:
        servers = {}
        for name in ("first", "second"):
            http = f"127.0.0.1:{take_port()}"
            nameserver = secured_site.nameserver.address
            servers[http] = proxy_process(directory / name, nameserver, secured_site.sections, http)
            stack.callback(servers[http].start().stop, kill=True)
        yield servers


@pytest.fixture(scope="module")
def console(secured_site, secure_files, tmp_path_factory) -> Iterator[ServerProcess]:
    directory = tmp_path_factory.mktemp("console")
    address = f"127.0.0.1:{take_port()}"
    (documented,) = re.findall(r"(?s)```toml\n(.*?)```", PAGE)
    lines = [
        f"listen = {json.dumps(address)}",
        f"nameservers = {json.dumps([secured_site.nameserver.address])}",
        "timeout_s = 20.0",
        documented.replace("10.20.0.5", "127.0.0.1"),
        *secure_files.toml_lines(with_secret=False),
    ]
    (directory / "console.toml").write_text("\n".join(lines))
    command = [
        sys.executable,
        "-m",
        "broker_trio",
        "console",
        "--config",
        f"{directory}/console.toml",
    ]
    server = ServerProcess(command, address, directory, {}, listens).start()
    yield server
    server.stop(kill=True)


def list_replacements(proxies, console, secure_files) -> dict[str, str]:
    """Return what moves the page's files to these two servers, given by their probes' address."""
    replacements = {}
    for host, (http, proxy) in zip(("10.20.0.11", "10.20.0.12"), proxies.items(), strict=True):
        probe_port = http.rpartition(":")[2]
        replacements[f"{host}:8081 check port 8083"] = f"{proxy.address} check port {probe_port}"
        replacements[f"{host}:8081"] = proxy.address
    return replacements | {
        "10.20.0.21:9880": console.address,
        "mq.example.org": "localhost",
        "console.example.org": "localhost",
        "/etc/ssl/mq/balancer.pem": str(secure_files.directory / "server.pem"),
        "/etc/ssl/mq/ca.pem": str(secure_files.directory / "ca.pem"),
    }


@pytest.fixture(scope="module")
def balancers(proxies, console, secure_files, tmp_path_factory) -> Iterator[dict[str, Balancer]]:
    assert len(CONFIGS) == 4
    replacements = list_replacements(proxies, console, secure_files)
    configs = CONFIGS | {UNTUNED: remove_tuning(CONFIGS["nginx for HTTP/2"])}
    directory = tmp_path_factory.mktemp("balancers")
    with ExitStack() as stack:
        yield {
            name: stack.enter_context(
                run_balancer(config, directory / str(number), replacements, {"tls": 1, **SHOP})
            )
            for number, (name, config) in enumerate(configs.items())
        }


@pytest.mark.parametrize("language", LANGUAGES)
@pytest.mark.parametrize("name", CONFIGS)
def test_clients_send_consume_and_answer_checks(secured_site, balancers, start, name, language):
    site, balancer = secured_site, balancers[name]
    topics = normal, transactional = site.topic(), site.topic("TRANSACTION")
    push_group, simple_group = site.group(), site.group()
    producer = start(language, balancer, "producer", *topics)
    push = start(language, balancer, "push", transactional, group=push_group)
    simple = start(language, balancer, "simple", normal, group=simple_group)
    producer.send(transactional, "commit-by-check", transaction=1)
    producer.send(normal, "large", repeat=400_000)
    assert attempts(take(simple, 1)) == [("large" * 400_000, 1)]
    assert attempts(pushed(push, 1)) == [("commit-by-check", 1)]
    wait_for_acks(site, simple_group, normal)
    wait_for_acks(site, push_group, transactional)


@pytest.mark.parametrize("name", [*CONFIGS, UNTUNED])
def test_console_takes_a_browsers_forms(secured_site, secure_files, balancers, name):
    url, topic = balancers[name].console_url, secured_site.topic()
    trust = ssl.create_default_context(cafile=secure_files.directory / "ca.pem")
    options = {"verify": trust, "http2": True, "trust_env": False, "follow_redirects": True}
    with httpx.Client(base_url=url, headers={"origin": url}, timeout=60, **options) as browser:
        form = browser.post("/sign-in", data={**SHOP, "next": "/actions/send"})
        assert form.status_code == 200, form.text
        assert form.http_version == ("HTTP/1.1" if "TCP" in name else "HTTP/2")
        token = re.findall(r'name="token" value="([^"]*)"', form.text)[0]
        plan = browser.post("/actions/send", data={"token": token, "topic": topic, "body": "hi"})
        assert plan.status_code == 200, plan.text
        browser.post(plan.url, data={"token": token, "do": "confirm"})
    wait_for(lambda: secured_site.stored(topic) == ["hi"], "the console's message")


@pytest.mark.parametrize("name", ["no balancer", "nginx for HTTP/2", "HAProxy for HTTP/2"])
def test_message_too_large_for_node_ends_as_a_dead_letter(secured_site, balancers, start, name):
    """The body is within the broker's limit, but with its properties above gRPC's default."""
    site, entry = secured_site, balancers.get(name, secured_site)
    topic, group = site.topic(), site.group(retry_max_times=1)
    producer = start("python", entry, "producer", topic)
    producer.send(topic, "x", repeat=4 << 20)
    for body in "12345":
        producer.send(topic, body)
    consumer = start("node", entry, "push", topic, group=group)
    dead = wait_for(lambda: site.stored(f"%DLQ%{group}"), "a dead letter")
    wait_for_acks(site, group, topic)
    assert [len(body) for body in dead] == [4 << 20]
    assert sorted(attempts(consumer.seen())) == [(body, 1) for body in "12345"]


@pytest.fixture(scope="module")
def stock_server(secure_files, tmp_path_factory) -> Iterator[ServerProcess]:
    directory = tmp_path_factory.mktemp("stock")
    address = f"127.0.0.1:{take_port()}"
    command = [*runtime("python", directory), str(DRIVERS / "stock_server.py"), address]
    command.append(str(secure_files.directory / "server.pem"))
    server = ServerProcess(command, address, directory, {}, listens).start()
    yield server
    server.stop(kill=True)


@pytest.mark.parametrize("name", ["no balancer", *CONFIGS])
def test_failed_calls_delay_the_next_no_more_than_at_a_stock_grpc_server(
    secured_site, secure_files, proxies, console, balancers, stock_server, tmp_path, name
):
    def time_sends(endpoint):
        metadata = {"x-mq-client-id": "failing", **signed_by("shop", SECRET)}
        command = runtime("python", tmp_path, secure_files.directory / "ca.pem")
        command += [str(DRIVERS / "failing_calls.py"), endpoint, secured_site.topic()]
        command += [secured_site.group(), json.dumps(metadata)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=240, check=False)
        assert done.returncode == 0, done.stderr[-3_000:]
        return json.loads(done.stdout)

    ours = time_sends(balancers.get(name, secured_site).access["endpoint"])
    if name in CONFIGS:
        replacements = list_replacements(
            dict.fromkeys(proxies, stock_server), console, secure_files
        )
        with run_balancer(CONFIGS[name], tmp_path / "balancer", replacements, {}) as balancer:
            stock = time_sends(balancer.access["endpoint"])
    else:
        stock = time_sends(stock_server.address)
    spare_s = 0.7 * measure_slowness(time.monotonic)
    assert not {act for act in stock if ours[act] > stock[act] + spare_s}, (ours, stock)


async def test_response_that_ends_with_a_buffer_of_nginx_is_delivered_once(
    secured_site, secure_files, balancers
):
    """nginx reads 4 KiB at a time, and closes the connection when it has the trailers."""
    site = secured_site
    topic = await trio.to_thread.run_sync(site.topic)
    group = site.group()
    trust = ssl.create_default_context(cafile=secure_files.directory / "ca.pem")
    trust.set_alpn_protocols(["h2"])
    port = int(balancers[UNTUNED].access["endpoint"].rpartition(":")[2])
    stream = await trio.open_ssl_over_tcp_stream("127.0.0.1", port, ssl_context=trust)
    channel = GrpcChannel(stream, {"x-mq-client-id": "sizes", **signed_by("shop", SECRET)})
    sizes, received = list(range(3_400, 4_000, 10)), []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(channel.run)
        for size in sizes:
            await channel.call("SendMessage", requests.send(topic, f"m{size}", bytes(size)), 20)
            request = requests.receive(group, topic, poll_s=10, invisible_s=600)
            _, messages = requests.received(await channel.responses("ReceiveMessage", request, 20))
            received += [len(message.body) for message in messages]
        nursery.cancel_scope.cancel()
    assert received == sizes


def test_listener_that_outlasts_the_first_reservation_gets_its_message_once(
    secured_site, balancers, start
):
    """All balancers share the 70 s that the listener takes."""
    topic = secured_site.topic()
    groups = {name: secured_site.group() for name in balancers}
    consumers = {
        name: start("java", balancer, "push", topic, group=groups[name])
        for name, balancer in balancers.items()
    }
    secured_site.mq.send(topic, "slow")
    wait_for(
        lambda: not any(secured_site.unacknowledged(group, topic) for group in groups.values()),
        "the acks",
        seconds=180,
    )
    seen = {name: attempts(consumer.seen()) for name, consumer in consumers.items()}
    assert seen == {name: [("slow", 1)] for name in balancers}


def test_clients_go_on_when_either_proxy_is_killed(secured_site, proxies, balancers, start):
    """A kill may fail the calls in flight, so a send is repeated as an application would."""
    topic = secured_site.topic()
    producers = {name: start("java", balancers[name], "producer", topic) for name in CONFIGS}
    consumers = [
        start("java", balancers[name], "push", topic, group=secured_site.group())
        for name in CONFIGS
    ]

    def try_send(producer, body):
        with suppress(ClientError):
            return producer.send(topic, body)
        return None

    def have_arrived(expected):
        return all(expected <= set(bodies(consumer.seen())) for consumer in consumers)

    for number, proxy in enumerate(proxies.values()):
        proxy.stop(kill=True)
        try:
            sent = set()
            for name, producer in producers.items():
                body = f"{name.replace(' ', '-')}-{number}"
                wait_for(lambda one=producer, body=body: try_send(one, body), f"a send by {name}")
                sent.add(body)
            wait_for(lambda sent=sent: have_arrived(sent), "the deliveries", seconds=120)
        finally:
            proxy.start()
