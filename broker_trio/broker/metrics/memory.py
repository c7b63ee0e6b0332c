"""Estimates the memory that a broker needs, so that runtime/pauses/garbage.py can tell a leak.

The numbers are Python's blocks for one of each. The growth benchmark shows how well they fit.
"""

from broker_trio.broker.assembly import BrokerParts
from broker_trio.remoting.server import RemotingServer


def needed_blocks(parts: BrokerParts, server: RemotingServer) -> int:
    return (
        server.needed_blocks()
        + 10 * len(parts.topics.table)
        + 13 * parts.store.queues.queue_count
        + 10 * len(parts.groups.table)
        + 40 * len(parts.sessions.consumers)
        + 7 * parts.offsets.entries
        + 20 * parts.held.count
        + 30 * parts.pop.state.waiting.count
        + 8 * parts.pop.state.table.queue_count
        + 50 * len(parts.pop.state.table.grants)
        + parts.pop.state.table.count // 10
    )
