"""Runs a registrar against fake nameservers."""

import random

import trio

from broker_trio.broker.registrar import BrokerIdentity, Registrar
from broker_trio.model.codes import RequestCode
from broker_trio.remoting.client import Unreachable
from broker_trio.runtime.address_list import AddressList
from broker_trio.wire.frames.command import Command
from tests.unit.broker.fakes import Tables

NS = ("n1:9876", "n2:9876")
IDENTITY = BrokerIdentity("C", "b", 0, "10.0.0.1:10911", "10.0.0.1:10912")


class FakeClient:
    """Nameservers as functions of the command; None hangs for ever."""

    def __init__(self):
        self.asked = []
        self.dropped = []
        self.behaviour = dict.fromkeys(NS, "ok")

    async def call(self, address, command):
        self.asked.append((trio.current_time(), address, command))
        await trio.lowlevel.checkpoint()
        match self.behaviour[address]:
            case "hang":
                await trio.sleep_forever()
            case "down":
                raise Unreachable(address, "refused", sent=False)
            case "old" if command.code == RequestCode.REGISTER_TOPIC_IN_NAMESRV:
                return Command(3, flag=1, remark="request type 217 not supported")
            case "no":
                return Command(1, flag=1, remark="not now")
        return Command(0, flag=1)

    async def drop(self, address):
        self.dropped.append(address)

    def times(self, address=NS[0]):
        return [at for at, asked, _ in self.asked if asked == address]


class Kit:
    def __init__(self, nameservers=NS):
        self.start = trio.current_time()
        self.tables = Tables().load()
        self.topics = self.tables.topics
        self.topics.create_system_topics("C", "b")
        self.client = FakeClient()
        self.nameservers = AddressList(nameservers)
        self.registrar = Registrar(
            self.client, self.topics, self.tables.settings, self.tables.clock, random.Random(1),
            IDENTITY, self.nameservers,
        )  # fmt: skip

    def statuses(self):
        return [status.registered for status in self.registrar.statuses]
