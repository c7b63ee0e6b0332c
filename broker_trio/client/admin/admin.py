"""`Admin` groups the administration of a cluster by subject; `mq.admin` is one.

    .brokers         names and addresses              .topics        create, change, describe
    .groups          the same for consumer groups     .offsets       lag, resets, copies
    .messages        by id, key, time and offset      .connections   clients that are online
    .transactions    list, resume, decide
    .statistics      counters and settings            .dead_letters  count, read, send back
    .timers          count, list, cancel              .stores        damage, repairs, verification
    .hosts           clocks and disks of the hosts    .pairs         state, verdict, failover
    .accounts        accounts, rights, denials        .lite          lite topics and their parents

The command line uses the same object. Every request has the deadline of `Calls`, and every change
may be repeated. An answer that would lack a broker raises, unless the caller allows that: see
partial.py.
"""

from typing import final

from broker_trio.client.admin.accounts.accounts import Accounts
from broker_trio.client.admin.brokers import Brokers
from broker_trio.client.admin.connections import Connections
from broker_trio.client.admin.dead_letters import DeadLetters
from broker_trio.client.admin.groups import Groups
from broker_trio.client.admin.hosts import Hosts
from broker_trio.client.admin.integrity.stores import Stores
from broker_trio.client.admin.lite.parents import LiteAdmin
from broker_trio.client.admin.messages import Messages
from broker_trio.client.admin.offsets import Offsets
from broker_trio.client.admin.pairs.pairs import Pairs
from broker_trio.client.admin.statistics import Statistics
from broker_trio.client.admin.timers import Timers
from broker_trio.client.admin.topics import Topics
from broker_trio.client.admin.transactions import Transactions
from broker_trio.client.routes.calls import Calls
from broker_trio.client.routes.nameservers import Nameservers


@final
class Admin:
    """Administers one cluster; each attribute is one subject."""

    def __init__(self, calls: Calls, nameservers: Nameservers) -> None:
        self.brokers = Brokers(nameservers)
        self.topics = Topics(calls, nameservers, self.brokers)
        self.offsets = Offsets(calls, nameservers, self.brokers)
        self.groups = Groups(calls, self.brokers, self.offsets)
        self.lite = LiteAdmin(calls, self.brokers, self.topics, self.groups)
        self.messages = Messages(calls, self.brokers, self.offsets)
        self.statistics = Statistics(calls, nameservers, self.brokers)
        self.transactions = Transactions(calls, self.brokers)
        self.dead_letters = DeadLetters(
            calls,
            nameservers,
            self.brokers,
            self.topics,
            self.groups,
            self.offsets,
            self.messages,
        )
        self.connections = Connections(
            calls, self.brokers, self.offsets, self.messages, self.dead_letters
        )
        self.timers = Timers(calls, self.brokers)
        self.stores = Stores(calls)
        self.hosts = Hosts(calls, nameservers)
        self.pairs = Pairs(calls, nameservers)
        self.accounts = Accounts(calls, nameservers)
