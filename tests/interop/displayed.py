"""Finds what is wrong in the texts that a panel displays, whatever the cluster's state.

The unit that a value needs follows from its query and the names of its metrics. The unit in the
panel's JSON is what is tested, so nothing here reads it.
"""

import re
from collections.abc import Iterator
from typing import Any, Final

import promql_parser as promql

from grafana.render.browser import Panel, Value

NUMBER: Final = r"-?[\d.e+-]+"
TEXT_OF_QUANTITY: Final = {
    "bytes": rf"{NUMBER} ([KMGT]i)?B",
    "bytes/s": rf"{NUMBER} [kMG]?B/s",
    "seconds": rf"{NUMBER} ([nµm]?s|(min|hour|day|week|month|year)s?)",
    "ratio": rf"{NUMBER}%",
    "date": r".* ago|in .*",
    "rate": rf"{NUMBER} ?[KM]? ?(msg|req|ops)/s",
    "count": rf"{NUMBER}( (K|Mil|Bil))?",
}
QUANTITY_OF_METRIC: Final = {
    r".*(timestamp|_time)_seconds": "timestamp",
    r".*[_:](milli)?seconds(_total|_bucket)?": "seconds",
    r".*_bytes(_total)?|rocketmq_throughput.*": "bytes",
    r".*[_:]ratio": "ratio",
    r".*_per_second": "rate",
    r".*(_total|_count|[_:]messages|_connections|_epoch)": "count",
}
UNIT_IN_NAME: Final = re.compile(r"bytes|seconds|/s\b")
"""A graph with several quantities has no unit, and names them in its legend."""
GARBAGE: Final = re.compile(r"NaN|undefined|Invalid date|\[object")
RAW_NAME: Final = re.compile(r"[{}]|^(Value|Time)( #?\w+)?$|^(brokertrio|rocketmq|node|process)_")


def find_quantity(node: Any) -> str | None:
    """What a query measures, or None where its metrics' names do not say."""
    match node:
        case promql.ParenExpr() | promql.UnaryExpr():
            return find_quantity(node.expr)
        case promql.MatrixSelector():
            return find_quantity(node.vector_selector)
        case promql.VectorSelector():
            found = (q for name, q in QUANTITY_OF_METRIC.items() if re.fullmatch(name, node.name))
            return next(found, None)
        case promql.AggregateExpr():
            return "count" if str(node.op) == "count" else find_quantity(node.expr)
        case promql.Call():
            return _find_quantity_of_call(node)
        case promql.BinaryExpr():
            return _find_quantity_of_operation(node)
    return None


def _find_quantity_of_call(call: Any) -> str | None:
    name = call.func.name
    if name in {"time", "timestamp"}:
        return "timestamp"
    if name == "histogram_quantile":
        return "seconds" if "seconds_bucket" in str(call) else None
    argument = find_quantity(call.args[0])
    if name in {"rate", "deriv"}:
        return {"bytes": "bytes/s", "count": "rate"}.get(argument or "")
    return argument


def _find_quantity_of_operation(node: Any) -> str | None:
    left, right = find_quantity(node.lhs), find_quantity(node.rhs)
    if node.modifier and node.modifier.return_bool:
        return None
    match str(node.op), left, right:
        case "-", "timestamp", "timestamp":
            return "seconds"
        case "*", None, "timestamp":
            return "date"
        case "/", _, _:
            return "ratio" if left and left == right else None
        case "*", _, _:
            return None
        case "+" | "-", _, _:
            return left or right
    return left


def find_unit_text(panel: Panel, value: Value) -> str | None:
    """The pattern of a value with the right unit."""
    (expr,) = (one["expr"] for one in panel.json["targets"] if one["refId"] == value.query)
    quantity = find_quantity(promql.parse(re.sub(r"\[\$\w+\]", "[1m]", expr)))
    if panel.json["type"] == "heatmap":
        return rf"\+Inf|{TEXT_OF_QUANTITY['seconds']}"
    if UNIT_IN_NAME.search(value.name):
        quantity = "count"
    return TEXT_OF_QUANTITY.get(quantity or "")


def list_mapped_words(tree: Any) -> Iterator[str]:
    """The texts that value mappings show instead of numbers."""
    if isinstance(tree, dict) and "text" in tree:
        yield tree["text"]
    elif isinstance(tree, dict | list):
        for child in tree.values() if isinstance(tree, dict) else tree:
            yield from list_mapped_words(child)


def find_fault(panel: Panel, value: Value) -> str | None:
    kind = panel.json["type"]
    is_named = value.name.strip() or (kind == "stat" and len(panel.values) == 1)
    if GARBAGE.search(value.name + value.text):
        return "is garbage"
    if not is_named:
        return "has no name"
    if RAW_NAME.search(value.name) or (kind == "table" and not value.name[0].isupper()):
        return "has a raw name"
    if value.label is not None:
        return None if value.text == value.label else f"is not the label {value.label!r}"
    if value.text == "No data" and value.colour in {"green", "red"}:
        return "claims a state without data"
    if value.text in {"", "No data", *list_mapped_words(panel.json["fieldConfig"])}:
        return None
    if kind == "state-timeline":
        return "is a state without a word"
    pattern = find_unit_text(panel, value)
    return "has a wrong unit" if pattern and not re.fullmatch(pattern, value.text) else None


def list_faults(panels: list[Panel]) -> list[str]:
    faults = [f"{panel.title}: {error}" for panel in panels for error in panel.errors]
    return faults + [
        f"{panel.title}: {value.name!r} = {value.text!r} {fault}"
        for panel in panels
        for value in panel.values
        if (fault := find_fault(panel, value))
    ]
