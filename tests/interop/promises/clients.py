"""Gives the producers and consumers of all kinds of client one interface.

Every handler fails a body that begins with "flaky" at its first attempt, and one with "poison"
always. What a client throws is raised as one of `REFUSALS`.
"""

import threading
import time
import uuid
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

import anyio

import broker_trio
from broker_trio.client import blocking, errors
from broker_trio.model.message import PROPERTY_TRANSACTION_CHECK_TIMES
from tests.interop import driver
from tests.interop.clusters import PATIENT
from tests.interop.driver import RESPONSE_SECONDS, LineProcess
from tests.interop.grpc.clients import GrpcClient

REFUSALS: Final = (errors.ClientError, driver.ClientError)
HANDLERS_ERROR: Final = "no such account"
VERDICTS: Final = {"commit": True, "rollback": False, "unknown": None}
TIMEOUT_S: Final = 30


class Delivery(NamedTuple):
    """One call of a handler."""

    body: str
    attempt: int
    message_id: str
    tag: str
    keys: list[str]
    colour: str | None
    seen_s: float


class Check(NamedTuple):
    """A broker's check of a transaction. gRPC clients do not learn its `number`."""

    body: str
    number: int | None = None


@dataclass(frozen=True, kw_only=True)
class ConsumerSettings:
    """What a consumer subscribes to, and how."""

    topic: str
    group: str
    tags: str = "*"
    sql: str = ""
    is_ordered: bool = False
    pops: bool = False  # of a remoting client, whose group's request mode must say so too
    own_retries: int | None = None  # of a remoting client, instead of the group's
    invisible_s: int = 3  # of a simple consumer

    def describe_filter(self) -> dict[str, str]:
        """The option of both Java drivers, whose lines allow no space."""
        return {"sql": self.sql.encode().hex()} if self.sql else {"filter": self.tags}


def fails(delivery: Delivery) -> bool:
    is_first = delivery.attempt == 1
    return delivery.body.startswith("poison") or (delivery.body.startswith("flaky") and is_first)


# -- Python ---------------------------------------------------------------------------------------


class PythonProducer:
    """`send` takes tag, key, colour (a property), fifo and at_s, as in the other clients."""

    def __init__(self, nameserver: str, topic: str, group: str, verdict: str) -> None:
        self._topic = topic
        self._verdict = verdict
        self._checks: list[Check] = []
        self._receipts: dict[str, Any] = {}
        self._blocks: dict[str, Any] = {}
        self._mq = blocking.connect(nameserver, **PATIENT).start()
        self._mq.portal.call(lambda: self._mq.client.answer_checks(topic, self._check, group=group))

    async def _check(self, message: broker_trio.Received) -> bool | None:
        number = int(message.properties[PROPERTY_TRANSACTION_CHECK_TIMES])
        self._checks.append(Check(message.body.decode(), number))
        return VERDICTS[self._verdict]

    def send(self, body: str, **options: Any) -> str:
        receipt = self._mq.send(
            self._topic,
            body,
            tag=options.get("tag", ""),
            keys=[options["key"]] if "key" in options else [],
            properties={"colour": options["colour"]} if "colour" in options else {},
            ordering_key=options.get("fifo"),
            at=datetime.fromtimestamp(options["at_s"], UTC) if "at_s" in options else None,
        )
        self._receipts[receipt.message_id] = receipt
        return receipt.message_id

    def recall(self, message_id: str) -> None:
        self._mq.recall(self._receipts[message_id].recall_handle)

    def send_undecided(self, body: str) -> None:
        async def cancel_block() -> None:
            with anyio.CancelScope() as scope:
                async with self._mq.client.transaction(self._topic, body):
                    scope.cancel()
                    await anyio.lowlevel.checkpoint()

        self._mq.wait(cancel_block)

    def begin(self, body: str) -> str:
        transaction = self._mq.client.transaction(self._topic, body)
        block = self._mq.portal.wrap_async_context_manager(transaction)
        sent = block.__enter__()
        self._blocks[sent.message_id] = (block, sent)
        return sent.message_id

    def commit(self, message_id: str) -> None:
        block, _ = self._blocks.pop(message_id)
        block.__exit__(None, None, None)

    def rollback(self, message_id: str) -> None:
        block, sent = self._blocks.pop(message_id)
        sent.roll_back()
        block.__exit__(None, None, None)

    def set_verdict(self, verdict: str) -> None:
        self._verdict = verdict

    def checks(self) -> list[Check]:
        return self._checks.copy()

    def close(self) -> None:
        for message_id in list(self._blocks):
            self.rollback(message_id)
        self._mq.close()


