"""Real clients lose no send to a slow master or a paused slave, although most repeat none."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest

from tests.interop import raw
from tests.interop.grpc.clients import GrpcClient, start_driver
from tests.interop.grpc.site import proxy_process
from tests.interop.overload.senders import (
    FREQUENT_HEARTBEATS,
    GO,
    JAVA_4,
    JAVA_5,
    JAVA_GRPC,
    KEEPS_SOCKET,
    Job,
    pause,
    sender_of,
    slowed,
)
from tests.interop.pairs import Pair
from tests.waiting import wait_for

PATIENT_S = 200  # No timeout may pass on a slow machine.
PAUSE_S = 4.5  # A heartbeat that waited for the end of it would make Java close its connection.


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    """A manual synchronous pair."""
    patient = {"BROKER_TRIO__REPLICATION__SLAVE_TIMEOUT_MS": "30000"}
    started = Pair(tmp_path_factory.mktemp("pair"), settings=patient).start()
    yield started
    started.stop()


@pytest.fixture
def topic(topic, pair):
    done = pair.command("topic", "create", topic, "--queues", "4")
    assert done.returncode == 0, done.stderr
    return topic


def wait_until_stored(pair, topic, count):
    def count_stored():
        return raw.count_stored(pair.a.address, topic)

    wait_for(lambda: count_stored() >= count, lambda: f"{count_stored()} of {count}", PATIENT_S)
    assert count_stored() == count


@pytest.mark.parametrize("client", [JAVA_4, JAVA_5])
@pytest.mark.parametrize(("mode", "count"), [("sync", 300), ("async", 3_000), ("one-way", 3_000)])
def test_pause_of_the_slave_fails_no_send(pair, topic, tmp_path, client, mode, count):
    job = Job(client, mode, count, 1_000, PATIENT_S, (FREQUENT_HEARTBEATS,))
    with sender_of(job, pair.nameserver.address, topic, tmp_path) as sender:
        sender.begin()
        wait_for(lambda: raw.count_stored(pair.a.address, topic), "the first send", pause_s=0.02)
        pause(pair.b.pid, PAUSE_S)
        assert sender.wait_for_failures() == (0, "")
        wait_until_stored(pair, topic, count)


def test_pause_of_the_slave_fails_no_send_of_python_grpc(pair, topic, tmp_path):
    count = 300  # More than a proxy has under way.
    with ExitStack() as stack:
        proxy = proxy_process(tmp_path / "proxy", pair.nameserver.address).start()
        stack.callback(proxy.stop, kill=True)
        driver = stack.enter_context(closing(start_driver("python", tmp_path)))
        options = {"endpoint": proxy.address, "topics": topic, "timeout_s": PATIENT_S}
        producer = GrpcClient(driver, "producer", options)
        with ThreadPoolExecutor(count + 1) as threads:
            paused = threads.submit(pause, pair.b.pid, PAUSE_S)
            sends = [threads.submit(producer.send, topic, "hello") for _ in range(count)]
        paused.result()
        assert len({send.result() for send in sends}) == count
    wait_until_stored(pair, topic, count)


def test_timeouts_at_a_frozen_proxy_do_not_fail_later_sends(pair, topic, tmp_path):
    job = Job(JAVA_GRPC, "async", 300 * 20, per_s=300, timeout_s=3)
    with ExitStack() as stack:
        proxy = proxy_process(tmp_path / "proxy", pair.nameserver.address).start()
        stack.callback(proxy.stop, kill=True)
        sender = stack.enter_context(sender_of(job, proxy.address, topic, tmp_path))
        sender.begin()
        wait_for(lambda: raw.count_stored(pair.a.address, topic) > 300, "the first sends")
        pause(proxy.pid, 5)
        resumed_at = time.time()
        failures = sender.wait_for_failures()
    assert sender.last_failure_at - resumed_at < 10, failures
    assert "connection.throttled" not in (proxy.directory / "out.log").read_text()


@pytest.mark.parametrize("client", [JAVA_4, JAVA_5])
def test_async_import_is_slowed_by_a_slow_master(pair, topic, tmp_path, client):
    job = Job(client, "async", 20_000, timeout_s=PATIENT_S, options=(KEEPS_SOCKET,))
    with (
        sender_of(job, pair.nameserver.address, topic, tmp_path) as sender,
        slowed(pair.a.pid, 0.25),
    ):
        assert sender.send_all() == (0, "")
    wait_until_stored(pair, topic, job.count)


def test_one_way_sends_of_go_are_all_stored_by_a_slow_master(pair, topic, tmp_path):
    """Go does not set the one-way flag, and ignores the responses."""
    job = Job(GO, "one-way", 40_000)
    with (
        sender_of(job, pair.nameserver.address, topic, tmp_path) as sender,
        slowed(pair.a.pid, 0.25),
    ):
        assert sender.send_all() == (0, "")
        wait_until_stored(pair, topic, job.count)
