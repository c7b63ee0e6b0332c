"""Generates SQL92 expressions, good and broken ones, and properties to test them with."""

from random import Random

from broker_trio.model.sql.compiler import compile_sql
from broker_trio.wire.records.properties import format_properties

NAMES = ("a", "b", "ab", "A", "$x")
NUMBERS = (
    "0", "1", "3", "3L", "-3", "+3", "10", "2147483647", "2147483648", "-2147483648", "3.0", "3.",
    ".5", "-.5", "5e3", "1E-2", "9007199254740993", "9007199254740992.0", "9223372036854775807",
)  # fmt: skip
TEXTS = ("'3'", "'abc'", "'b'", "''", "'it''s'", "'true'", "'é'", "'3.0'", "'1'")
VALUES = (
    "0", "1", "3", "-3", "+3", "003", " 3", "3 ", "3.0", "3.", ".5", "3f", "3D", "3L", "1_0", "10",
    "5e3", "-0", "-0.0", "٣", "𝟑", "²", "NaN", "-NaN", "nan", "Infinity", "-Infinity", "inf",
    "1e999", "0x3", "0x1.8p1", "0x1p9999", "-0x.8p0f", "2147483647", "2147483648", "-2147483648",
    "9007199254740993", "9223372036854775808", "0" * 30 + "3", "-", ".", "true", "TRUE", "false",
    "abc", "it's", "é", "a\x013",
)  # fmt: skip
NOISE = (
    "(", ")", ",", "'", "!=", "==", "LIKE", "NOT", "IS", "AND", "in", "+", "-", "*", "--", "-- x\n",
    "/* ' */", "/*/", "\t", "\x0b", "007", "0L", "1e", "1e999", "9223372036854775808", "a.b", "é",
    '"a"', "NULL",
)  # fmt: skip
MISLEADING = {
    "region LIKE 'eu%'": "at character 8 (\"LIKE 'eu%'\"): expected AND, OR or the end",
    "a = 1 AND b LIKE 'x'": "a property is not a condition",
    "n > 1 + 5": "there is no arithmetic",
    "upper(a) = 'X'": "no function",
    "a = 1 b = 2": "expected AND, OR or the end",
    "n = 3) AND FALSE": "expected AND, OR or the end",
    "zip = 01234": "expected AND, OR or the end",
    "vip": "compare it, as in a = TRUE",
    "a = 'x' OR y": "a property is not a condition",
    "NOT a = 1": "as in NOT (a = 1)",
    "NOT a IS NULL": "as in NOT (a = 1)",
    "-n < 0": "only before a number",
    "'region' = 'eu'": "whose name has no quotes",
    "'region' IS NULL": "whose name has no quotes",
    "'region' CONTAINS 'eu'": "need the name of a property",
    "a STARTSWITH ''": "not empty",
    "a = 1 = 1": "cannot be compared with a number",
    "a BETWEEN -1 AND -5": "first bound of BETWEEN",
    "a NOT BETWEEN 5 AND 1": "first bound of BETWEEN",
    "a = ''": "IS NULL for none",
    "TAGS = 'new' AND TAGS = 'paid'": "write OR or IN for several",
    "a IN ('x', 'y') AND b > 1 AND (a = 'z' OR a = 'w')": "no message can pass",
}
"""Filters that Apache's brokers accept, though they cannot mean what they say, and our refusals."""


def operand(rng: Random, depth: int) -> str:
    if depth and rng.random() < 0.2:
        return f"{rng.choice(('', '', '- ', '+ ', 'NOT '))}( {condition(rng, depth - 1)} )"
    others = ("TRUE", "false", "NULL", "- a", "NOT a", "( a )")
    return rng.choice(rng.choice((NAMES, NAMES, NUMBERS, NUMBERS, NUMBERS, TEXTS, others)))


def condition(rng: Random, depth: int) -> str:
    if depth and rng.random() < 0.5:
        one, two = condition(rng, depth - 1), condition(rng, depth - 1)
        return rng.choice((f"{one} AND {two}", f"{one} or {two}", f"NOT ( {one} )"))
    left = rng.choice(NAMES) if rng.random() < 0.6 else operand(rng, depth)
    right, negated = operand(rng, depth), rng.choice(("", "not "))
    rests = (
        *(f"{sign} {right}" for sign in ("=", "=", "<>", "<>", "<", "<=", ">", ">=")),
        f"IS {negated}NULL",
        f"{negated}BETWEEN {right} AND {operand(rng, 0)}",
        f"{negated}IN ( {' , '.join(rng.sample(TEXTS, rng.randint(1, 6)))} )",
        f"{negated}{rng.choice(('CONTAINS', 'startsWith', 'ENDSWITH'))} {rng.choice(TEXTS)}",
        "",
    )
    return " ".join((left, *rng.sample(rests, 1 if rng.random() < 0.9 else 2)))


def expression(rng: Random) -> str:
    """A condition. A quarter of them have a word too many, too few or replaced."""
    words = condition(rng, rng.randint(0, 3)).split(" ")
    if rng.random() < 0.25:
        at = rng.randrange(len(words) + 1)
        words[at : at + rng.randint(0, 1)] = rng.sample(NOISE, rng.randint(0, 2))
    return " ".join(words)


def rows(rng: Random) -> list[bytes]:
    """Properties in stored form. Each name has each of `VALUES` once, and is absent in some."""
    values = (*VALUES, *[""] * 12)
    columns = [rng.sample(values, len(values)) for _ in NAMES]
    made = [dict(zip(NAMES, row, strict=True)) for row in zip(*columns, strict=True)]
    return [b"", b"a\x011\x02a\x013\x02a\x01\x02b\x013", *map(format_properties, made)]


def evaluate(text: str, properties: list[bytes]) -> str:
    """Our broker's response, in the form of tests/interop/java/Filters.java."""
    try:
        matches = compile_sql(text).matches
    except ValueError:
        return "refused"
    return "".join(str(int(matches(row))) for row in properties)
