"""Request and reply between the Java, Go and Python clients, at our broker and at Apache's."""

import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from broker_trio import NoReply, sql
from broker_trio.client import blocking
from tests.interop.clusters import PATIENT, Cluster
from tests.interop.driver import Driver
from tests.interop.go_programs import go_program

LARGE = "compressed" * 1_000
REPLIES = "DefaultCluster_REPLY_TOPIC"
SECONDS = 45.0


@contextmanager
def java(cluster: Cluster, driver: Driver, topic: str) -> Iterator[None]:
    driver.ask(cluster, "subscribe", topic, topic, group=f"java-{topic}", reply="true")
    yield
    driver.ask(cluster, "stop", topic)


@contextmanager
def go(cluster: Cluster, _driver: Driver, topic: str) -> Iterator[None]:
    """It selects requests by SQL92, and would end at any other message."""
    command = [go_program("replies"), cluster.nameserver, topic, "reply", "TTL > 0"]
    with subprocess.Popen(command, stdin=subprocess.PIPE) as process:
        with blocking.connect(cluster.nameserver, **PATIENT) as mq:
            mq.send(topic, "no request")
        yield
    assert process.returncode == 0


@contextmanager
def python(cluster: Cluster, _driver: Driver, topic: str) -> Iterator[None]:
    is_over, busy, replies = threading.Event(), threading.Lock(), []

    def reply(request) -> None:
        """Go's requester may register very late, or end before it confirms its reply."""
        while not mq.reply(request, b"python:" + request.body):
            if is_over.wait(0.5):
                break

    def serve() -> None:
        for request in requests:
            with busy, requests.handling(request):
                # In a thread, so that a reply that is never confirmed holds up no later request.
                replies.append(threads.submit(reply, request))

    with (
        ThreadPoolExecutor() as threads,
        blocking.connect(cluster.nameserver, compress_above_bytes=4_096, **PATIENT) as mq,
        mq.subscribe(topic, group=f"python-{topic}", start="first", on_error="raise") as requests,
    ):
        serving = threads.submit(serve)
        yield
        is_over.set()
        with busy:  # the last request is settled before the client closes
            for each in replies:
                each.result()
    serving.result()


@pytest.mark.parametrize("replier", [java, go, python])
def test_each_client_gets_the_reply_of_each(
    cluster: Cluster, driver: Driver, topic: str, replier
) -> None:
    """Three requesters ask one replier, with bodies below and above the size of compression."""
    name, program = replier.__name__, go_program("replies")
    with blocking.connect(cluster.nameserver, **PATIENT) as mq:
        driver.ask(cluster, "mqadmin", "updateTopic", "-b", cluster.broker, "-t", topic)
        mq.wait(mq.client.pull("waits-for-the-route").queues, topic)
        with replier(cluster, driver, topic):
            for body in ("hello", LARGE):
                assert mq.request(topic, body, timeout_s=SECONDS).body.decode() == f"{name}:{body}"
                assert driver.ask(cluster, "request", topic, body) == f"{name}:{body}"
                command = [program, cluster.nameserver, topic, "request", body]
                output = subprocess.check_output(command, text=True, timeout=SECONDS)
                assert output.strip() == f"{name}:{body}"


def test_a_reply_to_a_requester_that_left_is_only_stored(
    cluster: Cluster, topic: str, group: str
) -> None:
    """Both brokers tell the replier, and keep the same record."""
    with blocking.connect(cluster.nameserver, **PATIENT) as mq:
        mq.send(topic, "makes the topic")
        with pytest.raises(NoReply):
            mq.request(topic, "anybody?", timeout_s=2.0)
    with (
        blocking.connect(cluster.nameserver, **PATIENT) as mq,
        mq.subscribe(topic, group=group, start="first") as messages,
    ):
        request = next(message for message in messages if message.is_request)
        assert mq.reply(request, topic, properties={"last": "yes"}) is False
        with mq.subscribe(
            REPLIES, group=f"{group}-2", filter=sql("last = 'yes'"), start="first"
        ) as got:
            copy = next(got).record
    names = {"CORRELATION_ID", "REPLY_TO_CLIENT", "TTL", "MSG_TYPE", "UNIQ_KEY"}
    names |= {"MSG_REGION", "TRACE_ON", "last"}
    assert (set(copy.properties), copy.queue_id, copy.sys_flag) == (names, 0, 0)
