"""The promises about resets of offsets."""

import time
from typing import Final

from broker_trio.client.admin.offsets import AtTime, Place
from tests.interop.promises.promise import PULLING, Area, Unless
from tests.interop.promises.trial import (
    Trial,
    list_attempts,
    list_bodies,
    retry_every,
    until,
    wait_for_deliveries,
)
from tests.waiting import let_last

AREA: Final = Area("resets", "commands.md#reset-offsets-to-replay-or-skip-messages")


def reset(trial: Trial, to: Place) -> None:
    """Do what `offset reset` does."""
    moves = trial.mq.wait(trial.admin.offsets.plan_reset, trial.group, trial.topic, to)
    trial.mq.wait(trial.admin.offsets.reset, trial.group, moves)


@AREA.promise(
    "A running group gets the messages again, as attempt 1",
    [("a", 1), ("a", 1), ("b", 1), ("b", 1)],
)
def reset_replays_to_a_running_group(trial: Trial) -> object:
    trial.create(queues=2)
    producer = trial.start_producer()
    for body in "ab":
        producer.send(body)
    consumer = trial.start_consumer()
    trial.wait_until_consumed()
    reset(trial, "first")
    return sorted(list_attempts(wait_for_deliveries(consumer, 4)))


@AREA.promise("A stopped group goes on at the time of the reset, and skips older messages", ["new"])
def reset_skips_for_a_stopped_group(trial: Trial) -> object:
    trial.create()
    producer = trial.start_producer()
    producer.send("old")
    let_last("the gap before the time of the reset", 0.05)
    between = AtTime(int(time.time() * 1_000))
    let_last("the gap after it", 0.05)
    producer.send("new")
    reset(trial, between)
    consumer = trial.start_consumer()
    trial.wait_until_consumed()
    return list_bodies(consumer.seen())


@AREA.promise(
    "Skipping a failed message cancels its retry",
    "cancelled",
    Unless(
        PULLING,
        "retried",
        "The retries of consumers that pull wait in the group's retry topic, and still come.",
    ),
)
def reset_cancels_retries(trial: Trial) -> object:
    trial.create(group_retry_policy=retry_every(3_600))
    trial.start_producer().send("poison")
    consumer = trial.start_consumer(invisible_s=3_600)
    wait_for_deliveries(consumer, 1)
    was_reserved = bool(trial.list_reservations())
    reset(trial, "last")

    def judge() -> str | None:
        if len(consumer.seen()) > 1:
            return "retried"
        return "cancelled" if was_reserved and not trial.list_reservations() else None

    return until(judge, "a retry, or the end of its reservation")
