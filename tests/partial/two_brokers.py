"""A cluster in which a single broker and a pair each have half of everything.

    nameserver-1    broker-a: a single broker, which always responds
                    broker-b: a pair, which suffers the faults

Whatever a command or a page lists is named `item-N`, so that a test can count it in any output.
"""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest import mock

from broker_trio.client.routes.calls import Calls
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.message import PROPERTY_LITE_TOPIC
from broker_trio.testing.threaded import open_threaded
from tests.guards.stage import (
    MASTER,
    SINGLE,
    SLAVE,
    SingleAndPair,
    Stage,
    address_of,
    commit,
    freeze,
    wait_healthy,
)
from tests.unit.client.admin.cluster import Running
from tests.waiting import until

MESSAGES = 200  # with one key, so that each broker has more than one response holds
OTHERS = 60  # timers, lite topics, dead letters, topics and groups: more than a page of each
FROZEN_S = 0.02  # the deadline of a request to a frozen replica


def build_id(number: int) -> str:
    """A producer's message id, without a port where an offset id has one."""
    return f"{'0' * 16}{number:016X}"


def broker_for(number: int) -> str:
    return (SINGLE, MASTER)[number % 2]


@contextmanager
def open_two_brokers(directory: Path, *, count: int | None = None) -> Iterator[Stage]:
    """With `count`, the cluster has that many of each thing instead of more than any limit."""
    with open_threaded(SingleAndPair()) as rocketmq:
        stage = Stage(rocketmq, directory)
        stage.do(wait_healthy)
        stage.do(lambda cluster: _fill(cluster, count or MESSAGES, count or OTHERS))
        yield stage


async def _fill(cluster: Running, messages: int, others: int) -> None:
    admin = cluster.admin
    await cluster.topic("orders")
    await admin.groups.put(SubscriptionGroupConfig("billing"))
    await admin.lite.create_parent("chats", queues=1)
    await admin.lite.create_group("readers", "chats")
    for broker in (SINGLE, MASTER):
        await commit(cluster, "billing", 0, queue=0, broker=broker)
    for number in range(messages):
        name = f"item-{number}"
        broker = broker_for(number)
        body = json.dumps(name).encode()
        offset_id = await cluster.send(
            "orders", body, broker=broker, key="order", uniq=build_id(number)
        )
        if number >= others:
            continue
        await cluster.kill_off("billing", offset_id)
        await cluster.send(
            "orders", body, broker=broker, key=f"later {name}", TIMER_DELAY_SEC="86400"
        )
        await cluster.send("chats", body, broker=broker, **{PROPERTY_LITE_TOPIC: name})
        await cluster.topic(name)
        await admin.groups.put(SubscriptionGroupConfig(name))
    await until(lambda: _has_settled(cluster, others))


async def _has_settled(cluster: Running, others: int) -> bool:
    """Whether the routes have the dead letters, and the slave has its master's tables."""
    master, slave = (cluster.rocketmq.parts(name) for name in (MASTER, SLAVE))
    routes = cluster.rocketmq.machines.app("nameserver-1").table.topics
    timers = await cluster.admin.timers.pending(count=0)
    return (
        len(routes.queues_of("%DLQ%billing")) == 2
        and sum(sum(one.pending.values()) for one in timers.answers.values()) == others
        and master.topics.table.keys() == slave.topics.table.keys()
        and master.groups.table.keys() == slave.groups.table.keys()
        and slave.store.reader.visible_end() == master.store.reader.visible_end()
    )


@contextmanager
def freeze_pair(stage: Stage) -> Iterator[None]:
    """Both replicas keep their connections and respond to nothing.

    Only requests to them get a short deadline, so that no other can time out on a slow machine.
    """
    frozen = {address_of(MASTER), address_of(SLAVE)}
    ask = Calls.ask
    reach = Calls.reach

    async def ask_briefly(calls: Calls, address: str, *args: Any, **named: Any) -> Any:
        if address in frozen:
            named |= {"within_s": FROZEN_S, "longer_s": 0.0}
        return await ask(calls, address, *args, **named)

    async def reach_briefly(calls: Calls, address: str, within_s: float) -> None:
        await reach(calls, address, FROZEN_S if address in frozen else within_s)

    for name in (MASTER, SLAVE):
        stage.do(freeze(name))
    with mock.patch.multiple(Calls, ask=ask_briefly, reach=reach_briefly):
        yield
