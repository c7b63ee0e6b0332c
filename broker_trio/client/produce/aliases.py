"""Writes and reads pydantic models so that fields with aliases are read back as they were sent.

By default pydantic writes a field's name and reads only its alias. The library is not imported:
this module looks at `model_fields` and `model_config`.
"""

import inspect
from collections.abc import Iterator
from functools import lru_cache
from typing import Any, Final, NamedTuple, get_args

MODELS_CACHED_MAX: Final = 1_024


class AliasRules(NamedTuple):
    """Which forms of its own JSON a model, with its nested models, can read back.

    `reads_default`: what pydantic writes by default. `reads_aliases`: what it writes with
    `by_alias=True`. `needs_names`: reading the default form needs `by_name=True`.
    """

    reads_default: bool
    reads_aliases: bool
    needs_names: bool


def is_model(kind: object) -> bool:
    """Whether it is a pydantic 2 model or one of its instances."""
    return hasattr(kind, "model_validate_json")


def dump_model(value: Any, *, prefers_aliases: bool) -> bytes:
    """The model's JSON. If it reads back both forms, `prefers_aliases` decides."""
    kind: Any = type(value)
    rules = _find_rules(kind)
    if rules.reads_aliases and (prefers_aliases or not rules.reads_default):
        text: str = value.model_dump_json(by_alias=True)
    else:
        text = value.model_dump_json()
    return text.encode()


def load_model(model: Any, body: bytes) -> Any:
    """The validated model. Raises pydantic's `ValidationError`."""
    if _find_rules(model).needs_names:
        return model.model_validate_json(body, by_name=True)
    return model.model_validate_json(body)


@lru_cache(MODELS_CACHED_MAX)
def _find_rules(model: Any) -> AliasRules:
    reads_default = reads_aliases = True
    has_aliases = False
    for one in _walk_models(model, set()):
        config = one.model_config
        for name, field in one.model_fields.items():
            alias = field.serialization_alias or name
            accepted = _list_accepted_keys(name, field.validation_alias, config)
            has_aliases |= alias != name
            reads_aliases &= alias in accepted
            reads_default &= (alias if config.get("serialize_by_alias") else name) in accepted
    can_take_names = "by_name" in inspect.signature(model.model_validate_json).parameters  # 2.11
    return AliasRules(
        reads_default, reads_aliases and has_aliases, can_take_names and not reads_default
    )


def _walk_models(kind: Any, seen: set[type]) -> Iterator[Any]:
    """Each model in an annotation, and those in their fields."""
    if isinstance(kind, type) and hasattr(kind, "model_rebuild") and kind not in seen:
        seen.add(kind)
        model: Any = kind
        model.model_rebuild(raise_errors=False)  # resolves forward references, if it has any
        yield model
        for field in model.model_fields.values():
            yield from _walk_models(field.annotation, seen)
    for argument in get_args(kind):
        yield from _walk_models(argument, seen)


def _list_accepted_keys(name: str, alias: Any, config: Any) -> list[object]:
    """Return a field's JSON keys. `alias` is None, text, an `AliasPath` or `AliasChoices`."""
    if alias is None or config.get("validate_by_alias") is False:
        return [name]
    paths = [getattr(one, "path", [one]) for one in getattr(alias, "choices", [alias])]
    keys = [path[0] for path in paths if len(path) == 1]
    by_name = config.get("populate_by_name") or config.get("validate_by_name")
    return [*keys, name] if by_name else keys
