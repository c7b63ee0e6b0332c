"""A message's body gives a value or `BodyUnreadable`, whichever library reads its type."""

import dataclasses
import random
from datetime import datetime
from decimal import Decimal
from typing import Annotated, Any, Literal

import cbor2
import msgspec
import pydantic
import pytest

from broker_trio import BodyUnreadable, Json, Msgpack, Pydantic
from broker_trio.worker.plain_payloads import make_plain_decoder
from tests.fuzz.mutate import forge, hunt, survives
from tests.seeds import short_and_long


class Line(pydantic.BaseModel):
    item_name: str = pydantic.Field(default="", alias="itemName")
    price: Decimal
    weight: float = 0.0


class Placed(pydantic.BaseModel):
    kind: Literal["placed"]
    at: datetime
    lines: list[Line]
    notes: Any = None


class Cancelled(pydantic.BaseModel):
    kind: Literal["cancelled"]


@pydantic.dataclasses.dataclass
class Stock:
    count: Annotated[int, pydantic.Field(ge=0)]
    notes: Any = None


class Envelope(msgspec.Struct):
    """msgspec reads it, and hands a part to pydantic."""

    lines: list[Line]
    stock: Stock
    notes: Any = None


@dataclasses.dataclass
class Narrow:
    kind: str
    notes: Any


@dataclasses.dataclass
class Wide:
    kind: str
    at: datetime
    notes: Any = None


@dataclasses.dataclass
class Count:
    count: int


@dataclasses.dataclass
class Delivery:
    """msgspec refuses the union, so this is read part by part."""

    stock: Count | Narrow
    notes: Any = None


BODY = {
    "kind": "placed",
    "at": "2027-01-31T09:00:00Z",
    "lines": [{"item_name": "tea", "price": "1.50", "weight": 0.5}],
    "stock": {"count": 3},
    "notes": {"gift": [1, 2.5, "yes"]},
}
KINDS = {
    "builtins": dict[str, Any],
    "dataclass": Wide,
    "model": Placed,
    "union of models": Annotated[Placed | Cancelled, pydantic.Field(discriminator="kind")],
    "struct with models": Envelope,
}
CODECS = {
    **{f"JSON of {name}": (Json(kind), msgspec.json) for name, kind in KINDS.items()},
    **{f"MessagePack of {name}": (Msgpack(kind), msgspec.msgpack) for name, kind in KINDS.items()},
    "pydantic": (Pydantic(Placed), msgspec.json),
    "best fit": (Json(Narrow | Wide), msgspec.json),
    "best fit of both libraries": (Json(Placed | Envelope), msgspec.json),
    "union in a field": (Json(Delivery), msgspec.json),
}
PLAIN_KINDS = {
    "text": str,
    "msgspec's constraint": Annotated[str, msgspec.Meta(max_length=8)],
    "pydantic's constraint": Annotated[bytes, pydantic.Field(max_length=8)],
    "choice": Literal["paid", "new"],
}


def encode_any(module, value):
    try:
        return module.encode(value)
    except OverflowError:  # MessagePack has no such integer.
        return cbor2.dumps(value)


@short_and_long(1, 100, 10_000)
@pytest.mark.parametrize("name", CODECS)
def test_forged_body_is_a_value_or_unreadable(name, seed, rounds):
    rng = random.Random(seed)
    codec, module = CODECS[name]
    forged = (forge(rng, BODY, lambda value: encode_any(module, value)) for _ in range(rounds))
    assert {survives(codec.decode, one, BodyUnreadable) for one in forged} == {True, False}


@pytest.mark.parametrize("name", CODECS)
def test_deeply_nested_body_is_a_value_or_unreadable(name):
    codec, module = CODECS[name]
    body = module.encode(BODY | {"notes": "NOTES"})

    def nest(depth):
        notes = b"[" * depth + b"]" * depth if module is msgspec.json else b"\x91" * depth + b"\0"
        return body.replace(module.encode("NOTES"), notes)

    depths = (1, 150, 400, 900, 200_000)
    assert {survives(codec.decode, nest(one), BodyUnreadable) for one in depths} == {True, False}


@short_and_long(1, 300, 10_000)
@pytest.mark.parametrize("name", PLAIN_KINDS)
def test_mutated_plain_payload_is_a_value_or_unreadable(name, seed, rounds):
    decode = make_plain_decoder(PLAIN_KINDS[name])
    assert all(hunt(decode, [b"paid", b'"new"'], rounds, seed, BodyUnreadable))
