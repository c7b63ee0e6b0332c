"""SQL92 filters: our compiler beside Apache's, and Java's and our client at both brokers."""

from random import Random

import pytest
import trio

from broker_trio import Message, connect, sql
from tests import sql_cases
from tests.interop.clusters import PATIENT, Cluster
from tests.interop.driver import Driver
from tests.seeds import drawn

FILTER = "price BETWEEN 1990 AND 1993 AND TAGS <> 'odd'"
SEEDS = [0, *drawn(2, pytest.mark.slow)]


def apaches(driver: Driver, cluster: Cluster, texts: list[str], rows: list[bytes]) -> list[str]:
    expressions = ",".join(text.encode().hex() for text in texts)
    return driver.ask(
        cluster, "evaluate", expressions=expressions, rows=",".join(map(bytes.hex, rows))
    )


@pytest.mark.parametrize("seed", SEEDS)
def test_both_compilers_agree(ours: Cluster, driver: Driver, seed: int) -> None:
    """They refuse the same of 5,000 generated expressions, and select the same of 62 messages."""
    rng = Random(seed)
    rows, texts = sql_cases.rows(rng), [sql_cases.expression(rng) for _ in range(5_000)]
    theirs = apaches(driver, ours, texts, rows)
    responses = zip(texts, theirs, (sql_cases.evaluate(text, rows) for text in texts), strict=True)
    assert [each for each in responses if each[1] != each[2]][:5] == []
    assert theirs.count("refused") > 500
    assert sum("0" in each and "1" in each for each in theirs) > 1_000


def test_only_apache_refuses_the_number_zero_with_a_point(ours: Cluster, driver: Driver) -> None:
    """It is the one difference in the language."""
    assert apaches(driver, ours, ["a > 0.0"], [b"a\x01.5"]) == ["refused"]
    assert sql_cases.evaluate("a > 0.0", [b"a\x01.5"]) == "1"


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
