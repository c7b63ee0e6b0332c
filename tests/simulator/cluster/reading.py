"""Reads the final state of a simulated cluster into its history: messages and group offsets.

closing.py and pair_closing.py call these functions after the last fault. They read as a client
does, and never retry: at the end of a run everything must work.

A `Violation` names an invariant: I5 (an offset always holds the same message), I16 (no reader gets
a damaged message) or I19 (everything works again soon after the last fault).
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Final

import trio

from broker_trio.client.consume.group_calls import GroupCalls, readable
from broker_trio.client.errors import NoRoute
from broker_trio.client.routes.calls import Calls
from broker_trio.client.routes.nameservers import Nameservers, masters
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.model.route import MessageQueue
from broker_trio.remoting.client import RemotingClient
from broker_trio.wire.headers.query import QueryMessageRequestHeader
from broker_trio.wire.records.record import decode_records
from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.cluster import SimCluster
from tests.simulator.cluster.consumer import SimConsumer, first_offset
from tests.simulator.cluster.history import FinalMessage, GroupOffset
from tests.simulator.cluster.producer import CALL_S

KEYS_ASKED_MAX: Final = 8
POLL_S: Final = 0.25


@asynccontextmanager
async def _asking(cluster: SimCluster) -> AsyncIterator[tuple[Calls, Nameservers]]:
    """Open a client on the machine "reader"."""
    network = cluster.world.network.boot("reader")
    async with RemotingClient(cluster.dial(network)) as client:
        calls = Calls(client, timeout_s=CALL_S)
        yield calls, Nameservers(calls, cluster.nameserver_addresses)


async def drain(cluster: SimCluster, topics: tuple[str, ...]) -> None:
    """Read all messages of the topics into `history.final`."""
    async with _asking(cluster) as (calls, nameservers):
        group = GroupCalls(calls, "cg-drain")
        for topic in topics:
            for queue, address in (await _queues(nameservers, topic)).items():
                await _drain_queue(cluster, group, queue, address)


async def _queues(nameservers: Nameservers, topic: str) -> dict[MessageQueue, str]:
    """A topic's queues. Only retry and dead-letter topics may have no route, and so no queues."""
    try:
        return readable(topic, await nameservers.route(topic))
    except NoRoute:
        if not topic.startswith("%"):
            raise
        return {}


async def _drain_queue(
    cluster: SimCluster, group: GroupCalls, queue: MessageQueue, address: str
) -> None:
    history = cluster.history
    low, high = await group.bounds(address, queue)
    key = (queue.broker_name, queue.topic, queue.queue_id)
    history.first_offsets[key], history.end_offsets[key] = low, high
    offset = low
    while offset < high:
        try:
            pulled = await group.pull(address, queue, offset)
        except RemoteProtocolError as error:
            raise Violation("I16", f"broken bytes from {queue} at {offset}: {error}") from error
        for message in pulled.messages:
            history.final.append(
                FinalMessage(
                    *key,
                    message.queue_offset,
                    message.body,
                    message.store_timestamp_ms,
                    message.reconsume_times,
                    message.properties,
                )
            )
        assert pulled.next_offset > offset, f"{queue} stands still at {offset} of {high}"
        offset = pulled.next_offset
    cluster.world.log("drained", *key, low, high)


async def note_offsets(cluster: SimCluster, consumers: Sequence[SimConsumer]) -> None:
    """Read the committed offsets of all groups into `history.offsets`."""
    async with _asking(cluster) as (calls, nameservers):
        for consumer in consumers:
            group = GroupCalls(calls, consumer.group)
            for topic in consumer.topics:
                for queue, address in (await _queues(nameservers, topic)).items():
                    committed = await first_offset(group, address, queue)
                    end = await group.end(address, queue)
                    position = (queue.broker_name, topic, queue.queue_id)
                    stood = GroupOffset(
                        consumer.group, *position, committed, end, trio.current_time()
                    )
                    cluster.history.offsets.append(stood)


async def until_routed(cluster: SimCluster, topic: str, within_s: float) -> None:
    """Wait until every nameserver has a master for the topic. Raises `Violation`."""
    async with _asking(cluster) as (calls, _):
        for address in cluster.nameserver_addresses:
            deadline = trio.current_time() + within_s
            while not await _shows_master(Nameservers(calls, [address]), topic):
                if trio.current_time() > deadline:
                    raise Violation("I19", f"{address} shows no master of {topic}, {within_s:g} s")
                await trio.sleep(POLL_S)


async def _shows_master(nameservers: Nameservers, topic: str) -> bool:
    try:
        return bool(masters(await nameservers.route(topic)))
    except NoRoute:
        return False


async def check_keys(cluster: SimCluster) -> None:
    """Check that the broker finds some random messages by their keys. Raises `Violation`."""
    placed = cluster.history.final
    picked = cluster.world.rng("keys").sample(placed, min(KEYS_ASKED_MAX, len(placed)))
    async with _asking(cluster) as (calls, nameservers):
        for one in picked:
            key = one.properties.get("KEYS") or one.properties["UNIQ_KEY"]
            header = QueryMessageRequestHeader(
                topic=one.topic,
                key=key,
                max_num=32,
                begin_timestamp=one.store_ms,
                end_timestamp=one.store_ms,
            )
            address = masters(await nameservers.route(one.topic))[one.broker]
            accept = (ResponseCode.SUCCESS, ResponseCode.QUERY_NOT_FOUND)
            response = await calls.ask(address, RequestCode.QUERY_MESSAGE, header, accept=accept)
            found = [message.queue_offset for message in decode_records(response.body)]
            if one.offset not in found:
                raise Violation("I5", f"key {key} of {one[:4]} finds {found}")
