"""The promises about filters."""

from typing import Final

from tests.interop.promises.clients import REFUSALS
from tests.interop.promises.promise import Area, Kind, Unless
from tests.interop.promises.trial import (
    Trial,
    list_bodies,
    retry_every,
    until,
    wait_for_deliveries,
)
from tests.waiting import leave_time_for

AREA: Final = Area("filters", "client/filters.md")


@AREA.promise("A tag filter delivers only its tags, even if another has the same hash", ["Aa", "C"])
def tags_are_compared_exactly(trial: Trial) -> object:
    trial.create()
    producer = trial.start_producer()
    producer.send("untagged")
    for tag in ("BB", "Aa", "D", "C"):  # Java's hashes of Aa and BB are equal.
        producer.send(tag, tag=tag)
    consumer = trial.start_consumer(tags="Aa||C")
    trial.wait_until_consumed()
    return sorted(list_bodies(consumer.seen()))


@AREA.promise("An SQL92 filter selects by properties, tag and keys", ["by-key", "by-property"])
def sql_selects(trial: Trial) -> object:
    trial.create()
    producer = trial.start_producer()
    producer.send("no-property", tag="new")
    producer.send("other-tag", tag="old", colour="blue")
    producer.send("by-property", tag="new", colour="blue")
    producer.send("other-value", tag="new", colour="red")
    producer.send("by-key", key="o-17")
    consumer = trial.start_consumer(sql="(colour <> 'red' AND TAGS = 'new') OR KEYS = 'o-17'")
    trial.wait_until_consumed()
    return sorted(list_bodies(consumer.seen()))


@AREA.promise(
    "A syntax error reaches the application, with its place",
    "raised",
    Unless(
        (Kind.PUSH,),
        "starts and gets nothing",
        "A push consumer starts, gets no message, and has the error only in its log.",
    ),
)
def syntax_error_is_raised(trial: Trial) -> object:
    trial.create()
    trial.start_producer().send("any", colour="blue")
    try:
        consumer = trial.start_consumer(sql="colour != 'red'")
        if trial.kind is Kind.SIMPLE:
            until(consumer.seen, "the result of the first receive")
        leave_time_for("an error or a message", 3)
        return list_bodies(consumer.seen()) or "starts and gets nothing"
    except REFUSALS as refusal:
        text = str(refusal)
    assert trial.kind is not Kind.REMOTING or "code 23" in text
    assert trial.kind is not Kind.SIMPLE or "40010" in text
    return "raised" if "at character 8" in text else text


@AREA.promise(
    "A filter that comes back gets what it has missed, and its retries",
    [["blue-later"], ["poison", "red-missed"]],
)
def filter_resumes_where_it_stopped(trial: Trial) -> object:
    trial.create(retry_max_times=1_000, group_retry_policy=retry_every(4))
    producer = trial.start_producer()
    producer.send("poison", colour="red")
    before = trial.start_consumer(sql="colour = 'red'")
    wait_for_deliveries(before, 1)
    trial.stop(before)
    producer.send("red-missed", colour="red")
    producer.send("blue-later", colour="blue")
    between = trial.start_consumer(sql="colour = 'blue'")
    seen = [list_bodies(wait_for_deliveries(between, 1))]
    trial.stop(between)
    again = trial.start_consumer(sql="colour = 'red'")
    until(
        lambda: {"red-missed", "poison"} <= set(list_bodies(again.seen())),
        lambda: f"the missed message and the retry: {again.seen()}",
    )
    return [*seen, sorted(set(list_bodies(again.seen())))]
