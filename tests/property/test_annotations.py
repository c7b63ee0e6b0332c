"""Any annotation is read as its library alone reads it, and what is sent is read back."""

import msgspec
import pydantic
import pytest
from hypothesis import given
from hypothesis import strategies as st
from pydantic import AliasChoices, AliasPath, Field
from pydantic.alias_generators import to_camel

from broker_trio import BodyUnreadable, Json, Msgpack, Pydantic
from broker_trio.client.produce.codecs import encode_typed
from broker_trio.worker.plain_payloads import make_plain_decoder
from broker_trio.worker.signatures import read_signature
from tests.property.annotations import (
    JUNK,
    make_union,
    msgspec_shapes,
    name_class,
    pydantic_shapes,
)

pytestmark = pytest.mark.medium


def read(decode, body, refusal):
    """The value as text, which tells apart types that compare equal."""
    try:
        return repr(decode(body))
    except refusal:
        return "refused"


def make_handlers_decoder(kind):
    def handle(payload): ...

    handle.__annotations__["payload"] = kind
    return read_signature(handle, None).decode


def draw_bodies(data, shape):
    return [*data.draw(st.lists(shape.bodies, min_size=8, max_size=8)), data.draw(JUNK)]


@given(pydantic_shapes(), st.data())
def test_pydantics_annotations_are_read_as_by_pydantic_alone(shape, data):
    if shape.members:  # The other orders have the test below.
        shape = make_union(sorted(shape.members, key=lambda member: len(member.names)))
    alone = pydantic.TypeAdapter(shape.kind).validate_json
    decoders = Json(shape.kind).decode, Pydantic(shape.kind).decode
    if make_plain_decoder(shape.kind) is None:  # A handler gets text and bytes without JSON.
        decoders += (make_handlers_decoder(shape.kind),)
    of_msgpack = Msgpack(shape.kind).decode
    for value in draw_bodies(data, shape):
        body = msgspec.json.encode(value)
        expected = read(alone, body, pydantic.ValidationError)
        for decode in decoders:
            assert read(decode, body, BodyUnreadable) == expected
        assert read(of_msgpack, msgspec.msgpack.encode(value), BodyUnreadable) == expected


@given(msgspec_shapes(), st.data())
def test_msgspecs_annotations_are_read_as_by_msgspec_alone(shape, data):
    pairs = [(msgspec.json, Json(shape.kind).decode), (msgspec.msgpack, Msgpack(shape.kind).decode)]
    if make_plain_decoder(shape.kind) is None:
        pairs.append((msgspec.json, make_handlers_decoder(shape.kind)))
    for value in draw_bodies(data, shape):
        for library, decode in pairs:
            body = library.encode(value)
            expected = read(library.Decoder(shape.kind).decode, body, msgspec.ValidationError)
            assert read(decode, body, BodyUnreadable) == expected


def define(family, names, defaults, config=None):
    namespace = {"__annotations__": dict.fromkeys(names, int), **defaults}
    if family == "struct":
        return type(name_class(), (msgspec.Struct,), namespace, kw_only=True)
    if family == "model":
        return type(name_class(), (pydantic.BaseModel,), namespace | {"model_config": config or {}})
    plain = type(name_class(), (), namespace)
    return pydantic.dataclasses.dataclass(plain, config=config, kw_only=True)


@given(st.lists(st.frozensets(st.sampled_from("abc")), min_size=2, unique=True), st.data())
def test_members_with_different_fields_are_read_back_in_any_order(fields_of_members, data):
    """pydantic alone reads a member as an earlier one that only adds fields with defaults."""
    values = []
    for names in map(sorted, fields_of_members):
        family = data.draw(st.sampled_from(["model", "model", "dataclass", "struct"]))
        defaults = {name: 0 for name in names if data.draw(st.booleans())}
        values.append(define(family, names, defaults)(**dict.fromkeys(names, 1)))
    union = type(values[0])
    for value in values[1:]:
        union |= type(value)
    decode = make_handlers_decoder(union)
    assert [decode(encode_typed(value)) for value in values] == values


def list_aliases(name):
    """Each way to give a field an alias, with the key that a camelCase class writes for it."""
    return [
        ({}, to_camel(name)),
        ({"alias": name.upper()}, name.upper()),
        ({"serialization_alias": name.upper()}, name),
        ({"validation_alias": name.upper()}, name),
        ({"validation_alias": AliasPath(name.upper(), 0)}, name),
        ({"validation_alias": AliasChoices(name.upper(), to_camel(name))}, to_camel(name)),
    ]


@given(st.sampled_from(["model", "dataclass"]), st.booleans(), st.data())
def test_each_field_is_read_back_and_keeps_its_key_beside_any_other(family, by_name, data):
    values = {"order_id": 1, "unit_price": 2, "line_count": 3}
    fields, expected = {}, {}
    for name, value in values.items():
        aliases, key = data.draw(st.sampled_from(list_aliases(name)))
        fields[name] = Field(data.draw(st.sampled_from([..., 0])), **aliases)
        expected[key] = value
    kind = define(
        family, values, fields, {"alias_generator": to_camel, "populate_by_name": by_name}
    )
    sent = pydantic.TypeAdapter(kind).validate_python(values, by_name=True)
    assert msgspec.json.decode(encode_typed(sent)) == expected
    assert make_handlers_decoder(kind)(encode_typed(sent)) == sent
    for codec in (Json, Msgpack, Pydantic):
        assert codec(kind).decode(codec(kind).encode(sent)) == sent
        assert codec(list[kind]).decode(codec(list[kind]).encode([sent])) == [sent]
