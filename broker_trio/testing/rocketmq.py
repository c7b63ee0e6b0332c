"""`RocketMQ`, a running cluster in a test: its addresses, its messages, and faults to inject.

    async with rocketmq.connect() as mq: …       the Python client
    rocketmq.url, .nameserver, .address          for any other client
    rocketmq.proxy                               for gRPC clients, with the option proxies=1
    rocketmq.messages("orders")                  what is stored, for assertions
    await rocketmq.create_topic("orders", queues=1)
    await rocketmq.create_lite_group("bots", "chats")
    await rocketmq.jump()                        to the time of the next timer or retry

    await rocketmq.kill_broker(); await rocketmq.restart_broker()
    with rocketmq.partition(): …                 faults last until the block ends, or `end()`
    with rocketmq.disk_full(): …
    with rocketmq.slow(0.2): …
    rocketmq.duplicate()                         the next message is stored twice

The same class serves clusters on real loopback sockets (embedded.py) and in a simulated world
(simulated.py); the differences are behind `Machines`.
"""

import math
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from datetime import UTC, datetime, timedelta
from typing import Final, Unpack, final

import trio

from broker_trio.broker.app import BrokerApp
from broker_trio.broker.assembly import BrokerParts
from broker_trio.client.admin.problems import NoSuchGroup
from broker_trio.client.arguments import with_plain_arguments
from broker_trio.client.connect import Client, connect
from broker_trio.client.consume.received import Received
from broker_trio.client.options import OptionNames
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.lite import (
    LITE_BIND_TOPIC,
    LITE_EXCLUSIVE,
    LITE_SUB_MODEL,
    LITE_SUB_WILDCARD,
    LITE_TYPE,
)
from broker_trio.model.names import dlq_topic
from broker_trio.model.parse.times import read_duration
from broker_trio.model.route import Perm
from broker_trio.model.topic import TopicConfig
from broker_trio.namesrv.app import NameserverApp
from broker_trio.testing.due_times import deliver_due, find_due_times
from broker_trio.testing.options import (
    App,
    Duplicates,
    Fault,
    Machines,
    NotRunning,
    Options,
    stored_messages,
)

JUMP_S_MAX: Final = 3_650 * 86_400
READY_S: Final = 5.0


