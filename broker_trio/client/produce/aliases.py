"""Finds the keys under which pydantic's fields are written, so that they are read back.

By default pydantic writes a field's name and reads only its alias, and a field may have one alias
for writing and another for reading.
"""

from typing import Any, NamedTuple

from broker_trio.client.produce.annotations import (
    read_config,
    read_fields,
    read_pydantic_fields,
    walk_annotation,
)


class AliasRules(NamedTuple):
    """What the aliases in an annotation, with its nested classes, mean for its JSON."""

    has_aliases: bool  # whether `by_alias=True` writes a key that is read back
    unread_aliases: frozenset[tuple[str, str]]  # name and alias, where it writes one that is not
    unread_names: frozenset[str]  # the names that are read only with `by_name=True`
    reads_default: bool  # whether pydantic reads what it writes by default


def find_alias_rules(kind: Any) -> AliasRules:
    has_aliases, reads_default = False, True
    unread_aliases, unread_names = set(), set()
    for part in walk_annotation(kind):
        config = read_config(part)
        fields = read_pydantic_fields(part)
        for name, field in fields.items():
            alias = field.serialization_alias or name
            accepted = _list_accepted_keys(name, field.validation_alias, config)
            default = alias if config.get("serialize_by_alias") else name
            reads_default &= default in accepted
            if name not in accepted:
                unread_names.add(name)
            if alias in accepted:
                has_aliases |= alias != name
            elif alias != default:
                unread_aliases.add((name, alias))
        # pydantic also applies aliases to a plain dataclass, which msgspec writes by its names.
        if isinstance(part, type) and not fields and any(map(_sets_alias, walk_annotation(part))):
            unread_names.update(read_fields(part))
    return AliasRules(
        has_aliases, frozenset(unread_aliases), frozenset(unread_names), reads_default
    )


def _sets_alias(part: Any) -> bool:
    return "alias_generator" in read_config(part) or bool(getattr(part, "validation_alias", None))


def _list_accepted_keys(name: str, alias: Any, config: Any) -> list[object]:
    """Return a field's JSON keys. `alias` is None, text, an `AliasPath` or `AliasChoices`."""
    if alias is None or config.get("validate_by_alias") is False:
        return [name]
    paths = [getattr(one, "path", [one]) for one in getattr(alias, "choices", [alias])]
    keys = [path[0] for path in paths if len(path) == 1]
    by_name = config.get("populate_by_name") or config.get("validate_by_name")
    return [*keys, name] if by_name else keys


def merge_keys(named: Any, aliased: Any, rules: AliasRules) -> Any:
    """Join two dumps of one value: each field gets its alias, unless that is not read back."""
    if not isinstance(aliased, list | dict) or type(named) is not type(aliased):
        return aliased
    if len(named) != len(aliased):  # a serializer of the application tells the two apart
        return aliased
    if isinstance(aliased, list):
        return [merge_keys(*items, rules) for items in zip(named, aliased, strict=True)]
    merged = {}
    for name, alias in zip(named, aliased, strict=True):
        key = name if (name, alias) in rules.unread_aliases else alias
        merged[key] = merge_keys(named[name], aliased[alias], rules)
    return merged
