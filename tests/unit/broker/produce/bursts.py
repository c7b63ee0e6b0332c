"""Makes frames of sends, and feeds them to a broker in bursts and one by one."""

from collections.abc import Sequence
from typing import Any, NamedTuple

import trio
import trio.testing

from broker_trio.wire.frames.command import Command, Serialize
from broker_trio.wire.frames.serialize import encode
from tests.unit.broker.fakes import Producer, running

KEY = "7F0000010A5C18B4AAC2332F1E9C{:04X}"


def frame(
    number: int,
    *,
    queue: str = "0",
    body: bytes = b"body",
    properties: str = "UNIQ_KEY\x01{key}\x02WAIT\x01true\x02TAGS\x01t\x02",
    key: str | None = None,
    topic: str = "T",
    flag: int = 0,
    serialize: Serialize = Serialize.ROCKETMQ,
    typed: bool = False,
    **other: str,
) -> bytes:
    """One SEND_MESSAGE_V2; `other`: header fields by their letters. `typed`: numbers as numbers."""
    fields = {
        "a": "group", "b": topic, "c": "TBW102", "d": "4", "e": queue, "f": "0",
        "g": str(1_795_406_085_000 + number), "h": "0",
        "i": properties.format(key=key if key is not None else KEY.format(number)),
        "j": "0", "k": "false", "m": "false", "n": "broker-a", **other,
    }  # fmt: skip
    if typed:
        numbers = {name: int(fields[name]) for name in "deghj" if fields[name].isdigit()}
        fields |= numbers | {name: fields[name] == "true" for name in "km"}
    return encode(Command(310, number, flag, fields, body, serialize=serialize))


class Fed(NamedTuple):
    """What a broker made of frames."""

    responses: bytes
    log: bytes
    bursts: int
    error: str


async def feed(reads: Sequence[bytes], *, bursts: bool, queues: int = 4) -> Fed:
    """Give reads to a connection of a fresh broker."""
    async with running() as broker:
        producer = Producer(broker, bursts=bursts, queues=queues)
        for data in reads:
            producer.send(data)
        error = " ".join(producer.stats.protocol_errors)
        stats, log = producer.stats, broker.store.log
        assert error or stats.frames_in == sum(s.count for s in stats.by_code.values())
        broker.store.index.catch_up()
        assert broker.store.dispatched_to() == log.max_offset
        return Fed(
            producer.responses(), log.read_nowait(0, log.max_offset), producer.bursts(), error
        )


def compare(reads: Sequence[bytes], queues: int = 4) -> Fed:
    """Feed both ways, each in a loop of its own; the one with bursts, once they agree."""

    async def main() -> tuple[Fed, Fed]:
        together = await feed(reads, bursts=True, queues=queues)
        return together, await feed(reads, bursts=False, queues=queues)

    together, alone = trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
    assert alone.bursts == 0
    assert together.log == alone.log
    assert together.responses == alone.responses
    assert together.error == alone.error
    return together


def learnt(**how: Any) -> bytes:
    """Some usual frames."""
    return b"".join(frame(number, **how) for number in range(20))


JSON: dict[str, Any] = {"serialize": Serialize.JSON}
CBOR: dict[str, Any] = {"serialize": Serialize.CBOR}
TYPED: dict[str, Any] = CBOR | {"typed": True}
CODECS: list[dict[str, Any]] = [{}, JSON, CBOR, TYPED]
