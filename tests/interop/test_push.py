"""The push consumer: balance, broadcast, order, second tries, delays."""

from tests.interop import push_cases
from tests.interop.clusters import Cluster
from tests.interop.driver import Driver
from tests.interop.numbered_bodies import numbered, numbers
from tests.interop.push_cases import QUEUES, make, name_of
from tests.waiting import wait_for


def test_two_instances_share_a_topic_and_the_one_that_stays_takes_over(
    cluster: Cluster, driver: Driver, topic: str, group: str
) -> None:
    """Clustering: two queues each, each message once; when one leaves, the other has all four."""
    make(driver, cluster, topic)
    one, two = name_of(group, 1), name_of(group, 2)
    driver.ask(cluster, "subscribe", one, topic, group=group)
    assert len(driver.ask(cluster, "queues", one, count=QUEUES)) == QUEUES
    driver.ask(cluster, "subscribe", two, topic, group=group)
    held = [driver.ask(cluster, "queues", name, count=QUEUES // 2) for name in (one, two)]
    assert sorted(held[0] + held[1]) == list(range(QUEUES))

    driver.ask(cluster, "send", "sync", topic, 40)  # one thread: ten for each queue
    seen = [driver.ask(cluster, "got", name, count=20) for name in (one, two)]
    assert numbers(seen[0] + seen[1]) == numbered(40)
    for messages, queues in zip(seen, held, strict=True):
        assert {message["queueId"] for message in messages} == set(queues)

    driver.ask(cluster, "stop", one)
    assert driver.ask(cluster, "queues", two, count=QUEUES) == list(range(QUEUES))
    driver.ask(cluster, "send", "sync", topic, 20, body="last")

    def list_last(command: str) -> list[str]:
        """Earlier messages may come again, since Java's leaving can overtake its last commits."""
        messages = driver.ask(cluster, command, two)
        return numbers([each for each in messages if each["body"].startswith("last")])

    wait_for(lambda: len(list_last("got")) >= 20, "the last messages", 20)
    assert list_last("stop") == numbered(20, "last")


test_broadcasting_gives_every_instance_every_message = (
    push_cases.broadcasting_gives_every_instance_every_message
)


test_orderly_consumers_keep_each_queue_in_order_and_share_none = (
    push_cases.orderly_consumers_keep_each_queue_in_order_and_share_none
)


test_a_message_that_succeeds_on_its_second_try_does_not_come_a_third_time = (
    push_cases.a_message_that_succeeds_on_its_second_try_does_not_come_a_third_time
)


test_a_delayed_message_arrives_when_it_is_due = push_cases.a_delayed_message_arrives_when_it_is_due


def test_a_new_message_wakes_a_waiting_consumer(
    cluster: Cluster, driver: Driver, topic: str, group: str
) -> None:
    """Long polling: each of ten messages, sent one by one, is there well before the next poll."""
    driver.ask(cluster, "send", "sync", topic, 1, body="create")
    driver.ask(cluster, "subscribe", group, topic, group=group)
    driver.ask(cluster, "got", group, count=1)
    for number in range(10):
        driver.ask(cluster, "send", "sync", topic, 1, body=f"{number}-")
        driver.ask(cluster, "got", group, count=number + 2)
    delays = [message["at"] - message["stored"] for message in driver.ask(cluster, "stop", group)]
    assert sorted(delays[1:])[4] < 500, delays
