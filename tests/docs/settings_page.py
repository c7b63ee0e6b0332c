"""Generates docs/reference/settings.md from the structs of the settings and their comments."""

import inspect
import typing
from collections.abc import Iterator

import msgspec

from broker_trio.cli.servers.config_example import read_comments, struct_of, toml_text
from tests.docs.markdown import codes, page_of, paragraphs, prose, table

INTRODUCTION = """\
Every setting of brokers, nameservers, proxies, the console and the canary, with its default.
A name ends in its unit.
[Configuration](../configuration.md) explains the files, the values and the environment variables.
In an [inventory](../operating/inventory.md), put them into `broker_settings` or \
`nameserver_settings`."""


def sections(config: msgspec.Struct, name: str = "") -> Iterator[tuple[str, msgspec.Struct]]:
    """The top level and each TOML table below it."""
    yield name, config
    for field in msgspec.structs.fields(config):
        if isinstance(value := getattr(config, field.name), msgspec.Struct):
            yield from sections(value, f"{name}.{field.encode_name}".lstrip("."))


def rows(config: msgspec.Struct) -> Iterator[list[str]]:
    comments = read_comments(type(config))
    hints = typing.get_type_hints(type(config))
    for field in msgspec.structs.fields(config):
        if isinstance(value := getattr(config, field.name), msgspec.Struct):
            continue
        meaning = [prose(comments.get(field.name, ""))]
        if typing.get_origin(kind := hints[field.name]) is typing.Literal:
            meaning.append("one of " + ", ".join(f"`{each}`" for each in typing.get_args(kind)))
        yield [f"`{field.encode_name}`", f"`{toml_text(value)}`", "; ".join(filter(None, meaning))]


def page() -> str:
    blocks, seen, of_broker = [INTRODUCTION], [], []
    for role in ("broker", "nameserver", "proxy", "console", "canary"):
        for name, config in sections(struct_of(role)()):
            blocks.append(f"### `[{name}]`" if name else f"## {role.capitalize()}")
            if (name, config) in seen:
                blocks.append(f"The same as [the broker's](#{name}).")
                continue
            seen.append((name, config))
            blocks += paragraphs(inspect.cleandoc(type(config).__doc__ or ""))
            found = list(rows(config))
            shared = [row for row in found if (name, row) in of_broker]
            own = [row for row in found if row not in shared]
            blocks.append(table(["setting", "default", "meaning"], own))
            if shared:
                names = codes(row[0].strip("`") for row in shared)
                blocks.append(f"As for [the broker](#{name or 'broker'}): {names}.")
            if role == "broker":
                of_broker += ((name, row) for row in found)
    return page_of("Settings", blocks)
