"""Generates docs/reference/api.md from the signatures and docstrings of the public Python names.

It reads the source, which has the annotations as they were written, and the attributes' docstrings.
"""

import ast
import copy
import functools
import inspect
import re
from collections.abc import Iterator
from itertools import zip_longest
from pathlib import Path
from types import ModuleType
from typing import Any
from unittest.mock import Mock

import broker_trio
import broker_trio.testing
import broker_trio.worker
from broker_trio.client import blocking, consumer_events, events
from broker_trio.client.admin.admin import Admin
from broker_trio.client.consume.batches import Batch
from broker_trio.client.consume.options import ConsumerOptions
from broker_trio.client.consume.pull import Pull, Puller
from tests.docs.markdown import page_of, paragraphs, prose, table

INTRODUCTION = """\
The signatures and docstrings of the client and the test fixtures.
The [client's guide](../client.md) and [Testing](../testing.md) have examples."""
WIDTH = 88
INTERNAL = {
    "Batch": {"split"},
    "Client": {"session", "subscribe_with"},
    "ConsumerOptions": {
        "filters", "broadcast", "hands_over", "topics", "from_where", "subscriptions", "spent",
        "is_lite", "expects_wildcard",
    },
    "DeadLetters": {"of_queue", "done_with", "mark_returned", "send", "check_not_dead_again"},
    "Delivered": {"entered", "enter", "leave", "settle", "held", "source", "chosen", "schedule"},
    "ExponentialBackoff": {"seconds_after"},
    "Durability": {"of"},
    "Limits": {"shared"},
    "Options": {
        "first_accounts", "auth", "with_secret", "broker_names", "nameserver_names",
        "store_config", "nameserver_config", "broker_config",
    },
    "RocketMQ": {"parts", "start", "serving"},
    "SqlFilter": {"kind", "only", "subscription"},
    "Subscription": {"fetch_ends", "nudge", "reset", "running_info", "end", "lose_lite_topic"},
    "Worker": {"report", "groups", "options", "abandoned", "lifespans"},
}  # fmt: skip
"""Members that have no underscore only because other modules of the package use them."""
Function = ast.FunctionDef | ast.AsyncFunctionDef


parsed = functools.cache(ast.parse)


def source_of(thing: Any) -> str:
    """The text of the module that defines it."""
    return Path(inspect.getsourcefile(inspect.unwrap(thing))).read_text()


def definition(thing: Any) -> ast.ClassDef | Function:
    nodes = parsed(source_of(thing)).body
    return [node for node in nodes if getattr(node, "name", "") == thing.__name__][-1]


def source(node: ast.AST) -> str:
    """An expression or a parameter list, without the quotes of forward references."""
    return re.sub(r"(^|: |Unpack\[)'([^']*)'", r"\1\2", ast.unparse(node))


def signature(node: Function) -> str:
    arguments = copy.deepcopy(node.args)
    arguments.args = [each for each in arguments.args if each.arg not in ("self", "cls")]
    begin = f"{'async ' * isinstance(node, ast.AsyncFunctionDef)}def {node.name}("
    end = f") -> {source(node.returns)}"
    listed = re.sub(r"(: [^=]+?)=", r"\1 = ", source(arguments))
    if len(begin + listed + end) > WIDTH:
        parameters = re.split(r", (?=\*|\w+:)", listed)
        listed = "".join(f"\n    {each}," for each in parameters) + "\n"
    return f"```python\n{begin}{listed}{end}\n```"


def is_property(node: Function) -> bool:
    return any(ast.unparse(each).endswith("property") for each in node.decorator_list)


