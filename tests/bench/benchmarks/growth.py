"""Measures what thousands of topics, groups or clients cost a broker."""

import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial

from broker_trio.store import snapshot
from broker_trio.store.recovery.watermarks import WATERMARKS_PATH, Watermarks
from tests.bench.harness import machine, steps
from tests.bench.harness.pages import Table
from tests.bench.harness.run import Run
from tests.bench.harness.servers import MANY_CONNECTIONS, OurCluster
from tests.bench.harness.sockets import PATIENCE_S, Client, framed
from tests.bench.harness.turns import Figures
from tests.hostile import asks
from tests.interop import raw
from tests.interop.clusters import ServerProcess
from tests.unit.broker.produce.bursts import frame
from tests.waiting import let_last, wait_for

QUEUES = 4
TOPIC = "orders-0"
TOPICS_A_REQUEST = 100
GROUPS_A_CLIENT = 10
IDLE_S = 10  # Most periodic work happens once in this time.
Connect = Callable[[], Client]


def add_topics(connect: Connect, count: int) -> None:
    client = connect()
    queues = {"readQueueNums": QUEUES, "writeQueueNums": QUEUES}
    for first in range(0, count, TOPICS_A_REQUEST):
        names = [f"orders-{n}" for n in range(first, min(count, first + TOPICS_A_REQUEST))]
        client.ask([framed(asks.put_topics(*({"topicName": name} | queues for name in names)))])
        client.ask([frame(1, topic=name, queue=str(n)) for name in names for n in range(QUEUES)])


def add_groups(connect: Connect, count: int) -> None:
    add_topics(connect, 1)
    for first in range(0, count, GROUPS_A_CLIENT):
        names = [f"billing-{first + number}" for number in range(GROUPS_A_CLIENT)]
        client = connect()
        client.ask([framed(asks.heartbeat(*names, client=names[0], topics=[TOPIC]))])
        for name in names:
            pull = asks.pull(TOPIC, name, offset=1, commit=1, hold_ms=60_000)
            client.send(b"".join(framed(pull, queueId=str(queue)) for queue in range(QUEUES)))
        # That this is the next response shows that the pulls are held.
        client.ask([framed(asks.commit(names[0], TOPIC, 1))])


def add_clients(connect: Connect, count: int) -> None:
    add_topics(connect, 1)
    clients = [connect() for _ in range(count)]
    for number, client in enumerate(clients):
        client.send(framed(asks.heartbeat("all", client=f"c{number}", topics=[TOPIC])))
    for client in clients:
        client.read_responses(1)


def wait_until_flushed(broker: ServerProcess) -> None:
    """Wait until the consume queues are on disk, so that the broker is idle."""
    end = int(raw.runtime_info(broker.address)["commitLogMaxOffset"])
    path = broker.directory / "store" / WATERMARKS_PATH

    def is_flushed() -> bool:
        return (
            path.exists() and snapshot.decode(path.read_bytes(), Watermarks).queues_durable >= end
        )

    wait_for(is_flushed, "flushed queues", PATIENCE_S)


def measure_cpu_ms(broker: ServerProcess, action: Callable[[], object]) -> float:
    before = machine.cpu_s(broker.pid)
    action()
    return 1e3 * (machine.cpu_s(broker.pid) - before)


def measure_broker(run: Run, fill: Callable[[Connect], None]) -> Figures:
    cluster = run.start(OurCluster, sections=MANY_CONNECTIONS, module=steps.MODULE)
    with cluster, ExitStack() as clients:
        broker, idle_s = cluster.master, run.choose(IDLE_S, quick=0.1)
        steps.read(broker)  # The steps of the start do not count.
        fill(lambda: clients.enter_context(closing(Client(broker.address))))
        wait_until_flushed(broker)
        idle_ms = measure_cpu_ms(broker, partial(let_last, "the idle time", idle_s))
        scrape_ms = measure_cpu_ms(broker, partial(cluster.get, broker, "/metrics"))
        figures = {
            "memory, MB": machine.memory_mb(broker.pid),
            "CPU time of an idle second, ms": idle_ms / idle_s,
            "CPU time of a scrape, ms": scrape_ms,
            "longest task step, ms": 1e3 * steps.read(broker)["longest_s"],
            "a full garbage collection, ms": 1e3 * steps.read(broker, collect=True)["collection_s"],
        }
        broker.stop(kill=True)
        began = time.monotonic()
        broker.start()
        wait_for(cluster.accepts_send, "the first acknowledged send", pause_s=0.05)
        return figures | {"start after `kill -9`, s": time.monotonic() - began}


def measure(run: Run) -> Table:
    fills = {
        "one topic": partial(add_topics, count=1),
        "10,000 topics": partial(add_topics, count=run.choose(10_000, quick=20)),
        "5,000 groups": partial(add_groups, count=run.choose(5_000, quick=20)),
        "4,000 clients": partial(add_clients, count=run.choose(4_000, quick=20)),
    }
    rounds = run.take_turns("a broker", fills, partial(measure_broker, run), rounds=1)
    titles = rounds.turns["one topic"][0]
    rows = [[title, *(rounds.median(fill, title) for fill in fills)] for title in titles]
    return Table(["", *fills], rows)
