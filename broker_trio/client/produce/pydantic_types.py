"""Lets pydantic read and write the JSON of an annotation.

The result is that of pydantic's `TypeAdapter`, with two additions. Without them, pydantic would
not read back some of the values that it has written:

- A field is also found under its name, if pydantic would look only for its alias.
- In `Wide | Narrow`, where `Wide` only adds fields with defaults, a `Narrow` stays a `Narrow`.
"""

import dataclasses
import importlib
import inspect
import json
import warnings
from collections.abc import Callable, Iterable
from functools import cached_property
from typing import Any, final

import msgspec

from broker_trio.client.produce.aliases import AliasRules, find_alias_rules, merge_keys
from broker_trio.client.produce.annotations import (
    cache_by_annotation,
    is_model,
    is_pydantic_dataclass,
    join_members,
    list_members,
    name_annotation,
    read_fields,
    walk_annotation,
)
from broker_trio.installation import install_hint


@final
class PydanticJson:
    """The JSON of one annotation. Raises `TypeError` if pydantic does not support it."""

    def __init__(self, kind: Any) -> None:
        self._kind = kind
        self._validate: Callable[..., Any]
        self._dump: Callable[..., bytes]
        if is_model(kind):  # through its own methods, which it may override
            self._validate = kind.model_validate_json
            self._dump = lambda value, **options: value.model_dump_json(**options).encode()
        else:
            adapter = _make_adapter(_put_narrow_members_first(kind))
            self._validate = adapter.validate_json
            self._dump = adapter.dump_json

    @cached_property
    def _rules(self) -> AliasRules:
        """Found at the first message, when all forward references are defined."""
        return find_alias_rules(self._kind)

    @cached_property
    def _unread_keys(self) -> list[bytes]:
        return [msgspec.json.encode(name) for name in self._rules.unread_names]

    @cached_property
    def _can_read_names(self) -> bool:
        if "by_name" in inspect.signature(self._validate).parameters:
            return True
        warnings.warn(
            f"a body for {name_annotation(self._kind)} has a field's name in place of its alias, "
            f"which pydantic ignores before 2.11: {install_hint('pydantic>=2.11')}",
            stacklevel=2,
        )
        return False

    def decode(self, body: bytes) -> Any:
        """The validated value. Raises pydantic's `ValidationError`."""
        if not (any(key in body for key in self._unread_keys) and self._can_read_names):
            return self._validate(body)
        try:
            value = self._validate(body)
        except ValueError:
            return self._validate(body, by_name=True)
        # pydantic has either ignored the name, or read it as a field of another type.
        try:
            by_name = self._validate(body, by_name=True)
        except ValueError:
            return value
        return max(value, by_name, key=self._count_given_fields)

    def _count_given_fields(self, value: Any) -> int:
        given = self._dump(value, exclude_defaults=True, warnings=False, fallback=repr)
        return _count_keys(json.loads(given))

    def encode(self, value: Any, *, prefers_aliases: bool) -> bytes:
        """The value's JSON. If pydantic reads both names and aliases, `prefers_aliases` decides."""
        rules = self._rules
        if not rules.has_aliases or (rules.reads_default and not prefers_aliases):
            return self._dump(value)
        aliased = self._dump(value, by_alias=True)
        if not rules.unread_aliases:
            return aliased
        named = self._dump(value, by_alias=False)
        merged = merge_keys(json.loads(named), json.loads(aliased), rules)
        return json.dumps(merged, ensure_ascii=False, separators=(",", ":")).encode()


@cache_by_annotation
def json_of(kind: Any) -> PydanticJson:
    return PydanticJson(kind)


def _make_adapter(kind: Any) -> Any:
    try:
        pydantic = importlib.import_module("pydantic")
        try:
            return pydantic.TypeAdapter(kind)
        except pydantic.PydanticUserError as error:
            raise TypeError(error.message) from error
    except (ImportError, AttributeError) as error:
        raise TypeError(f"{kind!r} needs pydantic 2: {install_hint('pydantic>=2')}") from error


def _count_keys(value: object) -> int:
    if isinstance(value, dict):
        return len(value) + sum(map(_count_keys, value.values()))
    return sum(map(_count_keys, value)) if isinstance(value, list) else 0


def _put_narrow_members_first(kind: Any) -> Any:
    """The union with each member before those that have all its fields and more.

    Of the members that fit equally, pydantic takes the first. So in any other order it would never
    choose the narrow one.
    """
    members = list_members(kind)
    ordered: list[Any] = []
    for member in members:
        wider = (at for at, earlier in enumerate(ordered) if _is_narrower(member, earlier))
        ordered.insert(next(wider, len(ordered)), member)
    return kind if ordered == members else join_members(ordered)


def _is_narrower(kind: Any, other: Any) -> bool:
    names = _list_field_names(kind)
    is_record = bool(names) or is_model(kind) or dataclasses.is_dataclass(kind)
    return is_record and names < _list_field_names(other)


def _list_field_names(kind: Any) -> set[str]:
    return {name for part in walk_annotation(kind) for name in read_fields(part)}


def make_value_validator(kind: Any) -> Callable[[Any], Any]:
    """A function that validates a Python value. It raises pydantic's `ValidationError`."""
    validate: Callable[[Any], Any] = _make_adapter(kind).validate_python
    return validate


def validate_dataclasses(value: Any) -> None:
    """Validate the pydantic dataclasses in a value of msgspec's, which creates them unchecked.

    Raises pydantic's `ValidationError`.
    """
    for part in _list_contents(value):
        validate_dataclasses(part)
    kind: type = type(value)
    if is_pydantic_dataclass(kind):
        fields = dataclasses.fields(value)
        # For a missing field, msgspec has filled in the default, which may be a `Field(…)`.
        given = {
            field.name: getattr(value, field.name)
            for field in fields
            if field.init and getattr(value, field.name) is not field.default
        }
        valid = _find_python_validator(kind)(given)
        for field in fields:
            object.__setattr__(value, field.name, getattr(valid, field.name))


@cache_by_annotation
def _find_python_validator(kind: type) -> Callable[[dict[str, Any]], Any]:
    validate = _make_adapter(kind).validate_python
    options = {"by_name": True} if "by_name" in inspect.signature(validate).parameters else {}
    return lambda fields: validate(fields, strict=False, **options)  # strictly, a dict is refused


def _list_contents(value: Any) -> Iterable[Any]:
    if isinstance(value, msgspec.Struct):
        return msgspec.structs.astuple(value)
    if dataclasses.is_dataclass(value):
        return [getattr(value, field.name) for field in dataclasses.fields(value)]
    if isinstance(value, dict):
        return value.values()
    return value if isinstance(value, list | tuple | set | frozenset) else ()
