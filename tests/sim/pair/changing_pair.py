"""Runs a pair with consumed messages, changes its tables, and delays their saving."""

import trio
from msgspec.structs import replace

from broker_trio.model.codes import RequestCode
from tests.sim.admin_calls import create
from tests.sim.auto_pair import AutoPair
from tests.sim.clients import TOPIC, client, numbered, send
from tests.sim.retention.expiring_pair import STORE
from tests.waiting import until

Code = RequestCode


def commit(group, offset):
    fields = {"consumerGroup": group, "topic": TOPIC, "queueId": 0, "commitOffset": offset}
    return Code.UPDATE_CONSUMER_OFFSET, fields


def offset_of(parts, group="g"):
    return parts.offsets.query(group, TOPIC, 0)


def count_readable(parts):
    return parts.store.queues.max_offset(TOPIC, 0) - parts.store.queues.min_offset(TOPIC, 0)


DELETE = Code.DELETE_TOPIC_IN_BROKER, {"topic": TOPIC}


class RefusingPair(AutoPair):
    """It never runs degraded."""

    def broker_config(self, node):
        config = super().broker_config(node)
        return replace(config, replication=replace(config.replication, alone="refuse"))


async def start_pair(world, kind=AutoPair, mode="sync"):
    """Of 8 messages, group g has consumed 5 and group saved 1."""
    pair = kind(world, STORE, mode, "ab")
    await pair.up(*pair.nameserver_names)
    await pair.up("a", "b")
    await pair.writable("a")
    await create(pair)
    await send(pair, numbered(8))
    for group in ("g", "saved", "late"):
        pair.parts("a").groups.find_or_create(group)
    await ask(pair, commit("g", 5))
    await ask(pair, commit("saved", 1))
    await trio.sleep(3)  # Younger nameservers support no failover.
    return pair


async def ask(pair, change, at="a", host="admin"):
    async with client(pair, host) as mq:
        return await mq.session.calls.ask(f"{at}:10911", *change, within_s=15)


def delay_saves(monkeypatch, pair, name, seconds, prefix="config/"):
    """Let one replica's tables reach its disk late, while its log goes on."""
    disk = pair.node(name).disk
    replace_file = type(disk).replace

    async def replace_late(self, path, *data, **options):
        if self is disk and path.startswith(prefix):
            await trio.sleep(seconds)
        await replace_file(self, path, *data, **options)

    monkeypatch.setattr(type(disk), "replace", replace_late)


async def lose_power_and_start_slave(pair):
    async with trio.open_nursery() as nursery:
        for name in "ab":
            nursery.start_soon(lambda name=name: pair.end(name, power=True))
    await pair.up("b")
    await until(lambda: pair.replica("b").is_master)
