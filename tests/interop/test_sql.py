"""SQL92 filters: our compiler beside Apache's, and Java's and our client at both brokers."""

import re
from random import Random

import pytest
import trio

from broker_trio import Message, connect, sql
from broker_trio.model.sql.compiler import compile_sql
from tests import sql_cases
from tests.interop.clusters import PATIENT, Cluster
from tests.interop.driver import ClientError, Driver
from tests.seeds import drawn

FILTER = "price BETWEEN 1990 AND 1993 AND TAGS <> 'odd'"
SEEDS = [0, *drawn(2, pytest.mark.slow)]
DIFFERENCES = {
    "price > 10 and 10.5": ("a > 10", b"a\x0110.5", "E", "1"),
    "more than 32 bits": ("a > 10", b"a\x013000000000", "E", "1"),
    "no number beside a true part": ("a > 10 OR b = 'x'", b"a\x01free\x02b\x01x", "E", "1"),
    "no number is unequal": ("a <> 10", b"a\x01free", "E", "1"),
    "TRUE on the left": ("TRUE = a", b"a\x01true", "E", "1"),
    "the constant 0.0": ("a > 0.0", b"a\x01.5", "refused", "1"),
    "two absent properties": ("a = b", b"c\x011", "1", "0"),
    "NaN": ("a > 1.0", b"a\x01NaN", "1", "0"),
    "minus zero": ("a >= b", b"a\x01-0.0\x02b\x010", "0", "1"),
    "more than 53 bits": ("a > 9007199254740992.0", b"a\x019007199254740993", "0", "1"),
}
"""Each deliberate difference: an expression, properties, Apache's result, and ours.

At `E` Apache's evaluation fails, and its broker skips the message.
"""
OTHER_NUMBERS = re.compile(rb"\x01(-?NaN|-0|-0\.0|9007199254740993|9223372036854775808)\x02")
EQUAL_TO_A_VARIABLE = re.compile(r"(?<![<>])(=|<>) (?!([-+\d.']\S*|TRUE|false)( \)| AND| or|$))")


def apaches(driver: Driver, cluster: Cluster, texts: list[str], rows: list[bytes]) -> list[str]:
    expressions = ",".join(text.encode().hex() for text in texts)
    return driver.ask(
        cluster, "evaluate", expressions=expressions, rows=",".join(map(bytes.hex, rows))
    )


def is_comparable(text: str, row: bytes) -> bool:
    """Whether the case is free of those `DIFFERENCES` at which Apache's evaluation succeeds."""
    may_equate_two_absent = EQUAL_TO_A_VARIABLE.search(text) and any(
        f"\x02{name}\x01".encode() not in b"\x02" + row and name in text.split()
        for name in sql_cases.NAMES
    )
    compares_beyond_53_bits = "9007199254740993" in text and "9007199254740992.0" in text
    return not (may_equate_two_absent or compares_beyond_53_bits or OTHER_NUMBERS.search(row))


def find_refusal(text: str) -> str:
    with pytest.raises(ValueError, match="SQL92 filter") as caught:
        compile_sql(text)
    return str(caught.value).rpartition("): ")[2]


@pytest.mark.parametrize("seed", SEEDS)
def test_both_compilers_agree_but_for_the_listed_differences(
    ours: Cluster, driver: Driver, seed: int
) -> None:
    """Of 10,000 generated expressions, on 62 messages."""
    rng = Random(seed)
    rows, texts = sql_cases.rows(rng), [sql_cases.expression(rng) for _ in range(10_000)]
    theirs = apaches(driver, ours, texts, rows)
    listed_refusals = set(map(find_refusal, sql_cases.MISLEADING))
    selective = 0
    for text, their in zip(texts, theirs, strict=True):
        our = sql_cases.evaluate(text, rows)
        if their == "refused":
            assert our == "refused", text
        elif our == "refused":
            assert find_refusal(text) in listed_refusals, text
        else:
            selective += "0" in their and "1" in their
            for row, one, other in zip(rows, our, their, strict=True):
                assert other in {one, "E"} or not is_comparable(text, row), (text, row)
    assert theirs.count("refused") > 500
    assert selective > 1_000


