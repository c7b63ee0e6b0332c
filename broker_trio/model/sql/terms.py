"""Builds the parts of an SQL92 expression as functions of a message's properties.

The type of every term is known when it is built, so each comparison chooses its conversions once.
Text is UTF-8 bytes, and None is NULL. Building raises `ValueError` with a text for the user.
Evaluating raises it for a property that does not fit its comparison.
"""

import operator
from collections.abc import Callable, Sequence
from typing import Any, Final, Literal, NamedTuple, NoReturn

from broker_trio.model.sql.java_numbers import rank, read_double, read_int, read_long

Properties = dict[bytes, bytes]
Evaluate = Callable[[Properties], Any]
Convert = Callable[[Any], Any]
Kind = Literal["text", "int", "long", "double", "boolean", "null"]

DEPTH_MAX: Final = 64
OPERATORS_MAX: Final = 1_024
TOO_DEEP: Final = f"nested more than {DEPTH_MAX} levels deep"
READERS: Final[dict[Kind, Convert]] = {"int": read_int, "long": read_long, "double": read_double}
ORDERS: Final = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}
SEARCHES: Final[dict[str, Callable[[bytes, bytes], bool]]] = {
    "CONTAINS": operator.contains,
    "STARTSWITH": bytes.startswith,
    "ENDSWITH": bytes.endswith,
}


class Term(NamedTuple):
    """A part of an expression."""

    kind: Kind
    evaluate: Evaluate
    name: bytes = b""  # set if the term is a property
    is_literal: bool = False
    operators: int = 0  # the most operators that one evaluation applies
    depth: int = 0


def literal(kind: Kind, value: object) -> Term:
    return Term(kind, lambda _: value, is_literal=True)


NULL: Final = literal("boolean", None)


def named(name: bytes) -> Term:
    """A property."""
    return Term("text", operator.methodcaller("get", name), name)


def _build_operator(parts: Sequence[Term], evaluate: Evaluate, kind: Kind = "boolean") -> Term:
    """An operator over these parts, within the limits."""
    operators = 1 + sum(max(part.operators, part.kind == "boolean") for part in parts)
    depth = 1 + max(part.depth for part in parts)
    if operators > OPERATORS_MAX:
        raise ValueError(f"more than {OPERATORS_MAX} operators (a list in IN counts as one)")
    if depth > DEPTH_MAX:
        raise ValueError(TOO_DEEP)
    return Term(kind, evaluate, operators=operators, depth=depth)


# -- logic ---------------------------------------------------------------------------------------


def condition(term: Term) -> Term:
    """The term as a condition. A bare property is never TRUE, whatever its text."""
    if term.name:
        return _build_operator([term], lambda found: False if term.name in found else None)
    if term.kind != "boolean":
        raise ValueError("a number or a text is not a condition")
    return term


def negation(term: Term) -> Term:
    term = condition(term)
    inner = term.evaluate
    return _build_operator(
        [term], lambda found: None if (value := inner(found)) is None else not value
    )


def joined(word: str, parts: Sequence[Term]) -> Term:
    """Join the parts with AND or OR, which short-circuit from left to right."""
    parts = [condition(part) for part in parts]
    tests = [part.evaluate for part in parts]
    decisive = word == "OR"

    def evaluate(found: Properties) -> bool | None:
        result: bool | None = not decisive
        for test in tests:
            value = test(found)
            if value is decisive:
                return word == "OR"
            if value is None:
                result = None
        return result

    return _build_operator(parts, evaluate)


# -- comparisons ---------------------------------------------------------------------------------


def minus(term: Term) -> Term:
    """Compile unary minus. For anything but a number, even a property, the result is NULL."""
    if term.kind in READERS:
        value = -term.evaluate({})
        return Term(term.kind, lambda _: value)

    def evaluate(found: Properties) -> None:
        term.evaluate(found)  # its failure still fails the whole expression

    return _build_operator([term], evaluate, "null")


def is_null(term: Term) -> Term:
    inner = term.evaluate
    return _build_operator([term], lambda found: inner(found) is None)


