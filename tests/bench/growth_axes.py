"""The loads of `growth.py`. Each function gets a new cluster, and brings it to one size."""

import os
import random
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import trio

from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.remoting.client import RemotingClient
from tests.bench import tables
from tests.bench.growth_rig import IN_FLIGHT, PATIENCE_S, Client, ask_all, framed
from tests.hostile import asks
from tests.unit.broker.produce.bursts import frame
from tests.waiting import wait_for

QUEUES = 4
GROUPS_A_CLIENT = 10
LARGE_BYTES = 16 << 10
TOPIC = tables.topic_of(0)


def message(number, topic=TOPIC, size=128):
    return frame(number, topic=topic, queue=str(number % QUEUES), body=bytes(size))


def administer(meter, action, *arguments):
    """Run a method of `tables.Run`."""

    async def run():
        async with RemotingClient() as client:
            await action(tables.Run(meter.cluster, client, None), *arguments)

    trio.run(run)


def steady_sends(meter, name):
    frames = [message(number) for number in range(10_000)]
    with meter.client() as client, meter.phase(name, "µs", len(frames)):
        client.ask(frames)


def topics(meter, count):
    """Each topic has messages in four queues. "To every queue" sends 40,000 messages in turn, so
    that at the largest size each is written to another file."""
    sends = range(min(40_000, 400 * count))
    frames = [message(n, tables.topic_of(n // QUEUES % count)) for n in sends]
    with meter.phase("a topic with its files", "ms", count), meter.client() as client:
        administer(meter, tables.Run.fill_topics, 0, count)
        client.ask(frames[: count * QUEUES])
        meter.until_flushed()
    with meter.phase("a send, to every queue", "µs", len(frames)), meter.client() as client:
        client.ask(frames)
        meter.until_flushed()
    steady_sends(meter, "a send, to one topic")
    meter.at_rest()
    with meter.phase("one more topic", "ms", tables.SAMPLES), meter.client() as client:
        client.ask([framed(asks.create_topic(f"more-{n}")) for n in range(tables.SAMPLES)], 1)
    with meter.phase("whole tables asked for"):
        administer(meter, tables.Run.ask_for_whole_tables)
    with meter.phase("a topic deleted, all registered"):
        administer(meter, tables.Run.delete_a_topic)
    meter.restart(kill=False)
    meter.restart(kill=True)


def groups(meter, count):
    """All groups read the same topic, each with an offset and a held pull in four queues, so that
    one message wakes a pull of every group. Ten groups share a connection."""
    names = [f"billing-{number}" for number in range(count)]
    shares = [names[at : at + GROUPS_A_CLIENT] for at in range(0, count, GROUPS_A_CLIENT)]
    clients = [Client(meter.broker.port) for _ in shares]
    beats = [framed(asks.heartbeat(*own, client=own[0], topics=[TOPIC])) for own in shares]
    pulls = count * QUEUES

    def produce():
        with meter.client() as producer:
            producer.ask([message(queue) for queue in range(QUEUES)], 1)

    def hold(offset, seconds):
        """The response to the last request shows that the pulls before it are held."""
        how = {"offset": offset, "commit": offset, "hold_ms": int(1e3 * seconds)}
        for client, own in zip(clients, shares, strict=True):
            asked = [
                framed(asks.pull(TOPIC, name, **how), queueId=str(queue))
                for name in own
                for queue in range(QUEUES)
            ]
            client.ask([b"".join(asked) + framed(asks.commit(own[0], TOPIC, offset))])

    produce()
    with meter.phase("a new group", "µs", count):
        ask_all(clients, beats)
    with meter.phase("holding a pull", "µs", pulls):
        hold(1, 25)
    with meter.phase("waking a pull", "µs", pulls):
        produce()
        for client in clients:
            client.read_responses(GROUPS_A_CLIENT * QUEUES, (0, ResponseCode.PULL_NOT_FOUND))
    with meter.phase("all pulls expire"):
        hold(2, 2)
        for client in clients:
            client.read_responses(GROUPS_A_CLIENT * QUEUES, (ResponseCode.PULL_NOT_FOUND,))
    with meter.phase("a group's heartbeat", "µs", count):
        ask_all(clients, beats)
    hold(2, 25)
    meter.at_rest()
    with meter.phase("whole tables asked for"):
        administer(meter, tables.Run.ask_for_whole_tables)
    with meter.phase("a group leaves", "µs", count):
        meter.close(clients)


def connections(meter, count):
    """Each client connects to broker and nameserver from the same address. All are members of one
    consumer group, and all ask, and leave, at the same moment."""
    administer(meter, tables.Run.make_topic, TOPIC)
    beats = [framed(asks.heartbeat("all", client=f"c{n}", topics=[TOPIC])) for n in range(count)]
    route = framed(asks.ask(RequestCode.GET_ROUTEINFO_BY_TOPIC, topic="TBW102"))
    with meter.phase("a client joins", "µs", count):
        asking = [Client(meter.cluster.plan.nameservers[0].port) for _ in beats]
        ask_all(asking, [route] * count)
        clients = [Client(meter.broker.port) for _ in beats]
        ask_all(clients, beats)
        time.sleep(tables.SETTLE_S)
    with meter.phase("a heartbeat and a route", "µs", count):
        ask_all(clients + asking, beats + [route] * count)
    with meter.phase("a send, from every client", "µs", count):
        ask_all(clients, [message(number) for number in range(count)])
    steady_sends(meter, "a send, from one client")
    meter.at_rest()
    with meter.phase("a client leaves", "µs", count):
        meter.close(clients + asking)


def log(meter, gigabytes):
    """Bodies have 16 KiB, and each message has a key. The kill comes right after the last send.
    Before the oldest messages are read, the store's files are dropped from the page cache."""
    count, key = int(gigabytes * 1e9 / LARGE_BYTES), b"K" * 32
    head, tail = frame(1, topic=TOPIC, body=bytes(LARGE_BYTES), key=key.decode()).split(key)
    with meter.phase("a send", "µs", count), meter.client() as client:
        while count > 0:
            keys = (b"%032X" % random.getrandbits(128) for _ in range(IN_FLIGHT))
            client.send(b"".join(part for own in keys for part in (head, own, tail)))
            stored = client.read_responses(IN_FLIGHT, (0, ResponseCode.SYSTEM_BUSY)).count(0)
            count -= stored
            if stored < IN_FLIGHT:  # the disk is behind
                time.sleep(0.05)
    meter.memory()
    meter.restart(kill=True)
    meter.restart(kill=False)
    with meter.client() as client:
        client.ask([framed(asks.heartbeat("late", topics=[TOPIC]))])
        for path in meter.broker.store.glob("co*/**/0*"):
            if path.is_file():
                with path.open("rb") as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        with meter.phase("a pull of the oldest", "ms", 20):
            began = time.monotonic()
            client.ask([framed(asks.pull(TOPIC, "late", offset=16 * n)) for n in range(20)], 1)
            meter.figures["a pull of the oldest, ms by the clock"] = 50 * (time.monotonic() - began)
    _expire(meter)


def _expire(meter):
    """Start the broker with a retention of no time, and with a segment in the page cache."""
    meter.cluster.end(meter.broker.instance)
    segments = sorted((meter.broker.store / "commitlog").iterdir())
    if len(segments) < 3:
        return
    with segments[0].open("rb") as file:
        while file.read(1 << 20):
            pass
    with meter.broker.config.open("a") as file:
        file.write("[store]\nretention_hours = 0\nretention_interval_ms = 2000\n")
        file.write(f"delete_when_hours = {list(range(24))}\n")
    meter.cluster.start(meter.broker)
    with meter.phase("segments expire"):
        wait_for(lambda: not segments[1].exists(), "expired segments", PATIENCE_S)


def brokers(meter, count):
    """Each broker gets 100,000 messages of 128 bytes, all at the same time and on the same disk.
    The loader shares the cores, so the rate can rise only while some are idle."""
    frames = [message(number) for number in range(100_000)]

    def load(process):
        with closing(Client(process.port)) as client:
            client.ask(frames)

    with meter.phase("a send", "µs", count * len(frames)), ThreadPoolExecutor(count) as pool:
        began = time.monotonic()
        list(pool.map(load, meter.cluster.plan.brokers))
        rate = count * len(frames) / (time.monotonic() - began)
    meter.figures["sends a second of all, by the clock"] = rate
    meter.memory()