class PythonConsumer:
    """A subscription whose messages go to `each`."""

    def __init__(self, nameserver: str, settings: ConsumerSettings, mode: Any) -> None:
        self._seen: list[Delivery] = []
        with ExitStack() as stack:
            mq = stack.enter_context(blocking.connect(nameserver, **PATIENT))
            messages = mq.subscribe(
                settings.topic,
                group=settings.group,
                filter=broker_trio.sql(settings.sql) if settings.sql else settings.tags,
                mode=mode,
                ordered=settings.is_ordered,
                start="first",
                retries_max=settings.own_retries,
                commit_s=0.5,
            )
            stack.enter_context(messages)
            mq.portal.start_task_soon(messages.subscription.each, self._handle)
            self._stack = stack.pop_all()

    async def _handle(self, message: Any) -> None:
        delivery = Delivery(
            body=message.body.decode(),
            attempt=message.attempt,
            message_id=message.message_id,
            tag=message.tag or "",
            keys=message.keys,
            colour=message.user_properties.get("colour"),
            seen_s=time.time(),
        )
        self._seen.append(delivery)
        if fails(delivery):
            raise LookupError(HANDLERS_ERROR)

    def seen(self) -> list[Delivery]:
        return self._seen.copy()

    def close(self) -> None:
        self._stack.close()


# -- Java -----------------------------------------------------------------------------------------


class JavaProducer:
    """The commands that both Java drivers have. `ask` sends one to this producer."""

    def __init__(self, ask: Callable[..., Any], topic: str) -> None:
        self._ask = ask
        self._topic = topic

    def send(self, body: str, **options: Any) -> str:
        return str(self._ask("send", topic=self._topic, body=body, **options))

    def recall(self, message_id: str) -> None:
        self._ask("recall", topic=self._topic, message=message_id)

    def commit(self, message_id: str) -> None:
        self._ask("commit", message=message_id)

    def rollback(self, message_id: str) -> None:
        self._ask("rollback", message=message_id)

    def set_verdict(self, verdict: str) -> None:
        self._ask("answer", answer=verdict)

    def checks(self) -> list[Check]:
        return [Check(**one) for one in self._ask("checks")]

    def close(self) -> None:
        self._ask("close")


class RemotingProducer(JavaProducer):
    """A `TransactionMQProducer`."""

    def __init__(
        self, java: LineProcess, nameserver: str, topic: str, group: str, verdict: str
    ) -> None:
        name = uuid.uuid4().hex

        def ask(command: str, **options: object) -> Any:
            return java.request("producer", command, name, **options).result(RESPONSE_SECONDS)

        super().__init__(ask, topic)
        ask("start", namesrv=nameserver, topic=topic, group=group, answer=verdict)

    def send_undecided(self, body: str) -> None:
        self._ask("undecided", body=body)

    def begin(self, body: str) -> str:
        return str(self._ask("begin", body=body))


