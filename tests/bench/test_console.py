"""Bounds the CPU time of the console's pages at 1,000 topics and groups, and its memory.

Each topic has four queues with a message each, and each group has offsets in one topic. One topic
holds bodies of 4 MiB and a compression bomb. The CPU time is that of console, broker and nameserver
together.
"""

import json
import os
import socket
import statistics
import subprocess
import sys
import zlib
from concurrent.futures import ThreadPoolExecutor
from urllib.request import urlopen

import pytest
import trio

from broker_trio.model.codes import RequestCode
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.topic import TopicConfig
from broker_trio.remoting.client import RemotingClient
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.bodies.group import SubscriptionGroupList
from broker_trio.wire.bodies.topic_config import TopicConfigList
from broker_trio.wire.frames.command import Command, Serialize
from tests.bench.harness import machine
from tests.bench.harness.servers import OurCluster
from tests.speed import slowness
from tests.waiting import wait_for

pytestmark = pytest.mark.bench
SIZE = 1_000
LIST = 100  # entries of one request that fills a table
QUEUES = 4
ROUNDS = 3
CPU_MS_MAX = 300
PAGES = (
    "/", "/topics", "/topics?sort=messages&page=9", "/topics/t0", "/topics/t0/messages",
    "/message?id={small}", "/groups", "/groups/g0", "/dead-letters", "/timers", "/transactions",
    "/clients", "/accounts", "/drills", "/search?q=77",
)  # fmt: skip
HEAVY = (
    "/topics/large/messages", "/topics/large/messages?key=k", "/topics/large/messages?text=absent",
    "/message?id={large}", "/message?id={bomb}", "/message/body?id={large}",
)  # fmt: skip


async def ask(client, address, code, ext=None, body=b""):
    response = await client.call(address, Command(code, ext=ext or {}, body=body))
    assert response.code == 0, f"{code}: {response.code} {response.remark}"
    return response


async def send(client, broker, topic, body, queue=0, sys_flag=0):
    fields = {
        "a": "bench", "b": topic, "c": "TBW102", "d": "4", "e": str(queue), "f": str(sys_flag),
        "g": "0", "h": "0", "i": "KEYS\x01k\x02", "j": "0", "k": "false", "m": "false",
    }  # fmt: skip
    return (await ask(client, broker, RequestCode.SEND_MESSAGE_V2, fields, body)).ext["msgId"]


async def fill(broker):
    """Add topics and groups; returns the ids of three messages."""

    async def use(client, numbers):
        for number in numbers:
            for queue in range(QUEUES):
                await send(client, broker, f"t{number}", b'{"order": 17}', queue)
                position = {"topic": f"t{number}", "queueId": str(queue), "commitOffset": "0"}
                code = RequestCode.UPDATE_CONSUMER_OFFSET
                await ask(client, broker, code, {"consumerGroup": f"g{number}", **position})

    async with RemotingClient() as client:
        for at in range(0, SIZE, LIST):
            numbers = range(at, at + LIST)
            topics = TopicConfigList([TopicConfig(f"t{n}", QUEUES, QUEUES) for n in numbers])
            groups = SubscriptionGroupList([SubscriptionGroupConfig(f"g{n}") for n in numbers])
            for code, body in (
                (RequestCode.UPDATE_AND_CREATE_TOPIC_LIST, topics),
                (RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST, groups),
            ):
                await ask(client, broker, code, body=encode_body(body, Serialize.JSON))
        async with trio.open_nursery() as nursery:
            for task in range(64):
                nursery.start_soon(use, client, range(task, SIZE, 64))
        body = b"x" * ((4 << 20) - 1_000)
        large = [await send(client, broker, "large", body, n % 4) for n in range(8)]
        bomb = await send(client, broker, "large", zlib.compress(bytes(100 << 20)), sys_flag=1)
        return {"small": await send(client, broker, "t0", b"{}"), "large": large[0], "bomb": bomb}


def get(url):
    with urlopen(url, timeout=120) as response:
        page = response.read()
    is_cut = "/search" in url  # It has more matches than it lists, and says so.
    assert (b"is incomplete" in page) is is_cut, url
    return page


def wait_for_charts(url):
    """The broker records its first figures a minute after its start."""
    wait_for(lambda: b"<figcaption>" in get(f"{url}/topics/t0"), "a chart", 300, pause_s=1)


def measure_cpu_ms(url, pids):
    rounds = []
    for _ in range(ROUNDS):
        before = sum(map(machine.cpu_s, pids))
        get(url)
        rounds.append(1e3 * (sum(map(machine.cpu_s, pids)) - before))
    return statistics.median(rounds)


def start_console(cluster, port):
    """The console exits when its input is closed."""
    command = [sys.executable, "-m", "broker_trio", "console", "-n", cluster.nameserver.address]
    return subprocess.Popen(
        [*command, "--child", str(port.fileno())],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        pass_fds=[port.fileno()],
        env=os.environ | {"BROKER_TRIO__TIMEOUT_S": "60"},
    )


def test_pages_are_fast_and_the_console_is_small(tmp_path):
    with (
        OurCluster(tmp_path) as cluster,
        socket.create_server(("127.0.0.1", 0)) as port,
        start_console(cluster.start(), port) as console,
    ):
        url = f"http://{json.loads(console.stdout.readline())['address']}"
        pids = [console.pid, *(server.pid for server in cluster.servers)]
        ids = trio.run(fill, cluster.master.address)
        wait_for_charts(url)
        cpu_ms = {path: measure_cpu_ms(url + path.format(**ids), pids) for path in (*PAGES, *HEAVY)}
        with ThreadPoolExecutor(8) as browsers:
            list(browsers.map(get, [url + path.format(**ids) for path in (*HEAVY, *PAGES)]))
        limit_ms = CPU_MS_MAX * slowness()
        assert {path: cpu_ms[path] for path in PAGES if cpu_ms[path] > limit_ms} == {}
        assert round(machine.memory_mb(console.pid, "VmHWM")) <= 80
