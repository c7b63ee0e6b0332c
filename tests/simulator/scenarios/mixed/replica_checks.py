"""Compares the replicas of a healthy pair: log, readable messages, topics, groups and offsets.

A pair is healthy while the slave is in sync. The simulation `mixed` calls this after its faults
have ended, again and again until the two agree or its time is up. It reads the running brokers'
components (`BrokerParts`) directly.
"""

from broker_trio.broker.assembly import BrokerParts
from broker_trio.broker.tables.live_values import write_values
from tests.simulator.cluster.pair_closing import bytes_of
from tests.simulator.scenarios.features.timers import stored_messages
from tests.simulator.scenarios.mixed.cluster import MixedCluster


async def find_replica_difference(cluster: MixedCluster, broker: str, topics: list[str]) -> str:
    """Return the first difference as a sentence, or else nothing.

    Each replica deletes old segments by itself, so only the part that both still have is compared.
    """
    master, *slaves = map(cluster.parts, cluster.order_hosts(broker))
    for slave in slaves:
        if difference := await _find_difference(master, slave, topics):
            return difference
    return ""


async def _find_difference(master: BrokerParts, slave: BrokerParts, topics: list[str]) -> str:
    begin = max(master.store.log.min_offset, slave.store.log.min_offset)
    at_master = await _describe_replica(master, topics, begin)
    at_slave = await _describe_replica(slave, topics, begin)
    for subject in at_master | at_slave:
        one = at_master.get(subject)
        other = at_slave.get(subject)
        if one != other:
            return f"{subject}: the master has {one}, the slave {other}"
    end = min(master.store.log.max_offset, slave.store.log.max_offset)
    if await bytes_of(master.store, begin, end) != await bytes_of(slave.store, begin, end):
        return f"the bytes of the log from {begin} to {end}"
    return ""


async def _describe_replica(parts: BrokerParts, topics: list[str], begin: int) -> dict[str, object]:
    """Return all that must be equal on both replicas, keyed by its wording in a report."""
    facts: dict[str, object] = {"the end of the log": parts.store.log.max_offset}
    facts["the live settings"] = write_values(parts.live.config)
    for topic in topics:
        facts[f"the messages of {topic}"] = sorted(
            (record.queue_id, record.queue_offset, record.body.decode())
            for record in await stored_messages(parts.store, topic)
            if record.physical_offset >= begin
        )
        for queue in parts.store.queues.queues_of(topic):
            if queue.max_offset:
                facts[f"the end of queue {queue.queue_id} of {topic}"] = queue.max_offset
    for name, topic_config in parts.topics.table.items():
        facts[f"topic {name}"] = topic_config
    for name, group_config in parts.groups.table.items():
        facts[f"group {name}"] = group_config
    for key, offsets in parts.offsets.table.items():
        for queue_id, offset in offsets.items():
            facts[f"the offset of {key} in queue {queue_id}"] = offset
    return facts
