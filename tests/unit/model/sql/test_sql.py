"""The language of SQL92 filters. tests/interop/test_sql.py compares it with Apache's."""

import re
import time
from random import Random

import pytest

from broker_trio import InvalidArgument, sql
from broker_trio.model.sql.compiler import compile_sql
from broker_trio.wire.records.properties import format_properties
from tests import sql_cases

ROW = format_properties({
    "n": "3", "f": "2.5", "s": "it's", "t": "True", "big": "3000000000", "id": "9007199254740993",
    "huge": "1" + "0" * 30, "zero": "-0.0", "nan": "NaN",
})  # fmt: skip
TRUTH = {
    "TRUE": (
        "n = 3", "n = '3'", "n > 2.5", "f > 0.0", "n > f", "2 < n", "n > -4", "t = TRUE",
        "x IS NULL", "n is not null", "n BETWEEN 3 AND 3", "n NOT BETWEEN 4 AND 5", "big > 1.0",
        "s IN ('a', 'it''s')", "s CONTAINS 't'", "s NOT STARTSWITH 't'", "s ENDSWITH 's'",
        "x > 1 OR n = 3", "n = 3 OR s > 1", "n /* - */ = -- ?\n 3", "big = 3000000000",
        " OR ".join(f"a_long_name_{n} = 1" for n in range(30)) + " OR n = 3",
        "f > 1", "f BETWEEN 2 AND 3", "f <> 2", "big > 1", "huge > 1", "id > 9007199254740992",
        "zero = 0", "s > 1 OR n = 3", "s <> 1", "TRUE = t", "'1' = '1' AND n = 3", "s <> ''",
        "x IS NULL OR x = ''", "n IN ('3', '4') AND (n = '3' OR n = '5')",
    ),
    "FALSE": (
        "n <> 3", "n = x", "x NOT CONTAINS 'a'", "x > 1 AND n = 4", "n NOT IN ('3')", "f = 2",
        "id = 9007199254740992", "s = 1",
    ),
    "NULL": (
        "x = 1", "x <> 1", "N = 3", "x NOT IN ('a')", "x > 1 AND n = 3", "x = y", "s > 1", "s > n",
        "nan > 1.0",
    ),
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
    "NOT " * 1_000 + "TRUE": "more than 64 levels",
    "a" + " = a" * 1_000: "more than 64 levels",
    "TRUE OR " * 2_000 + "a": "more than 1024 operators",
    "a BETWEEN 1 AND 2 OR " * 400 + "TRUE": "more than 1024 operators",
}


@pytest.mark.parametrize(("value", "text"), [(v, t) for v, texts in TRUTH.items() for t in texts])
def test_the_truth_table(value: str, text: str) -> None:
    tests = {"TRUE": text, "FALSE": f"NOT ({text})", "NULL": f"({text}) IS NULL"}
    found = [name for name, test in tests.items() if compile_sql(test).matches(ROW)]
    assert found == [value]


@pytest.mark.parametrize(("text", "cause"), MISTAKES.items(), ids=lambda text: text[:20])
def test_a_mistake_is_named_in_a_short_text(text: str, cause: str) -> None:
    """`sql` raises the text with which a broker would respond."""
    with pytest.raises(InvalidArgument, match=re.escape(cause)) as caught:
        sql(text)
    assert len(str(caught.value)) < 200


@pytest.mark.parametrize(("text", "cause"), sql_cases.MISLEADING.items())
def test_a_filter_that_cannot_select_what_it_means_is_refused(text: str, cause: str) -> None:
    """Apache's brokers accept each of them, and their groups would skip messages for good."""
    with pytest.raises(ValueError, match=re.escape(cause)):
        compile_sql(text)
    with pytest.raises(InvalidArgument, match=re.escape(cause)):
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
        compile_sql(f"a>{sign * 60}1 OR " * 480 + "TRUE")
        return time.thread_time() - began

    assert seconds("-") < 20 * seconds("+")
