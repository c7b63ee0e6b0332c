"""The promises about order."""

from typing import Any, Final

from tests.interop.promises.clients import REFUSALS
from tests.interop.promises.promise import PULLING, Area, Kind, Unless
from tests.interop.promises.trial import Trial, list_bodies, until, wait_for_deliveries

AREA: Final = Area("order", "client/consuming.md#in-order")
REFUSED: Final = "refused"
NO_ORDER: Final = Unless(
    (Kind.POP,), REFUSED, 'Python\'s `mode="pop"` keeps no order, and refuses `ordered=True`.'
)


def start_ordered(trial: Trial, **options: Any) -> Any:
    """An ordered consumer, or None if the client says that it keeps no order."""
    try:
        return trial.start_consumer(is_ordered=True, **options)
    except REFUSALS as refusal:
        if "keeps no order" not in str(refusal):
            raise
        return None


@AREA.promise(
    "The messages of a key arrive in the order of their sends",
    {key: list(range(8)) for key in "abc"},
    NO_ORDER,
)
def keys_keep_their_order(trial: Trial) -> object:
    trial.create("FIFO", queues=4)
    consumer = start_ordered(trial)
    if consumer is None:
        return REFUSED
    producer = trial.start_producer()
    for number in range(8):
        for key in "abc":
            producer.send(f"{key}{number}", fifo=key)
    bodies = list_bodies(wait_for_deliveries(consumer, 24))
    return {key: [int(body[1]) for body in bodies if body[0] == key] for key in "abc"}


@AREA.promise(
    "A failed message is retried before the next one of its key",
    ["first", "flaky", "flaky", "last"],
    NO_ORDER,
    Unless(
        (Kind.SIMPLE,),
        ["first", "flaky", "last", "flaky", "last"],
        "One `receive` can return several messages of a key. They come again from the first one "
        "that was not acknowledged. Stop at the first failure, or receive one at a time.",
    ),
)
def retry_comes_before_the_next_message(trial: Trial) -> object:
    trial.create("FIFO")
    producer = trial.start_producer()
    for body in ("first", "flaky", "last"):
        producer.send(body, fifo="order-17")
    consumer = start_ordered(trial)
    if consumer is None:
        return REFUSED
    count = 5 if trial.kind is Kind.SIMPLE else 4
    return list_bodies(wait_for_deliveries(consumer, count))


@AREA.promise("A message that keeps failing holds up only its queue", "others pass", NO_ORDER)
def failure_holds_up_only_its_queue(trial: Trial) -> object:
    trial.create("FIFO", queues=4, retry_max_times=1_000)
    consumer = start_ordered(trial)
    if consumer is None:
        return REFUSED
    producer = trial.start_producer()
    producer.send("poison", fifo="order-17")
    wait_for_deliveries(consumer, 1)
    producer.send("behind", fifo="order-17")
    attempts = len(consumer.seen())
    for number in range(8):
        producer.send("other", fifo=f"order-{number}")
    until(lambda: "other" in list_bodies(consumer.seen()), "a message of another queue")
    until(lambda: list_bodies(consumer.seen()).count("poison") > attempts, "another retry")
    return "overtaken" if "behind" in list_bodies(consumer.seen()) else "others pass"


@AREA.promise(
    "After the group's retries a message becomes a dead letter, and its queue goes on",
    ["poison", "poison", "behind"],
    NO_ORDER,
    Unless(
        PULLING,
        "retried further",
        "An ordered consumer that pulls retries without end, unless it sets `retries_max` (Java: "
        "`setMaxReconsumeTimes`).",
    ),
)
def ordered_dead_letter_frees_its_queue(trial: Trial) -> object:
    trial.create("FIFO", retry_max_times=1)
    consumer = start_ordered(trial)
    if consumer is None:
        return REFUSED
    producer = trial.start_producer()
    producer.send("poison", fifo="order-17")
    until(lambda: len(consumer.seen()) > 3 or trial.read_dead_letters(), "the end of its retries")
    if not trial.read_dead_letters():
        return "retried further"
    producer.send("behind", fifo="order-17")
    return list_bodies(wait_for_deliveries(consumer, 3))