@pytest.mark.parametrize("case", DIFFERENCES.values(), ids=DIFFERENCES)
def test_each_listed_difference_exists(
    ours: Cluster, driver: Driver, case: tuple[str, bytes, str, str]
) -> None:
    text, row, their, our = case
    assert apaches(driver, ours, [text], [row]) == [their]
    assert sql_cases.evaluate(text, [row]) == our


def test_only_apache_accepts_the_misleading_filters(ours: Cluster, driver: Driver) -> None:
    texts = list(sql_cases.MISLEADING)
    theirs = dict(zip(texts, apaches(driver, ours, texts, [b"a\x011"]), strict=True))
    assert [text for text in texts if theirs[text] == "refused"] == []
    assert {sql_cases.evaluate(text, []) for text in texts} == {"refused"}


def test_consumers_get_the_few_messages_that_match(
    cluster: Cluster, driver: Driver, topic: str, group: str
) -> None:
    """Both clients find two messages behind more than two pulls may scan."""
    driver.ask(cluster, "mqadmin", "updateTopic", "-b", cluster.broker, "-t", topic)

    async def send_and_consume() -> list[bytes]:
        async with connect(cluster.nameserver, **PATIENT) as mq:
            batch = [
                Message(str(n), "odd" if n % 2 else "even", properties={"price": str(n)})
                for n in range(2_000)
            ]
            await mq.send_batch(topic, batch, ordering_key="one queue")
            async with mq.subscribe(
                topic, group=f"{group}-py", filter=sql(FILTER), start="first"
            ) as got:
                with trio.fail_after(40):
                    return [(await anext(got)).body for _ in range(2)]

    assert trio.run(send_and_consume) == [b"1990", b"1992"]
    driver.ask(cluster, "subscribe", group, topic, group=group, sql=FILTER.encode().hex())
    got = driver.ask(cluster, "got", group, count=2)
    driver.ask(cluster, "stop", group)
    assert sorted(message["body"] for message in got) == ["1990", "1992"]


def test_java_consumers_with_mistaken_filters_skip_nothing(
    ours: Cluster, driver: Driver, topic: str, group: str
) -> None:
    """Java checks an SQL92 filter when it starts. It does not check tags, so its pulls fail."""

    async def send() -> None:
        async with connect(ours.nameserver) as mq:
            await mq.send(topic, "wanted", tag="placed", properties={"region": "eu-west"})
            await mq.session.routes.get_new(topic)

    trio.run(send)
    like = b"region LIKE 'eu%'".hex()
    with pytest.raises(ClientError, match="instead of LIKE"):
        driver.ask(ours, "subscribe", f"{group}-sql", topic, group=f"{group}-sql", sql=like)
    driver.ask(ours, "subscribe", group, topic, group=group, filter="placed|refunded")
    assert driver.ask(ours, "got", group, count=1, ms=3_000) == []
    driver.ask(ours, "stop", group)
    driver.ask(ours, "subscribe", group, topic, group=group, filter="placed||refunded")
    got = driver.ask(ours, "got", group, count=1)
    driver.ask(ours, "stop", group)
    assert [message["body"] for message in got] == ["wanted"]


def test_idle_java_consumer_loses_nothing_when_it_changes_its_filter(
    ours: Cluster, driver: Driver, topic: str, group: str
) -> None:
    """Its pull is held with the old filter at that time."""

    async def send(*bodies: str) -> None:
        async with connect(ours.nameserver) as mq:
            for body in bodies:
                await mq.send(topic, body, properties={"region": body[:2]}, ordering_key="k")
            await mq.session.routes.get_new(topic)

    trio.run(send, "eu-0")
    driver.ask(ours, "subscribe", group, topic, group=group, sql=b"region = 'eu'".hex())
    assert len(driver.ask(ours, "got", group, count=2, ms=3_000)) <= 1  # until it is idle
    assert len(driver.ask(ours, "got", group, count=1)) == 1
    driver.ask(ours, "refilter", group, topic, sql=b"region = 'us'".hex())
    trio.run(send, "us-1", "eu-late", "us-2")
    got = driver.ask(ours, "got", group, count=3)
    driver.ask(ours, "stop", group)
    assert sorted(message["body"] for message in got) == ["eu-0", "us-1", "us-2"]
