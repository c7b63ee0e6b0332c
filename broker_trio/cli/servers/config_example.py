"""Prints a server's configuration file with every key, its default and its meaning.

    class PullSection(Struct):              [pull]
        "Pulling and long polling."    ──▶  # Pulling and long polling.
        hold_ms_max: int = 25_000  # …      #hold_ms_max = 25000   # …

The text comes from the structs that the server reads and from their fields' comments, so that it
is never out of date. Keys are commented out: a missing key has the default of the version that
reads the file. The name of a key without a comment holds its unit.
"""

import inspect
import re
import textwrap
import typing
from typing import Final

import msgspec
import tomli_w

from broker_trio.broker.config import BrokerConfig
from broker_trio.canary.config import CanaryConfig
from broker_trio.console.config import ConsoleConfig
from broker_trio.namesrv.config import NameserverConfig
from broker_trio.proxy.config import ProxyConfig

WIDTH: Final = 100
FIELD: Final = re.compile(r"^((?:    # .*\n)*)    (\w+): .*?(?:  # (.*))?$", re.MULTILINE)
HEADS: Final = {
    "broker": "A broker's configuration: broker-trio broker --config FILE",
    "nameserver": "A nameserver's configuration: broker-trio nameserver --config FILE",
    "proxy": "A proxy's configuration: broker-trio proxy --config FILE",
    "canary": "The canary's configuration: broker-trio canary --config FILE",
    "console": "The console's configuration: broker-trio console --config FILE",
}


def example_of(role: str) -> str:
    """The whole file as text that ends in a newline. `role`: a key of `HEADS`."""
    lines = [f"# {HEADS[role]}", "# Every key with its default; remove the # to change one.", ""]
    lines += section_lines(struct_of(role)(), "")
    return "\n".join(lines) + "\n"


def struct_of(role: str) -> type[msgspec.Struct]:
    """The settings of the role."""
    if role == "broker":
        return BrokerConfig
    if role == "proxy":
        return ProxyConfig
    if role == "canary":
        return CanaryConfig
    if role == "console":
        return ConsoleConfig
    return NameserverConfig


def read_comments(kind: type[msgspec.Struct]) -> dict[str, str]:
    """Return each field's comment, which stands beside the field or, if it is long, above it."""
    return {
        name: beside or " ".join(line.removeprefix("    # ") for line in above.splitlines())
        for above, name, beside in FIELD.findall(inspect.getsource(kind))
    }


def section_lines(config: msgspec.Struct, section: str) -> list[str]:
    """One table: its heading, description and keys; then the tables inside it."""
    kind = type(config)
    lines = [f"[{section}]"] if section else []
    for paragraph in inspect.cleandoc(kind.__doc__ or "").split("\n\n"):
        text = " ".join(paragraph.split())
        lines += textwrap.wrap(text, WIDTH, initial_indent="# ", subsequent_indent="# ")
    comments = read_comments(kind)
    inner: list[str] = []
    for field in msgspec.structs.fields(kind):
        value = getattr(config, field.name)
        if isinstance(value, msgspec.Struct):
            name = f"{section}.{field.encode_name}" if section else field.encode_name
            inner += ["", *section_lines(value, name)]
        else:
            key = f"#{field.encode_name} = {toml_text(value)}"
            lines += key_lines(key, comments.get(field.name, ""), field.type)
    return lines + inner


def key_lines(key: str, comment: str, kind: object) -> list[str]:
    """A key with its meaning beside it, or above it where the line would be too long."""
    if typing.get_origin(kind) is typing.Literal:
        words = f"one of {', '.join(map(str, typing.get_args(kind)))}"
        comment = f"{comment}; {words}" if comment else words
    line = f"{key}  # {comment}" if comment else key
    if len(line) <= WIDTH:
        return [line]
    above = textwrap.wrap(comment, WIDTH, initial_indent="# ", subsequent_indent="# ")
    return [*above, key]


def toml_text(value: object) -> str:
    """A default as TOML, on one line so that one # comments it out.

    `tomli_w` would give each entry of a list a line, and an empty table a heading.
    """
    if isinstance(value, tuple):
        return f"[{', '.join(map(toml_text, value))}]"
    if value == {}:
        return "{}"
    return tomli_w.dumps({"key": value}).removeprefix("key = ").rstrip()
