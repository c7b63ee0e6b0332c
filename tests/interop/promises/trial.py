"""Starts the one cluster of the suite, and gives each scenario its topics, groups and clients."""

import uuid
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any, Final

from broker_trio.client import blocking
from broker_trio.client.errors import BrokerRefused, NoRoute
from broker_trio.model.codes import ResponseCode
from broker_trio.model.group import CustomizedRetryPolicy, GroupRetryPolicy
from broker_trio.model.message import MessageExt
from tests.interop import cache
from tests.interop.clusters import PATIENT, BrokerSetup, start_broker, start_nameserver
from tests.interop.driver import Driver
from tests.interop.grpc.clients import no_dns, start_driver
from tests.interop.grpc.site import proxy_process
from tests.interop.promises import clients
from tests.interop.promises.clients import ConsumerSettings, Delivery
from tests.interop.promises.promise import GRPC, PYTHON, Kind
from tests.ports import take_port
from tests.waiting import wait_for

SETTINGS: Final = {
    "BROKER_TRIO__TRANSACTIONS__TIMEOUT_MS": "1000",
    "BROKER_TRIO__TRANSACTIONS__CHECK_INTERVAL_MS": "2000",
}
"""All else is the default, the delays of retries too."""
PAUSE_S: Final = 0.25  # dozens of scenarios poll at the same time


def retry_every(seconds: int) -> GroupRetryPolicy:
    return GroupRetryPolicy(customized_retry_policy=CustomizedRetryPolicy([seconds * 1_000]))


def list_bodies(deliveries: list[Delivery]) -> list[str]:
    return [one.body for one in deliveries]


def list_attempts(deliveries: list[Delivery]) -> list[tuple[str, int]]:
    return [(one.body, one.attempt) for one in deliveries]


def until(holds: Callable[[], Any], what: str | Callable[[], object]) -> Any:
    return wait_for(holds, what, pause_s=PAUSE_S)


def wait_for_deliveries(consumer: Any, count: int) -> list[Delivery]:
    """All deliveries so far, once there are at least `count`."""
    until(lambda: len(consumer.seen()) >= count, lambda: f"{count} deliveries: {consumer.seen()}")
    return list(consumer.seen())


class Site:
    """A nameserver, a broker, a proxy, a JVM for each protocol, and an operator's client."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        properties = (no_dns(directory), "-Dunhurried=true")
        remoting = Driver(cache.java_class_path(), directory / "java", properties=properties)
        self.remoting = stack.enter_context(closing(remoting))
        self.grpc = stack.enter_context(closing(start_driver("java", directory / "grpc")))
        nameserver = start_nameserver("ours", directory / "nameserver")
        stack.callback(nameserver.stop, kill=True)
        self.nameserver = nameserver.address
        setup = BrokerSetup(take_port(), directory / "store", SETTINGS)
        broker = start_broker("ours", directory / "broker", self.nameserver, setup=setup)
        stack.callback(broker.stop, kill=True)
        self.broker = broker.address
        proxy = proxy_process(directory / "proxy", self.nameserver).start()
        stack.callback(proxy.stop, kill=True)
        self.proxy = proxy.address
        self.mq = stack.enter_context(blocking.connect(self.nameserver, **PATIENT))


class Trial:
    """One scenario's run with one kind of client. It has one topic and one consumer group."""

    def __init__(self, site: Site, kind: Kind) -> None:
        self.kind = kind
        self.mq = site.mq
        self.admin = site.mq.client.admin
        self.topic = f"topic-{uuid.uuid4().hex[:12]}"
        self.group = f"group-{uuid.uuid4().hex[:12]}"
        self._site = site
        self._clients: list[Any] = []

    def create(self, message_type: str = "NORMAL", queues: int = 1, **group: Any) -> None:
        """Create the topic, and the group with these settings. That of a FIFO topic is ordered."""
        sizes = {"read_queue_nums": queues, "write_queue_nums": queues}
        attributes = f"+message.type={message_type}"
        self.mq.wait(self.admin.topics.create, self.topic, sizes, attributes=attributes)
        settings = {"consume_message_orderly": message_type == "FIFO", **group}
        self.mq.wait(self.admin.groups.create, self.group, settings)
        until(self._is_routed, "the topic's route")

    def _is_routed(self) -> bool:
        try:
            self.mq.wait(self.admin.offsets.queues, self.topic)
        except NoRoute:
            return False
        return True

    # -- applications -----------------------------------------------------------------------------

    def start_producer(self, verdict: str = "unknown", group: str = "") -> Any:
        """`verdict` is what it says at checks. By default its group has the topic's name."""
        site = self._site
        group = group or self.topic
        producer: Any
        if self.kind in PYTHON:
            producer = clients.PythonProducer(site.nameserver, self.topic, group, verdict)
        elif self.kind in GRPC:
            producer = clients.GrpcProducer(site.grpc, site.proxy, self.topic, verdict)
        else:
            producer = clients.RemotingProducer(
                site.remoting, site.nameserver, self.topic, group, verdict
            )
        self._clients.append(producer)
        return producer

    def start_consumer(self, **options: Any) -> Any:
        """The options are those of `ConsumerSettings`."""
        site = self._site
        settings = ConsumerSettings(topic=self.topic, group=self.group, **options)
        consumer: Any
        match self.kind:
            case Kind.PULL:
                consumer = clients.PythonConsumer(site.nameserver, settings, "cluster")
            case Kind.POP:
                consumer = clients.PythonConsumer(site.nameserver, settings, "pop")
            case Kind.REMOTING:
                consumer = clients.RemotingConsumer(site.remoting, site.nameserver, settings)
            case Kind.PUSH:
                consumer = clients.PushConsumer(site.grpc, site.proxy, settings)
            case Kind.SIMPLE:
                consumer = clients.SimpleConsumer(site.grpc, site.proxy, settings)
        self._clients.append(consumer)
        return consumer

    def stop(self, client: Any) -> None:
        self._clients.remove(client)
        client.close()

    def close(self) -> None:
        for client in self._clients:
            if isinstance(client, clients.PushConsumer):
                client.begin_to_close()
            else:
                client.close()

    # -- what an operator sees --------------------------------------------------------------------

    def read_topic(self) -> list[str]:
        """The bodies that consumers can read, queue by queue."""
        puller = self.mq.client.pull("inspector")
        messages = []
        for queue in self.mq.wait(puller.queues, self.topic):
            messages += self.mq.wait(puller.pull, queue, 0).messages
        return [message.body.decode() for message in messages]

    def read_dead_letters(self) -> list[MessageExt]:
        """Those that were sent back too."""
        return self.mq.wait(self.admin.dead_letters.peek, self.group, 32, everything=True)

    def list_reservations(self) -> list[Any]:
        """The group's popped messages without an ack, in a topic of one queue."""
        (queue,) = self.mq.wait(self.admin.offsets.queues, self.topic)
        reservations = self.admin.offsets.leases
        try:
            return self.mq.wait(reservations, self.group, queue, self._site.broker, count=32).leases
        except BrokerRefused as refusal:
            if refusal.code != ResponseCode.QUERY_NOT_FOUND:  # the group does not pop, or not yet
                raise
            return []

    def wait_until_consumed(self) -> None:
        """After this, a message can come again only from the retry topic, or after a reset."""

        def is_consumed() -> bool:
            lag = self.mq.wait(self.admin.offsets.lag, self.group, self.topic)
            return bool(lag.queues) and lag.messages == 0

        until(is_consumed, "a lag of 0")
