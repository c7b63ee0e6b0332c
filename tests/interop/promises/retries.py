"""The promises about retries."""

import time
from typing import Final

from tests.interop.promises.promise import PULLING, Area, Kind, Unless
from tests.interop.promises.trial import Trial, retry_every, until, wait_for_deliveries

AREA: Final = Area("retries", "client/consuming.md#retry-or-reject-a-message")
FIRST_RETRY_S: Final = {Kind.PULL: 10, Kind.POP: 1, Kind.REMOTING: 10, Kind.PUSH: 1, Kind.SIMPLE: 3}
CLOCKS_DIFFER_S: Final = 0.1  # brokers round their times


@AREA.promise(
    "A failed message comes again after a delay, as attempt 2, with its id, tag, keys and "
    "properties",
    [(1, "new", ["o-17"], "blue"), (2, "new", ["o-17"], "blue")],
)
def retry_is_the_same_message(trial: Trial) -> object:
    trial.create()
    consumer = trial.start_consumer()
    producer = trial.start_producer()
    sent_s = time.time()
    message_id = producer.send("flaky", tag="new", key="o-17", colour="blue")
    first, second = wait_for_deliveries(consumer, 2)
    assert first.message_id == second.message_id == message_id
    assert second.seen_s - sent_s >= FIRST_RETRY_S[trial.kind] - CLOCKS_DIFFER_S
    assert trial.read_topic() == ["flaky"], "other groups must not get the retry"
    trial.wait_until_consumed()
    return [(one.attempt, one.tag, one.keys, one.colour) for one in consumer.seen()]


@AREA.promise(
    "The group's retry policy sets that delay",
    "waits for an hour",
    Unless(
        PULLING,
        "comes earlier",
        "Consumers that pull wait 10 s, 30 s, 1 min and so on, unless the handler names a delay.",
    ),
    Unless(
        (Kind.SIMPLE,),
        "comes earlier",
        "A message comes again when the invisible time of its `receive` has passed.",
    ),
)
def retry_follows_the_groups_policy(trial: Trial) -> object:
    trial.create(group_retry_policy=retry_every(3_600))
    trial.start_producer().send("flaky")
    consumer = trial.start_consumer()

    def judge() -> str | None:
        if len(consumer.seen()) > 1:
            return "comes earlier"
        waits_ms = [
            reservation.due_in_ms
            for reservation in trial.list_reservations()
            if reservation.is_waiting
        ]
        return "waits for an hour" if waits_ms and 3_400_000 < waits_ms[0] <= 3_600_000 else None

    return until(judge, "a retry, or its reservation")


@AREA.promise(
    "The group's `--retries` limits the attempts",
    "dead letter",
    Unless(
        (Kind.REMOTING,),
        "retried",
        "Java's remoting consumer sends its own limit: 16, or that of `setMaxReconsumeTimes`.",
    ),
)
def group_limits_the_attempts(trial: Trial) -> object:
    trial.create(retry_max_times=0)
    trial.start_producer().send("poison")
    consumer = trial.start_consumer()
    until(lambda: len(consumer.seen()) > 1 or trial.read_dead_letters(), "a retry or a dead letter")
    return "dead letter" if len(consumer.seen()) == 1 else "retried"
