"""Tests the codecs of message bodies in both directions, and their errors."""

from dataclasses import dataclass
from typing import Any, Literal

import msgspec
import pydantic
import pytest

import broker_trio
from broker_trio.client.causes import shorten_cause
from broker_trio.client.errors import MessageIllegal
from broker_trio.client.produce.codecs import (
    JSON,
    RAW,
    TEXT,
    BodyUnreadable,
    Codec,
    Json,
    Msgpack,
    Pydantic,
)


class Struct(msgspec.Struct):
    number: int


@dataclass
class Data:
    number: int


class Model(pydantic.BaseModel):
    number: int


@pytest.mark.parametrize(
    ("codec", "value", "body"),
    [
        (RAW, b"\x00\xff", b"\x00\xff"),
        (TEXT, "grün", "grün".encode()),
        (JSON, {"a": [1, None]}, b'{"a":[1,null]}'),
        (Json(Struct), Struct(7), b'{"number":7}'),
        (Json(Data), Data(7), b'{"number":7}'),
        (Json(list[int]), [1, 2], b"[1,2]"),
        (Msgpack(Struct), Struct(7), b"\x81\xa6number\x07"),
        (Pydantic(Model), Model(number=7), b'{"number":7}'),
        (Json(Model), Model(number=7), b'{"number":7}'),
        (Json(list[Model]), [Model(number=7)], b'[{"number":7}]'),
        (Msgpack(Model), Model(number=7), b"\x81\xa6number\x07"),
    ],
)
def test_values_and_bodies(codec: Codec[Any], value: object, body: bytes):
    """There and back."""
    assert codec.encode(value) == body
    assert codec.decode(body) == value


@pytest.mark.parametrize(
    ("codec", "body", "message"),
    [
        (TEXT, b"\xff", "not UTF-8"),
        (JSON, b"{", "not the JSON that is expected"),
        (Json(Struct), b'{"number":"x"}', r"Expected `int`, got `str`"),
        (Msgpack(Struct), b"\xc1", "not the MessagePack"),
        (Pydantic(Model), b'{"number":"x"}', "not a Model"),
    ],
)
def test_bodies_of_another_kind(codec: Codec[Any], body: bytes, message: str):
    """One error for all codecs, with what the library says."""
    with pytest.raises(BodyUnreadable, match=message):
        codec.decode(body)


@pytest.mark.parametrize("codec", [JSON, Msgpack(object)])
def test_values_that_have_no_body(codec: Codec[Any]):
    """Reported before anything is sent."""
    with pytest.raises(MessageIllegal, match="for this body"):
        codec.encode(object())


@pytest.mark.parametrize(
    ("codec", "bodies", "cause"),
    [
        (Pydantic(Model), [b'{"number":"a"}', b'{"number":"b"}'], "Model: number: int_parsing"),
        (Pydantic(Model), [b"one", b"{ two"], "not a Model: json_invalid"),
        (Json(list[Model]), [b"[{}]", b'[{"number":1},{}]'], "Model]: *.number: missing"),
        (Json(list[Struct]), [b"[{}]", b'[{"number":1},{}]'], "`number` - at `$[*]`"),
        (Json(Literal["new"]), [b'"a"', b'"b"'], "Invalid enum value"),
        (JSON, [b"x", b"  x"], "invalid character"),
        (TEXT, [b"\xff", b"a\xfe"], "invalid start byte"),
    ],
)
def test_one_mistake_in_different_bodies_has_one_cause(codec, bodies, cause):
    for body in bodies:
        with pytest.raises(BodyUnreadable) as raised:
            codec.decode(body)
        assert str(raised.value).endswith(cause)


def test_json_that_is_not_utf8_has_one_cause():
    """Its text depends on the version of msgspec."""
    causes = set()
    for body in (b'"\xff"', b'"a\xfe"'):
        with pytest.raises(BodyUnreadable, match="UTF-8") as raised:
            JSON.decode(body)
        causes.add(str(raised.value))
    assert len(causes) == 1


def test_a_long_cause_is_cut_after_a_word():
    assert shorten_cause("seventy " * 40) == " ".join(["seventy"] * 25) + "…"
    assert shorten_cause("x" * 300) == "x" * 200


async def test_body_without_a_codec_is_refused_with_the_one_that_works(rocketmq_simulated):
    async with rocketmq_simulated.connect() as mq:
        with pytest.raises(broker_trio.MessageIllegal, match=r"codec=broker_trio.Json\(tuple\)"):
            await mq.send("orders", (1, 2))
        await mq.send("orders", (1, 2), codec=broker_trio.Json(tuple))
