"""Traces that Java's client writes are read by ours, and ours by Apache's tool, at both brokers."""

import trio

from broker_trio import Client, connect
from tests.interop.clusters import PATIENT, Cluster
from tests.interop.driver import Driver
from tests.waiting import async_wait_for


async def steps_of(mq: Client, message_id: str, count: int) -> set[tuple[str, str]]:
    async def read_all_steps():
        steps = await mq.admin.messages.trace(message_id)
        return steps if len(steps) >= count else []

    steps = await async_wait_for(read_all_steps, f"{count} steps of {message_id}")
    return {(step.group, step.event) for step in steps}


def test_each_side_reads_the_others_traces(
    cluster: Cluster, driver: Driver, topic: str, group: str
) -> None:
    """Java and Python each send one message and consume both. Ours writes every kind of step."""
    java, python = f"{group}-java", f"{group}-python"
    consumed = {(name, event) for name in (java, python) for event in ("received", "handled")}
    driver.ask(cluster, "mqadmin", "updateTopic", "-b", cluster.broker, "-t", topic)
    theirs = driver.ask(cluster, "traced", topic, trace="true")
    driver.ask(cluster, "subscribe", java, topic, group=java, trace="true")

    async def committed(_message: object) -> bool:
        return True

    async def main() -> tuple[str, str]:
        async with connect(cluster.nameserver, group="shop", message_traces=True, **PATIENT) as mq:
            mq.answer_checks(topic, committed, group=group)
            async with mq.transaction(topic, "p") as transaction:
                ours = transaction.receipt.message_id
            timer = await mq.send(topic, "never", delay=1_000)
            await timer.recall()
            async with mq.subscribe(topic, group=python, start="first") as messages:
                for _ in range(2):
                    async with await anext(messages):
                        pass
            assert await steps_of(mq, theirs, 5) == {("traced_producer", "sent"), *consumed}
            assert await steps_of(mq, ours, 6) == {
                ("shop", "sent"),
                (group, "committed"),
                *consumed,
            }
            return ours, timer.message_id

    ours, recalled = trio.run(main)
    driver.ask(cluster, "stop", java)
    for message_id, words in ((ours, (java, python)), (recalled, ())):
        output = str(driver.ask(cluster, "mqadmin", "queryMsgTraceById", "-i", message_id))
        assert all(word in output for word in ("Pub", "shop", "success", *words)), output
        assert "Exception" not in output