def attribute_rows(node: ast.ClassDef, lines: list[str]) -> Iterator[tuple[str, str, str]]:
    """The name, the type with its default, and the docstring or comment of each attribute."""
    for each, after in zip_longest(node.body, node.body[1:]):
        comment = lines[each.end_lineno - 1].partition("  # ")[2].partition("noqa")[0]
        text = after.value.value if isinstance(after, ast.Expr) else comment
        match each:
            case ast.AnnAssign(ast.Name(name), kind, ast.Call(ast.Name("field")) | None):
                yield name, source(kind), text
            case ast.AnnAssign(ast.Name(name), kind, value):
                yield name, f"{source(kind)} = {ast.unparse(value)}", text
            case ast.Assign([ast.Name(name)], value):
                yield name, f"= {ast.unparse(value)}", text
            case ast.FunctionDef(name) if is_property(each):
                yield name, source(each.returns), ast.get_docstring(each) or ""


def attribute_block(attributes: list[tuple[str, str, str]]) -> str:
    """A table of the attributes, or one line if none of them has a description."""
    if attributes and not any(text for _, _, text in attributes):
        declared = (f"{name}: {kind}".replace(": =", " =") for name, kind, _ in attributes)
        return f"Attributes: `{'`, `'.join(declared)}`."
    rows = [
        (f"`{name}`", f"`{kind}`".replace(" | ", "` or `"), prose(text))
        for name, kind, text in attributes
    ]
    return table(["attribute", "type and default", "meaning"], rows)


def described(thing: Any, title: str = "") -> Iterator[str]:
    """The blocks of a function, or of a class with its attributes and methods."""
    node = definition(thing)
    yield f"### `{title or node.name}`"
    if not isinstance(node, ast.ClassDef):
        yield from (signature(node), *paragraphs(ast.get_docstring(node) or ""))
        return
    yield from paragraphs(ast.get_docstring(node) or "")
    bases = [base.__name__ for base in thing.__bases__ if "broker_trio" in base.__module__]
    if bases and thing.__bases__ != (events.Event,):  # The events' heading says that.
        yield f"A subclass of `{'` and `'.join(bases)}`."

    def is_public(name: str) -> bool:
        return not name.startswith("_") and name not in INTERNAL.get(node.name, ())

    attributes = attribute_rows(node, source_of(thing).splitlines())
    yield attribute_block([each for each in attributes if is_public(each[0])])
    methods = {each.name: each for each in node.body if isinstance(each, Function)}  # no overloads
    for name, method in methods.items():
        if is_public(name) and not is_property(method):
            yield from (f"#### `{title or node.name}.{name}`", signature(method))
            yield from paragraphs(ast.get_docstring(method) or "")


def exported(module: ModuleType) -> list[Any]:
    """The public functions of a package, and then its classes."""
    things = [getattr(module, name) for name in dir(module) if not name.startswith("_")]
    return sorted(filter(callable, things), key=inspect.isclass)


def page() -> str:
    public = exported(broker_trio)
    errors = [each for each in public if inspect.isclass(each) and issubclass(each, Exception)]
    kinds = [*vars(events).values(), *vars(consumer_events).values()]
    subjects = {
        "Client: `broker_trio`": [each for each in public if each not in errors],
        "Subscriptions and the pull API": [ConsumerOptions, Batch, Puller, Pull],
        "Errors: `broker_trio`": errors,
        "Events: `broker_trio.client.events` and `consumer_events`": [
            each for each in kinds if events.Event in getattr(each, "__bases__", ())
        ],
        "Blocking client: `broker_trio.client.blocking`": [
            blocking.connect, blocking.BlockingClient, blocking.BlockingSubscription,
            blocking.BlockingLiteSubscription,
        ],
        "Workers: `broker_trio.worker`": exported(broker_trio.worker),
        "Test fixtures: `broker_trio.testing`": exported(broker_trio.testing),
    }  # fmt: skip
    blocks = [INTRODUCTION]
    for heading, things in subjects.items():
        blocks += [f"## {heading}", *(block for each in things for block in described(each))]
    blocks.append("## Administration: `Client.admin`")
    for name, part in vars(Admin(Mock(), Mock())).items():
        if not name.startswith("_"):
            blocks += described(type(part), f"admin.{name}")
    return page_of("Python API", blocks)
