"""Reads JSON part by part, for an annotation that msgspec refuses because of a union inside it.

    Order(id: str, method: Card | Sepa)       msgspec cuts the body into its fields, unread
       ├─ id       str                        each is then read as a body of its own,
       └─ method   Card | Sepa                and this one by unions.py

Lists, sets, tuples and dicts are cut into their items in the same way.
"""

from collections import abc
from collections.abc import Callable, Sequence
from functools import cache
from types import GenericAlias
from typing import Annotated, Any, Final, NamedTuple, get_args, get_origin

import msgspec
from msgspec import Raw

from broker_trio.client.errors import BodyUnreadable
from broker_trio.client.produce.annotations import unwrap_annotation
from broker_trio.client.produce.records import (
    RecordField,
    build_record,
    list_record_fields,
    read_layout,
)

Decode = Callable[[bytes], Any]
ReadPart = Callable[[int, Raw, str], Any]
"""Takes the number of a part's annotation, its JSON, and its name for errors."""

_COLLECTIONS: Final[dict[object, type]] = {
    list: list,
    set: set,
    frozenset: frozenset,
    tuple: tuple,
    abc.Collection: list,
    abc.Sequence: list,
    abc.MutableSequence: list,
    abc.Set: set,
    abc.MutableSet: set,
}
_MAPPINGS: Final = (dict, abc.Mapping, abc.MutableMapping)
_ITEM: Final = "an item"  # no position, so that equal mistakes give equal causes


class SplitAnnotation(NamedTuple):
    """msgspec reads a body as `outline`, and `join` makes the value of that and of the `parts`."""

    parts: Sequence[Any]
    outline: Any
    join: Callable[[Any, ReadPart], Any]


def split_annotation(kind: Any) -> SplitAnnotation | None:
    """None unless it is a container with arguments, or a class that records.py describes."""
    bare, metadata = unwrap_annotation(kind)
    fields = list_record_fields(bare)
    if fields:
        return _split_record(bare, fields)
    split = _split_container(get_origin(bare), get_args(bare))
    if split is not None and metadata:  # such as a least length
        return split._replace(outline=Annotated[split.outline, *metadata])
    return split


def _split_container(origin: Any, arguments: tuple[Any, ...]) -> SplitAnnotation | None:
    def join_mapping(items: dict[Any, Raw], read: ReadPart) -> object:
        return {key: read(0, item, _ITEM) for key, item in items.items()}

    def join_tuple(items: tuple[Raw, ...], read: ReadPart) -> object:
        return tuple(read(number, item, _ITEM) for number, item in enumerate(items))

    def join_collection(items: list[Raw], read: ReadPart) -> object:
        return _COLLECTIONS[origin](read(0, item, _ITEM) for item in items)

    if not arguments:
        return None
    if origin in _MAPPINGS:
        return SplitAnnotation(arguments[1:], GenericAlias(dict, (arguments[0], Raw)), join_mapping)
    if origin is tuple and ... not in arguments:
        return SplitAnnotation(arguments, GenericAlias(tuple, (Raw,) * len(arguments)), join_tuple)
    if origin in _COLLECTIONS:
        return SplitAnnotation(arguments[:1], list[Raw], join_collection)
    return None


def _split_record(kind: Any, fields: list[RecordField]) -> SplitAnnotation:
    # A typed dict's keys need not be identifiers. No JSON is empty, so `Raw()` marks an absence.
    keys = {f"field_{number}": field.key for number, field in enumerate(fields)}
    declared = [
        (name, Raw) if field.is_required else (name, Raw, Raw())
        for name, field in zip(keys, fields, strict=True)
    ]
    outline = msgspec.defstruct("Outline", declared, kw_only=True, rename=keys, **read_layout(kind))
    # A wrong member of a union then fails at its `Literal`, before it reads any nested union.
    in_order = sorted(enumerate(fields), key=lambda numbered: not numbered[1].is_literal)

    def join(cut: msgspec.Struct, read: ReadPart) -> object:
        given = msgspec.structs.astuple(cut)
        values = {
            field.name: read(number, given[number], f"field {field.key}")
            for number, field in in_order
            if len(given[number])
        }
        return build_record(kind, values)

    return SplitAnnotation([field.kind for field in fields], outline, join)


def make_split_decoder(split: SplitAnnotation, make_decoder: Callable[[Any], Decode]) -> Decode:
    """`make_decoder` is called for each part at its first use, since a class may contain itself."""
    cut = msgspec.json.Decoder(split.outline).decode

    @cache
    def find_decoder(number: int) -> Decode:
        return make_decoder(split.parts[number])

    def read(number: int, part: Raw, name: str) -> object:
        try:
            return find_decoder(number)(bytes(part))
        except BodyUnreadable as error:
            raise BodyUnreadable(f"in {name}: {error}") from error

    def decode(body: bytes) -> Any:
        outline = cut(body)
        try:
            return split.join(outline, read)
        except BodyUnreadable:
            raise
        except (TypeError, ValueError) as error:  # of a `__post_init__`, as msgspec reports them
            raise msgspec.ValidationError(str(error)) from error

    return decode
