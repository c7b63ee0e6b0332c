"""Reads from the code of tests/fleet which playbooks its tests run on hosts, with which options.

Only a call that starts a playbook counts, in code that a test reaches, and only its keyword
arguments are options. So a comment, a text, an unused function and a skipped test run nothing.
"""

import ast
from collections.abc import Iterable, Iterator
from typing import NamedTuple

STARTERS = ("play", "begin", "rehearsed", "dry_run")
"""The methods of a fleet whose first argument is a playbook."""


class FleetRun(NamedTuple):
    playbook: str
    options: dict[str, str]  # with the code of their values
    is_real: bool  # not in check mode

    def sets(self, option: str, default: object) -> bool:
        unset = {repr(default), repr(str(default).lower()), "None", "''", "[]"}
        return self.options.get(option, "None") not in unset


def list_runs(sources: Iterable[str]) -> list[FleetRun]:
    modules = [ast.parse(source) for source in sources]
    return [
        run
        for module, function in _list_reached(modules)
        for node in ast.walk(function)
        if isinstance(node, ast.Call) and (run := _read_run(node, (function, module)))
    ]


def _list_reached(modules: list[ast.Module]) -> Iterator[tuple[ast.Module, ast.FunctionDef]]:
    """Yield the tests, and each function whose name one of those so far uses, as a fixture's."""
    unreached = [
        (module, node)
        for module in modules
        for statement in module.body
        for node in (statement.body if isinstance(statement, ast.ClassDef) else [statement])
        if isinstance(node, ast.FunctionDef)
        and not any("mark.skip" in ast.unparse(one) for one in node.decorator_list)
    ]
    used = {node.name for _, node in unreached if node.name.startswith("test_")}
    while reached := [one for one in unreached if one[1].name in used]:
        yield from reached
        unreached = [one for one in unreached if one[1].name not in used]
        for node in (node for _, function in reached for node in ast.walk(function)):
            match node:
                case ast.Name(id=name) | ast.Attribute(attr=name) | ast.arg(arg=name):
                    used.add(name)


def _read_run(call: ast.Call, scopes: tuple[ast.AST, ...]) -> FleetRun | None:
    match call:
        case ast.Call(ast.Attribute(attr=method), [first, *words]) if method in STARTERS:
            playbook = _read_playbook(first)
        case ast.Call(ast.Name(id="drilled" as method), [_, _, *words]):
            playbook = "drills/drill"
        case _:
            return None
    if not playbook:
        return None
    given = _read_keywords([(one.arg, one.value) for one in call.keywords], scopes)
    is_check = method == "dry_run" or any(ast.unparse(one) == "'--check'" for one in words)
    return FleetRun(playbook, {name: ast.unparse(one) for name, one in given.items()}, not is_check)


def _read_playbook(argument: ast.expr) -> str:
    match argument:
        case ast.Constant(str(name)):
            return name
        case ast.JoinedStr([ast.Constant("drills/"), _]):
            return "drills/drill"  # Each drill imports it.
    return ""


def _read_keywords(
    pairs: Iterable[tuple[str | None, ast.expr]], scopes: tuple[ast.AST, ...]
) -> dict[str, ast.expr]:
    """A name of None stands for `**value`, which may be a dict or the name of one."""
    found = {}
    for name, value in pairs:
        if name is not None:
            found[name] = value
        elif isinstance(mapping := _look_up(value, scopes), ast.Dict):
            keys = [getattr(key, "value", None) for key in mapping.keys]
            found |= _read_keywords(zip(keys, mapping.values, strict=True), scopes)
    return found


def _look_up(value: ast.expr, scopes: tuple[ast.AST, ...]) -> ast.expr:
    for scope in scopes if isinstance(value, ast.Name) else ():
        for node in scope.body if isinstance(scope, ast.Module) else ast.walk(scope):
            if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == ast.unparse(value):
                return node.value
    return value
