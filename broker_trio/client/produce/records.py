"""Describes and builds the classes that msgspec reads field by field, whatever their fields' types.

These are structs, dataclasses, typed dicts and named tuples. msgspec's own description fails for a
class with a field that it cannot read, such as `Card | Sepa`.
"""

import dataclasses
from typing import (
    Any,
    Final,
    Literal,
    NamedTuple,
    NotRequired,
    Required,
    TypeVar,
    get_args,
    get_origin,
)

import msgspec

from broker_trio.client.produce.annotations import is_pydantic_dataclass, read_fields

_QUALIFIERS: Final = (Required, NotRequired, Final)


class RecordField(NamedTuple):
    """`key` is the field's name in a body."""

    name: str
    key: str
    kind: Any
    is_required: bool

    @property
    def is_literal(self) -> bool:
        return get_origin(self.kind) is Literal


def list_record_fields(kind: Any) -> list[RecordField] | None:
    """The fields of such a class; None for other annotations, or if a field's type is unknown."""
    origin = get_origin(kind) or kind
    if not isinstance(origin, type) or is_pydantic_dataclass(origin):
        return None
    hints = read_fields(origin)
    required = _find_required(origin, hints)
    if required is None or required.keys() != hints.keys():  # as with an `InitVar`
        return None
    keys = {}
    if issubclass(origin, msgspec.Struct):
        keys = dict(zip(origin.__struct_fields__, origin.__struct_encode_fields__, strict=True))
    arguments = dict(zip(getattr(origin, "__parameters__", ()), get_args(kind), strict=False))
    fields = []
    for name, is_required in required.items():
        hint = hints[name]
        while get_origin(hint) in _QUALIFIERS:
            (hint,) = get_args(hint)
        try:
            hint = _fill_type_variables(hint, arguments)
        except KeyError:
            return None
        fields.append(RecordField(name, keys.get(name, name), hint, is_required))
    return fields


def _find_required(kind: Any, hints: dict[str, Any]) -> dict[str, bool] | None:
    """Whether a body must have each field, in the order of the fields."""
    if issubclass(kind, msgspec.Struct):
        # Without hints a name is not defined, for which `fields` would raise.
        return {one.name: one.required for one in msgspec.structs.fields(kind)} if hints else {}
    if dataclasses.is_dataclass(kind):
        return {
            one.name: one.default is one.default_factory is dataclasses.MISSING
            for one in dataclasses.fields(kind)
        }
    if hasattr(kind, "__required_keys__"):  # which overlooks qualifiers that are written as text
        return {
            name: get_origin(hint) is Required
            or (name in kind.__required_keys__ and get_origin(hint) is not NotRequired)
            for name, hint in hints.items()
        }
    if hasattr(kind, "_field_defaults"):
        return {name: name not in kind._field_defaults for name in kind._fields}
    return None


def _fill_type_variables(hint: Any, arguments: dict[Any, Any]) -> Any:
    """Raises `KeyError` for a variable without an argument."""
    if isinstance(hint, TypeVar):
        return arguments[hint]
    variables = getattr(hint, "__parameters__", ()) if get_origin(hint) else ()
    return hint[tuple(arguments[one] for one in variables)] if variables else hint


def read_layout(kind: Any) -> dict[str, Any]:
    """The options with which a struct is laid out in a body as this class is."""
    origin = get_origin(kind) or kind
    if not issubclass(origin, msgspec.Struct):
        return {"array_like": issubclass(origin, tuple)}
    names = ("array_like", "forbid_unknown_fields", "tag", "tag_field")
    return {name: getattr(origin.__struct_config__, name) for name in names}


def build_record(kind: Any, values: dict[str, Any]) -> Any:
    """An instance with these values, and defaults for the rest. Raises what its class raises."""
    origin = get_origin(kind) or kind
    if not dataclasses.is_dataclass(origin):
        return origin(**values)
    # As msgspec does, since `__init__` need not take every field.
    record: Any = object.__new__(origin)  # type: ignore[arg-type]
    for field in dataclasses.fields(origin):
        if field.name in values:
            value = values[field.name]
        elif field.default_factory is not dataclasses.MISSING:
            value = field.default_factory()
        else:
            value = field.default
        object.__setattr__(record, field.name, value)
    if hasattr(record, "__post_init__"):
        record.__post_init__()
    return record
