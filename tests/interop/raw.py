"""A blocking connection that asks raw requests: for what no client would send."""

import json
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from broker_trio.model.codes import LanguageCode, RequestCode
from broker_trio.wire.frames.command import RESPONSE, Command, Ext, Serialize
from broker_trio.wire.frames.frame import FrameBuffer
from broker_trio.wire.frames.serialize import encode
from tests.waiting import WAIT_S, wait_for

SECONDS: Final = 45.0  # a JVM that has just started responds late on a busy machine
JAVA_VERSION: Final = 501  # above every rule on old clients


class Connection:
    """One TCP connection, one request at a time; requests that the peer makes are dropped."""

    def __init__(self, sock: socket.socket) -> None:
        self._socket, self._frames, self._opaque = sock, FrameBuffer(), 0

    def ask(
        self, code: int, ext: Ext | None = None, body: bytes = b"", version: int = JAVA_VERSION,
        language: int = LanguageCode.PYTHON,
    ) -> Command:  # fmt: skip
        """The response.

        Raises `ConnectionError` where the peer closes, `TimeoutError` past 45 s.
        """
        self._opaque += 1
        command = Command(
            code, self._opaque, 0, ext or {}, body,
            version=version, language=language, serialize=Serialize.JSON,
        )  # fmt: skip
        self._socket.sendall(encode(command))
        while True:
            response = self._frames.next_command()
            if response is None:
                data = self._socket.recv(1 << 16)
                if not data:
                    raise ConnectionError(f"closed on request {code}")
                self._frames.receive_data(data)
            elif response.flag & RESPONSE and response.opaque == self._opaque:
                return response


@contextmanager
def connected(address: str) -> Iterator[Connection]:
    """A connection to `host:port` for the time of a block."""
    host, _, port = address.rpartition(":")
    with socket.create_connection((host, int(port)), SECONDS) as sock:
        yield Connection(sock)


def ask(address: str, code: int, ext: Ext | None = None, body: bytes = b"") -> Command:
    """One request on a connection of its own."""
    with connected(address) as connection:
        return connection.ask(code, ext, body)


def runtime_info(broker: str) -> dict[str, str]:
    """The table that `mqadmin brokerStatus` prints.

    Apache has none until it has first sampled its rates, a second after its store starts.
    """

    def read_body() -> bytes:
        response = ask(broker, RequestCode.GET_BROKER_RUNTIME_INFO)
        assert response.body or "NoSuchElementException" in (response.remark or ""), response.remark
        return response.body

    return json.loads(wait_for(read_body, "Apache's first sample of its rates"))["table"]


def count_stored(broker: str, topic: str, queues: int = 4) -> int:
    """How many messages the topic's first queues have had. A producer creates four queues."""
    count = 0
    for queue_id in range(queues):
        response = ask(
            broker, RequestCode.GET_MAX_OFFSET, {"topic": topic, "queueId": str(queue_id)}
        )
        count += int(response.ext["offset"])
    return count


def wait_for_messages(broker: str, topic: str, count: int, seconds: float = WAIT_S) -> None:
    """Waits until the broker has stored `count` more messages of the topic than it has now."""
    wanted = count_stored(broker, topic) + count
    wait_for(lambda: count_stored(broker, topic) >= wanted, f"{count} sends to {topic}", seconds)


def wait_until_dispatched(broker: str) -> None:
    """Waits until all messages of the commit log are in their queues and in the key index."""
    wait_for(lambda: int(runtime_info(broker)["dispatchBehindBytes"]) <= 0, "the dispatch")
