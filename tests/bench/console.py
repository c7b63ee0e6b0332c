"""Times the console's pages at two sizes of a cluster, and reads its peak memory.

    uv run python -m tests.bench.console [SIZE …]

A size is the number of topics and of groups. Each topic has four queues with a message each, and
each group has offsets in one topic. One topic holds bodies of 4 MiB and a compression bomb. The
CPU time is that of console, broker and nameserver together.
"""

import argparse
import json
import os
import re
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import zlib
from concurrent.futures import ThreadPoolExecutor
from math import inf
from pathlib import Path
from urllib.request import urlopen

import trio

from broker_trio.model.codes import RequestCode
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.topic import TopicConfig
from broker_trio.remoting.client import RemotingClient
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.bodies.group import SubscriptionGroupList
from broker_trio.wire.bodies.topic_config import TopicConfigList
from broker_trio.wire.frames.command import Command, Serialize
from tests.bench.tables import LIST, Cluster
from tests.waiting import wait_for

QUEUES = 4
ROUNDS = 3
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


async def fill(broker, first, last):
    """Add topics and groups; returns the ids of three messages."""

    async def use(client, numbers):
        for number in numbers:
            for queue in range(QUEUES):
                await send(client, broker, f"t{number}", b'{"order": 17}', queue)
                position = {"topic": f"t{number}", "queueId": str(queue), "commitOffset": "0"}
                code = RequestCode.UPDATE_CONSUMER_OFFSET
                await ask(client, broker, code, {"consumerGroup": f"g{number}", **position})

    async with RemotingClient() as client:
        for at in range(first, last, LIST):
            numbers = range(at, min(at + LIST, last))
            topics = TopicConfigList([TopicConfig(f"t{n}", QUEUES, QUEUES) for n in numbers])
            groups = SubscriptionGroupList([SubscriptionGroupConfig(f"g{n}") for n in numbers])
            for code, body in (
                (RequestCode.UPDATE_AND_CREATE_TOPIC_LIST, topics),
                (RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST, groups),
            ):
                await ask(client, broker, code, body=encode_body(body, Serialize.JSON))
        async with trio.open_nursery() as nursery:
            for lane in range(64):
                nursery.start_soon(use, client, range(first + lane, last, 64))
        body = b"x" * ((4 << 20) - 1_000)  # two of them fit into the response to a query by key
        large = [await send(client, broker, "large", body, n % 4) for n in range(8)]
        bomb = await send(client, broker, "large", zlib.compress(bytes(100 << 20)), sys_flag=1)
        return {"small": await send(client, broker, "t0", b"{}"), "large": large[0], "bomb": bomb}


def cpu_ms(pids):
    """From the scheduler, whose figures are finer than those of /proc/PID/stat."""
    return sum(int(Path(f"/proc/{pid}/schedstat").read_text().split()[0]) for pid in pids) / 1e6


def get(url):
    with urlopen(url, timeout=120) as response:
        page = response.read()
    assert b"is incomplete" not in page, url
    return page


def wait_for_charts(url):
    """The broker records its first figures a minute after its start."""
    wait_for(lambda: b"<figcaption>" in get(f"{url}/topics/t0"), "a chart", inf, pause_s=1)


def timed(url, pids):
    """The medians of wall and CPU time, in ms."""
    rounds = []
    for _ in range(ROUNDS):
        began, used = time.monotonic(), cpu_ms(pids)
        get(url)
        rounds.append((1e3 * (time.monotonic() - began), cpu_ms(pids) - used))
    return [round(statistics.median(each)) for each in zip(*rounds, strict=True)]


def peak_mb(pid):
    return round(
        int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) * 1.024e-3
    )


def measure(cluster, console, sizes):
    url = f"http://{json.loads(console.stdout.readline())['address']}"
    pids = [console.pid, *(process.pid for process in cluster.processes.values())]
    figures = {}
    for first, size in zip([0, *sizes], sizes, strict=False):
        ids = trio.run(fill, cluster.broker, first, size)
        time.sleep(2 + size / 1_000)  # the broker writes its new queues, and registers
        wait_for_charts(url)
        pages = {path: timed(url + path.format(**ids), pids) for path in (*PAGES, *HEAVY)}
        with ThreadPoolExecutor(8) as browsers:
            list(browsers.map(get, [url + path.format(**ids) for path in (*HEAVY, *PAGES)]))
        figures[size] = {"pages": pages, "peak_mb": peak_mb(console.pid)}
        print(f"\n{size} topics and groups{'ms':>24}{'CPU ms':>8}")  # noqa: T201
        for path, (wall, cpu) in pages.items():
            print(f"{path:40}{wall:8}{cpu:8}")  # noqa: T201
        print(f"peak memory, with 8 browsers at once: {figures[size]['peak_mb']} MB")  # noqa: T201
    return figures


def main(arguments=None):
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("sizes", nargs="*", type=int, default=[1_000, 10_000])
    sizes = sorted(parser.parse_args(arguments).sizes)
    with tempfile.TemporaryDirectory() as directory, socket.create_server(("127.0.0.1", 0)) as port:
        cluster = Cluster(Path(directory), pair=False, counts_steps=False)
        command = [sys.executable, "-m", "broker_trio", "console", "-n", cluster.nameserver]
        try:
            with subprocess.Popen(
                [*command, "--child", str(port.fileno())],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                pass_fds=[port.fileno()],
                env=os.environ | {"BROKER_TRIO__TIMEOUT_S": "60"},
            ) as console:
                return measure(cluster, console, sizes)
        finally:
            cluster.stop(kill=True)


if __name__ == "__main__":
    main()
