"""Creates the parts with which a replica forwards requests to its master, or receives them.

Clients with an old route still send requests to a former master. Either replica may be the master,
so each has both ends: a forwarder with its link, and a receiver that replays the forwarded requests
through the ordinary handlers. `BrokerParts.join_pair` builds them once, at the start.

`autopilot` is the replica's automatic failover, or None if that is off. Each route has an `effect`,
by which the parts select their requests: "commits" stores a consumer's offset, "coordinates" locks
a queue or asks for an offset, and "sends" and "repairs" append to the commit log.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, final

from broker_trio.access.gate import AccessGate
from broker_trio.broker.counters import BrokerStats
from broker_trio.broker.failover.autopilot import Autopilot
from broker_trio.broker.forwarding.consumers import ConsumerForwarder
from broker_trio.broker.forwarding.draining import Draining
from broker_trio.broker.forwarding.forwarder import SendForwarder
from broker_trio.broker.forwarding.held import HOLD_S
from broker_trio.broker.forwarding.link import ForwardingLink
from broker_trio.broker.forwarding.receiver import ForwardingReceiver
from broker_trio.broker.forwarding.replay import SendReplay
from broker_trio.broker.forwarding.router import RoleRouter
from broker_trio.broker.groups.offsets import ConsumerOffsets
from broker_trio.broker.pair.acks import Acks
from broker_trio.broker.pair.replica import PairReplica
from broker_trio.broker.pair.slave_reads import SlaveReads
from broker_trio.broker.pair.stream.keys import PairKeys
from broker_trio.broker.produce.send import Send
from broker_trio.broker.role import BrokerRole
from broker_trio.broker.tables.queue_locks import Locks
from broker_trio.model.codes import RequestCode
from broker_trio.remoting.client import RemotingClient
from broker_trio.remoting.dispatch import Effect, Route
from broker_trio.runtime.seams import Clock, Entropy
from broker_trio.runtime.supervise import Service
from broker_trio.store.store import Store


@final
class ForwardingParts:
    """The forwarders of a replica: always one for consumers, and with `autopilot` one for sends."""

    def __init__(
        self,
        *,
        replica: PairReplica,
        slave: SlaveReads,
        acks: Acks,
        autopilot: Autopilot | None,
        role: BrokerRole,
        store: Store,
        send: Send,
        offsets: ConsumerOffsets,
        locks: Locks,
        stats: BrokerStats,
        routes: Sequence[Route[Any]],
        gate: AccessGate | None,
        keys: PairKeys,
        new_client: Callable[[], RemotingClient],
        clock: Clock,
        entropy: Entropy,
    ) -> None:
        name = replica.settings.broker_name
        code = RequestCode.PAIR_PASS_CONSUMERS
        link = ForwardingLink(new_client(), replica, keys, name, code, HOLD_S)
        self.consumers = ConsumerForwarder(replica, slave, offsets, locks, link, clock)
        self.sends: SendForwarder | None = None
        self.draining: Draining | None = None
        if autopilot is not None:
            self.sends = SendForwarder(
                replica,
                acks,
                autopilot.memory,
                clock,
                send_link=ForwardingLink(new_client(), replica, keys, name),
                reading_link=ForwardingLink(new_client(), replica, keys, name),
            )
            self.draining = Draining(self.sends, self.consumers, autopilot, stats, clock)
        router = RoleRouter(role, self.sends, self.consumers)

        def build_replay(*effects: Effect) -> SendReplay:
            allowed = [route for route in routes if route.effect in effects]
            return SendReplay(allowed, gate, router=router, role=role, send=send, store=store)

        replay = build_replay("commits", "coordinates")
        receiver = ForwardingReceiver(
            code, replay, lambda: replica.machine.leads, keys, name, entropy
        )
        self.receivers = [receiver]
        self.services: list[Service] = [replay.run, partial(self.consumers.run, replay)]
        if self.sends is not None and self.draining is not None:
            replay = build_replay("sends", "repairs")
            is_open = self.sends.stores_directly
            receiver = ForwardingReceiver(
                RequestCode.PAIR_PASS, replay, is_open, keys, name, entropy
            )
            self.receivers.append(receiver)
            self.services += [replay.run, partial(self.sends.run, replay), self.draining.run]