@final
@with_plain_arguments
class RocketMQ:
    """A running cluster. Where a method takes `broker`, None means the first one, `broker-a`."""

    def __init__(self, machines: Machines, options: Options) -> None:
        self.machines = machines
        self.options = options
        self._duplicates = {name: Duplicates() for name in options.broker_names}

    # ---- addresses

    @property
    def address(self) -> str:
        """host:port of the first broker; it stays the same over restarts."""
        return self.machines.address(self.options.broker_names[0])

    @property
    def nameserver(self) -> str:
        """host:port of the first nameserver."""
        return self.nameservers[0]

    @property
    def addresses(self) -> dict[str, str]:
        """host:port of each broker, by broker name."""
        return {name: self.machines.address(name) for name in self.options.broker_names}

    @property
    def nameservers(self) -> list[str]:
        return [self.machines.address(name) for name in self.options.nameserver_names]

    @property
    def proxy(self) -> str:
        """host:port of the first proxy, for gRPC clients. It needs the option `proxies`."""
        return self.machines.address(self._proxy(0))

    @property
    def proxies(self) -> list[str]:
        return [self.machines.address(name) for name in self.options.proxy_names]

    def _proxy(self, number: int) -> str:
        if not 0 <= number < self.options.proxies:
            raise ValueError(f"there is no such proxy: pytest.mark.rocketmq(proxies={number + 1})")
        return self.options.proxy_names[number]

    @property
    def url(self) -> str:
        """The URL for `broker_trio.connect`."""
        return f"rocketmq://{','.join(self.nameservers)}"

    def connect(self, **options: Unpack[OptionNames]) -> Client:
        """Return a new client of this cluster: `async with rocketmq.connect() as mq`.

        Other processes can reach an embedded cluster at `url`. A simulated cluster has its own
        network and clock, so only clients from this method can reach it. If `user` is one of the
        cluster's `accounts`, the secret may be left out.
        """
        every: OptionNames = self.machines.client_options()
        every.update(self.options.with_secret(options))
        return connect(self.nameservers, **every)

    # ---- messages and topics

    def messages(self, topic: str, *, broker: str | None = None) -> list[Received]:
        """All messages of a topic that consumers can see, in the order in which they were stored.

        With several brokers, the list has all messages of `broker-a`, then those of `broker-b`, and
        so on; `broker` selects one. Delayed messages appear when they are due. Raises `NotRunning`
        if a broker is down.
        """
        names = self.options.broker_names if broker is None else [self._broker(broker)]
        return [
            message
            for name in names
            for message in stored_messages(self.parts(name).store, name, topic)
        ]

    def dead_letters(self, group: str) -> list[Received]:
        """The group's dead letters: messages that its consumers rejected or gave up.

        Raises `NoSuchGroup` until a consumer or an administrator has created the group, because a
        test with a misspelt name would otherwise pass with an empty list.
        """
        letters = self.messages(dlq_topic(group))
        brokers = self.options.broker_names
        if not letters and all(self.parts(name).groups.get(group) is None for name in brokers):
            raise NoSuchGroup(group, len(brokers))
        return letters

    async def create_topic(self, topic: str, *, queues: int = 1, message_type: str = "") -> None:
        """Create or change a topic on every broker, with `queues` queues on each.

        Messages keep their order within a queue, so a topic of one queue has one order. Returns
        when the nameservers know the topic. Raises `Refused` for an illegal name or number.
        With a `message_type`, such as FIFO, gRPC clients may send only that type.
        """
        config = TopicConfig(
            topic,
            read_queue_nums=queues,
            write_queue_nums=queues,
            perm=Perm.READ | Perm.WRITE,
            attributes={"message.type": message_type} if message_type else {},
        )
        for name in self.options.broker_names:
            self.parts(name).topics.put(config)
            await self.parts(name).registrar.synced()

    async def create_lite_group(
        self, group: str, topic: str, *, exclusive: bool = False, wildcard: bool = False
    ) -> None:
        """Create a group that consumes the lite topics of the parent `topic`, on every broker.

        A parent that does not exist is created, as by `create_topic(topic, message_type="LITE")`.
        """
        if exclusive and wildcard:
            raise ValueError("a wildcard group subscribes to nothing, so it cannot be exclusive")
        if self.parts().topics.get(topic) is None:
            await self.create_topic(topic, message_type=LITE_TYPE)
        attributes = {LITE_BIND_TOPIC: topic}
        if exclusive:
            attributes[LITE_SUB_MODEL] = LITE_EXCLUSIVE
        if wildcard:
            attributes[LITE_SUB_WILDCARD] = "true"
        config = SubscriptionGroupConfig(group, consume_message_orderly=True, attributes=attributes)
        for name in self.options.broker_names:
            self.parts(name).groups.put(config)
        await trio.lowlevel.checkpoint()

    def parts(self, broker: str | None = None) -> BrokerParts:
        """The internals of a running broker, for tests of broker_trio itself. No stable API."""
        name = self._broker(broker)
        app = self.machines.app(name)
        assert isinstance(app, BrokerApp)
        if app.parts is None:
            raise NotRunning(name)
        return app.parts

    def _broker(self, name: str | None) -> str:
        names = self.options.broker_names
        if name is None:
            return names[0]
        if name not in names:
            raise ValueError(f"no broker is called {name!r}, there are {', '.join(names)}")
        return name

    # ---- time

    def now(self) -> datetime:
        """The cluster's wall time, from which a test computes `at=`."""
        return datetime.fromtimestamp(self.machines.wall_ms() / 1_000, UTC)

    async def jump(self, by: timedelta | float | str | None = None) -> None:
        """Set the cluster's clocks forward: `by` a duration, or to the next timer or retry.

        The jump ends at a full second, as timers do. Returns when the running brokers have
        delivered all that is due. Raises `ValueError` if there is nothing to jump to.
        """
        brokers: list[BrokerParts] = []
        for name in self.options.broker_names:
            with suppress(NotRunning):
                brokers.append(self.parts(name))
                await brokers[-1].timers.caught_up()
        now_ms = self.machines.wall_ms()
        if by is None:
            due = [ms for parts in brokers for ms in await find_due_times(parts, now_ms)]
            if not due:
                raise ValueError(
                    'no timer is pending, and no retry: say how far to jump, as jump("2h"), or '
                    "wait until the failed message is at the broker, as caught_up() does"
                )
            to_ms = math.ceil(min(due) / 1_000) * 1_000
        elif 0 <= (by_s := read_duration(by)) <= JUMP_S_MAX:
            to_ms = math.ceil(now_ms / 1_000 + by_s) * 1_000
        else:
            raise ValueError(f"jump({by!r}), allowed 0 to 10 years")
        jumped_ms = max(0, to_ms + 1 - now_ms)
        self.machines.step_clocks(jumped_ms)
        for parts in brokers:
            await parts.transactions.checks.round()
            await deliver_due(parts, now_ms + jumped_ms, jumped_ms)

    # ---- start and stop

    async def start(self) -> None:
        """Start everything: nameservers first, so that brokers find them."""
        for name in (*self.options.nameserver_names, *self.options.broker_names):
            await self.machines.start(name)
        for name in self.options.proxy_names:
            await self._start_proxy(name)

    async def _start_proxy(self, name: str) -> None:
        await self.machines.start(name)
        app = self.machines.app(name)
        assert not isinstance(app, BrokerApp | NameserverApp)
        with trio.move_on_after(READY_S):  # a test may have killed the nameservers
            while app.problems():  # noqa: ASYNC110 -- milliseconds
                await trio.sleep(0.002)

    def serving(self, name: str, app: App) -> None:
        """Prepare a server that has just begun to serve; `Machines` calls this."""
        if isinstance(app, BrokerApp):
            assert app.parts is not None
            self._duplicates[name].plant(app.parts.store)

    async def kill_broker(self, broker: str | None = None, *, power: bool = False) -> None:
        """Kill the broker as `kill -9` does.

        With `power=True` its machine loses power, so data that was not flushed may be lost. That
        needs a store in memory.
        """
        await self.machines.kill(self._broker(broker), power=power)

    async def stop_broker(self, broker: str | None = None) -> None:
        """Stop the broker as SIGTERM does: it unregisters, answers waiting requests and flushes."""
        await self.machines.stop(self._broker(broker))

    async def restart_broker(self, broker: str | None = None) -> None:
        """Kill the broker if it runs and start it again, with the same address and disk.

        Returns when it serves.
        """
        name = self._broker(broker)
        await self.machines.kill(name, power=False)
        await self.machines.start(name)

    async def kill_nameserver(self, number: int = 0) -> None:
        """Kill a nameserver as `kill -9` does; numbers count from 0, as in `nameservers`."""
        await self.machines.kill(self.options.nameserver_names[number], power=False)

    async def restart_nameserver(self, number: int = 0) -> None:
        """Restart a nameserver. It comes back empty; brokers register again within seconds."""
        await self.kill_nameserver(number)
        await self.machines.start(self.options.nameserver_names[number])

    async def kill_proxy(self, number: int = 0) -> None:
        """Kill a proxy as `kill -9` does; numbers count from 0, as in `proxies`."""
        await self.machines.kill(self._proxy(number), power=False)

    async def restart_proxy(self, number: int = 0) -> None:
        """Kill a proxy if it runs and start it again, with the same address."""
        await self.kill_proxy(number)
        await self._start_proxy(self._proxy(number))

    # ---- faults

    def partition(self, broker: str | None = None) -> Fault:
        """Cut the broker off from clients and nameservers: bytes wait, no connection closes."""
        name = self._broker(broker)
        self.machines.cut(name)
        return Fault(lambda: self.machines.heal(name))

    def slow(self, seconds: float, broker: str | None = None) -> Fault:
        """Delay everything that the broker sends by `seconds`."""
        if seconds < 0:
            raise ValueError(f"seconds={seconds}, must not be negative")
        name = self._broker(broker)
        self.machines.slow(name, seconds)
        return Fault(lambda: self.machines.slow(name, 0.0))

    def disk_full(self, broker: str | None = None) -> Fault:
        """Fill the broker's disk: sends are refused and reads continue until the fault ends."""
        name = self._broker(broker)
        self._fill(name, full=True)
        return Fault(lambda: self._fill(name, full=False))

    def _fill(self, name: str, *, full: bool) -> None:
        self.machines.fill_disk(name, full=full)
        try:
            self.parts(
                name
            ).store.retention.check_space()  # at once, not at its next periodic check
        except NotRunning:
            return

    def duplicate(self, times: int = 1, broker: str | None = None) -> None:
        """Store each of the broker's next `times` sends twice.

        A producer does the same when a response is lost and it sends again. Retries, and delayed
        messages that come due, count as sends.
        """
        self._duplicates[self._broker(broker)].left += times


@asynccontextmanager
async def started(machines: Machines, options: Options) -> AsyncIterator[RocketMQ]:
    """Start a cluster on these machines; at the end of the block all of it is killed."""
    rocketmq = RocketMQ(machines, options)
    machines.serving = rocketmq.serving
    try:
        await rocketmq.start()
        yield rocketmq
    finally:
        with trio.CancelScope(shield=True):
            await machines.close()
