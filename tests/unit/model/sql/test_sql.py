"""The language of SQL92 filters. tests/interop/test_sql.py compares it with Apache's."""

import re
import time
from random import Random

import pytest

from broker_trio import InvalidArgument, sql
from broker_trio.model.sql.compiler import compile_sql
from broker_trio.wire.records.properties import format_properties
from tests import sql_cases

ROW = format_properties({"n": "3", "f": "2.5", "s": "it's", "t": "True", "big": "3000000000"})
TRUTH = {
    "TRUE": (
        "n = 3", "n = '3'", "n > 2.5", "f > 0.0", "n > f", "2 < n", "n > -4", "t = TRUE", "x = y",
        "x IS NULL", "n is not null", "n BETWEEN 3 AND 3", "n NOT BETWEEN 4 AND 5", "big > 1.0",
        "s IN ('a', 'it''s')", "s CONTAINS 't'", "s NOT STARTSWITH 't'", "s ENDSWITH 's'",
        "x > 1 OR n = 3", "n = 3 OR s > 1", "n /* - */ = -- ?\n 3", "big = 3000000000",
        " OR ".join(f"a_long_name_{n} = 1" for n in range(30)) + " OR n = 3",
    ),
    "FALSE": (
        "n <> 3", "t", "n = x", "x NOT CONTAINS 'a'", "s CONTAINS ''", "x > 1 AND n = 4",
        "1 = TRUE", "n NOT IN ('3')",
    ),
    "NULL": ("x = 1", "x <> 1", "N = 3", "x NOT IN ('a')", "x > 1 AND n = 3", "-n < 0", "x"),
    "error": ("f > 1", "s > 1 OR n = 3", "big > 1", "s > n", "TRUE = t"),
}  # fmt: skip
MISTAKES = {
    "": "at its end (''): expected a property",
    "a >": "at its end ('a >'): expected a property",
    "a != 1": "at character 3 ('!= 1'): write <>",
    "a = 'x": "no closing quote",
    'a = "x"': "single quotes",
    "(a = 1": "expected )",
    "a = NULL": "write IS NULL",
    "a > 'x'": "compare only numbers and properties",
    "a IN (1)": "expected a 'text'",
    "a NOT LIKE 'x'": "expected one of BETWEEN, IN, CONTAINS",
    "a BETWEEN 2 AND 1": "first bound of BETWEEN",
    "3": "not a condition",
    "a = " + "9" * 5_000: "64 bits",
    "a = 1 OR " * 12_000: "108000 characters, limit 32768",
    "(" * 1_000 + "a" + ")" * 1_000: "more than 64 levels",
    "NOT " * 1_000 + "a": "more than 64 levels",
    "a" + " = a" * 1_000: "more than 64 levels",
    "TRUE OR " * 2_000 + "a": "more than 1024 operators",
    "-(" * 15 + "a" + " BETWEEN 1 AND 2)" * 15: "more than 1024 operators",
}


@pytest.mark.parametrize(("value", "text"), [(v, t) for v, texts in TRUTH.items() for t in texts])
def test_the_truth_table(value: str, text: str) -> None:
    """A condition is TRUE, FALSE or NULL, or it fails, and then so does any test of it."""
    tests = {"TRUE": text, "FALSE": f"NOT ({text})", "NULL": f"({text}) IS NULL"}
    found = [name for name, test in tests.items() if compile_sql(test).matches(ROW)]
    assert (found or ["error"]) == [value]


@pytest.mark.parametrize(("text", "cause"), MISTAKES.items(), ids=lambda text: text[:20])
def test_a_mistake_is_named_in_a_short_text(text: str, cause: str) -> None:
    """`sql` raises the text with which a broker would respond."""
    with pytest.raises(InvalidArgument, match=re.escape(cause)) as caught:
        sql(text)
    assert len(str(caught.value)) < 200


@pytest.mark.parametrize("text", ["n > 1 + 5", "n = 3 LIKE 'x'", "n = 3) AND FALSE"])
def test_only_our_client_refuses_sql_that_brokers_ignore(text: str) -> None:
    """A subscription that Apache's broker accepts has to go on working here."""
    assert compile_sql(text).matches(ROW)
    with pytest.raises(InvalidArgument, match="would ignore"):
        sql(text)


def test_no_expression_and_no_property_raises_anything_else() -> None:
    """Generated expressions are refused or give a response, also for bytes that are no UTF-8."""
    rng = Random(1)
    rows = [*sql_cases.rows(rng), b"a\x01\xff\x02\x01\x02b\x01" + b"9" * 5_000]
    responses = {sql_cases.evaluate(sql_cases.expression(rng), rows) for _ in range(500)}
    assert len(responses) > 100


def test_minus_signs_cost_no_more_than_plus_signs() -> None:
    """Each `--` may begin a comment, and looking for its end took a hundred times as long."""

    def seconds(sign: str) -> float:
        began = time.thread_time()
        compile_sql(f"a>{sign * 60}1 OR " * 480 + "a")
        return time.thread_time() - began

    assert seconds("-") < 20 * seconds("+")