def equal(left: Term, right: Term) -> Term:
    """Compile `=`. Two absent values are equal, and only an absent left side gives NULL."""
    if left is NULL or right is NULL:
        raise ValueError("NULL cannot be compared: write IS NULL or IS NOT NULL")
    if left.is_literal and right.is_literal and left.kind == "boolean" != right.kind:
        raise ValueError("TRUE and FALSE cannot be compared with a number or a text")
    # The usual case: a property and a constant. A negated number, as in `a = -1`, is no literal,
    # but every term of a numeric kind (`READERS`) is constant.
    if left.name and (right.is_literal or right.kind in READERS):
        return _compare_with_constant(left, operator.eq, right)
    first = _conversion(left, right)
    second = _conversion(right, left)
    # `a = TRUE` reads the property as a boolean, but `TRUE = a` fails for a message that has `a`.
    if (left.kind, right.kind) == ("boolean", "text"):
        second = _misfit

    def evaluate(found: Properties) -> bool | None:
        one = left.evaluate(found)
        two = right.evaluate(found)
        if one is None:
            return True if two is None else None
        return two is not None and first(one) == second(two)

    return _build_operator([left, right], evaluate)


def ordered(left: Term, symbol: str, right: Term) -> Term:
    """Compile `<`, `<=`, `>` or `>=`. Two properties are compared as floating-point numbers."""
    for side in (left, right):
        if side.kind == "boolean" or (side.is_literal and side.kind == "text"):
            raise ValueError("<, <=, >, >= and BETWEEN compare only numbers and properties")
    holds = ORDERS[symbol]
    if left.name and right.kind in READERS:  # a property and a number, as in `a < 5`
        return _compare_with_constant(left, holds, right)
    first = _conversion(left, right)
    second = _conversion(right, left)
    if left.name and right.name:
        first = second = read_double

    def evaluate(found: Properties) -> object:
        if (one := left.evaluate(found)) is None or (two := right.evaluate(found)) is None:
            return None
        return holds(first(one), second(two))

    return _build_operator([left, right], evaluate)


def between(term: Term, low: Term, high: Term, *, negated: bool) -> Term:
    if negated:
        return joined("OR", [ordered(term, "<", low), ordered(term, ">", high)])
    if low.is_literal and high.is_literal and ordered(low, ">", high).evaluate({}):
        raise ValueError("the first bound of BETWEEN is above the second")
    return joined("AND", [ordered(term, ">=", low), ordered(term, "<=", high)])


def _compare_with_constant(left: Term, holds: Callable[[Any, Any], Any], right: Term) -> Term:
    """The usual comparison, of a property with a constant, which is converted only once."""
    name = left.name
    read = _conversion(left, right)
    constant = _conversion(right, left)(right.evaluate({}))
    return _build_operator(
        [left], lambda found: holds(read(found[name]), constant) if name in found else None
    )


def _conversion(term: Term, other: Term) -> Convert:
    """Converts the term's values for a comparison: a text takes the type of the other side."""
    if term.kind == "boolean":
        return str  # Python would find True equal to 1
    if term.kind != "text":
        return rank if "double" in (term.kind, other.kind) else int
    if other.kind == "boolean":
        return lambda text: str(text.lower() == b"true")
    return READERS.get(other.kind, bytes)


def _misfit(_text: bytes) -> NoReturn:
    raise ValueError("a text is compared with a boolean only where the text comes first")


# -- texts ---------------------------------------------------------------------------------------


def among(term: Term, texts: frozenset[bytes], *, negated: bool) -> Term:
    name = term.name
    if not name:
        raise ValueError("IN needs the name of a property on its left")
    return _build_operator(
        [term], lambda found: (found[name] in texts) != negated if name in found else None
    )


def search(term: Term, word: str, text: bytes, *, negated: bool) -> Term:
    """Compile CONTAINS, STARTSWITH or ENDSWITH.

    If the left side is not a text, or `text` is empty, the result is FALSE, even with NOT.
    """
    inner = term.evaluate
    holds = SEARCHES[word]

    def evaluate(found: Properties) -> bool:
        value = inner(found) if text else None
        return isinstance(value, bytes) and holds(value, text) != negated

    return _build_operator([term], evaluate)