class RemotingConsumer:
    """A `DefaultMQPushConsumer`."""

    def __init__(self, java: LineProcess, nameserver: str, settings: ConsumerSettings) -> None:
        self._java = java
        self._name = uuid.uuid4().hex
        options: dict[str, object] = {
            "group": settings.group,
            "by_body": 1,
            "timeout_s": TIMEOUT_S,  # Clients that start at once in a cold JVM can take over 3 s.
            **settings.describe_filter(),
        }
        if settings.is_ordered:
            options["ordered"] = 1
        if settings.pops:
            options["pop"] = 1
        if settings.own_retries is not None:
            options["max"] = settings.own_retries
        self._ask("subscribe", settings.topic, namesrv=nameserver, **options)

    def _ask(self, command: str, *words: str, **options: object) -> Any:
        return self._java.request(command, self._name, *words, **options).result(RESPONSE_SECONDS)

    def seen(self) -> list[Delivery]:
        return [
            Delivery(
                body=one["body"],
                attempt=one["reconsumeTimes"] + 1,
                message_id=one["msgId"],
                tag=one.get("tags", ""),
                keys=one.get("keys", "").split(),
                colour=one["properties"].get("colour"),
                seen_s=one["at"] / 1_000,
            )
            for one in self._ask("got")
        ]

    def close(self) -> None:
        self._ask("stop")


def start_grpc(java: LineProcess, kind: str, proxy: str, **options: object) -> GrpcClient:
    """Without TLS, whose handshakes would take most of the suite's CPU time."""
    access = {"endpoint": proxy, "plaintext": 1, "timeout_s": TIMEOUT_S}
    return GrpcClient(java, kind, access | options)


def read_grpc(message: dict[str, Any]) -> Delivery:
    return Delivery(
        body=message["body"],
        attempt=message["attempt"],
        message_id=message["id"],
        tag=message["tag"],
        keys=message["keys"],
        colour=message["properties"].get("colour"),
        seen_s=message["seen_ms"] / 1_000,
    )


class GrpcProducer(JavaProducer):
    """A `Producer`, which has no producer group."""

    def __init__(self, java: LineProcess, proxy: str, topic: str, verdict: str) -> None:
        client = start_grpc(java, "producer", proxy, topics=topic, answer=verdict)
        super().__init__(client.ask, topic)

    def send_undecided(self, body: str) -> None:
        self.begin(body)

    def begin(self, body: str) -> str:
        return self.send(body, transaction=1)


class PushConsumer:
    """A `PushConsumer`. The group says whether it is ordered."""

    def __init__(self, java: LineProcess, proxy: str, settings: ConsumerSettings) -> None:
        options = {"topics": settings.topic, "group": settings.group, **settings.describe_filter()}
        self._client = start_grpc(java, "push", proxy, **options)

    def seen(self) -> list[Delivery]:
        return [read_grpc(one) for one in self._client.seen()]

    def close(self) -> None:
        """Takes up to 20 s, since the client first waits for its open receives."""
        self._client.ask("close")

    def begin_to_close(self) -> None:
        self._client.close()


class SimpleConsumer:
    """A `SimpleConsumer` in the usual loop: it acknowledges each message that did not fail."""

    def __init__(self, java: LineProcess, proxy: str, settings: ConsumerSettings) -> None:
        options = {"topics": settings.topic, "group": settings.group, **settings.describe_filter()}
        self._client = start_grpc(java, "simple", proxy, wait_s=2, **options)
        self._invisible_s = settings.invisible_s
        self._seen: list[Delivery] = []
        self._error: driver.ClientError | None = None
        self._closing = threading.Event()
        self._loop = threading.Thread(target=self._consume, daemon=True)
        self._loop.start()

    def _receive(self) -> list[Delivery]:
        """A busy broker may ask a new group to try again, which this client leaves to its user."""
        try:
            return [read_grpc(one) for one in self._client.receive(self._invisible_s)]
        except driver.ClientError as error:
            if "the pop still waits" not in error.text:
                raise
            return []

    def _consume(self) -> None:
        try:
            while not self._closing.is_set():
                for delivery in self._receive():
                    self._seen.append(delivery)
                    if not fails(delivery):
                        self._client.ask("ack", message=delivery.message_id)
        except driver.ClientError as error:
            self._error = error

    def seen(self) -> list[Delivery]:
        """Raises the error that ended the loop."""
        if self._error is not None:
            raise self._error
        return self._seen.copy()

    def close(self) -> None:
        self._closing.set()
        self._loop.join(RESPONSE_SECONDS)
        self._client.close()
