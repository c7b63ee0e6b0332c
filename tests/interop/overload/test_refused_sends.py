"""Real clients treat refused sends as the table in docs/clients.md says.

Each topic is on a broker that stores sends, and on one that refuses all with code 2 or code 14.
"""

import functools
import uuid
from contextlib import ExitStack, closing

import pytest

from broker_trio.client import blocking
from broker_trio.client import errors as our_errors
from broker_trio.model.codes import RequestCode, ResponseCode
from tests.interop import raw
from tests.interop.clusters import PATIENT, BrokerSetup, start_broker
from tests.interop.driver import ClientError
from tests.interop.grpc.clients import GrpcClient, start_driver
from tests.interop.grpc.site import proxy_process
from tests.interop.overload.refusals import (
    ADD_RETRY_CODE,
    DROPS,
    FAILS,
    GRPC_LANGUAGES,
    OURS,
    RETRIES,
    ROWS,
    WITH_RETRY,
)
from tests.interop.overload.senders import (
    GO,
    MORE_RETRIES,
    ONE_SENDING_THREAD,
    RETRIES_BUSY,
    Job,
    sender_of,
)
from tests.interop.pairs import PROBE, Pair, Probe
from tests.ports import take_port
from tests.waiting import wait_for

SENDS = 8  # one for each queue
BUSY, UNAVAILABLE = ResponseCode.SYSTEM_BUSY, ResponseCode.SERVICE_NOT_AVAILABLE


class Site:
    """A master without its slave, a broker beyond its quotas, a sound one, and a proxy."""

    def __init__(self, directory, stack):
        self._directory = directory
        self._stack = stack
        pair = Pair(directory / "pair").start()
        stack.callback(pair.stop)
        self.nameserver = pair.nameserver.address
        quota = {"BROKER_TRIO__QUOTAS__TOPIC_BYTES_PER_S": '{"*" = 1}'}
        self._sound = self._start_broker("broker-b", {})
        self._refusing = {BUSY: self._start_broker("broker-c", quota), UNAVAILABLE: pair.a.address}
        self._proxy = proxy_process(directory / "proxy", self.nameserver).start()
        stack.callback(self._proxy.stop, kill=True)
        self._grpc_driver = functools.cache(self._start_grpc_driver)
        # A master without its slave confirms no new topic, so its topics are made first.
        self._unused = [self._create_topic(UNAVAILABLE) for _ in range(len(CASES) + 1)]
        pair.b.stop(kill=True)
        wait_for(lambda: Probe(pair.a.address).once().startswith("14"), "a refusal")

    def _start_broker(self, name, settings):
        directory = self._directory / name
        setup = BrokerSetup(take_port(), directory / "data", settings)
        broker = start_broker("ours", directory, self.nameserver, name=name, setup=setup)
        self._stack.callback(broker.stop, kill=True)
        return broker.address

    def _start_grpc_driver(self, language):
        driver = start_driver(language, self._directory / language)
        return self._stack.enter_context(closing(driver))

    def _create_topic(self, code):
        topic = f"Topic-{uuid.uuid4().hex[:12]}"
        settings = {"topic": topic, "readQueueNums": 4, "writeQueueNums": 4, "perm": 6}
        settings |= {"defaultTopic": "TBW102", "topicFilterType": "SINGLE_TAG", "order": False}
        for address in (self._sound, self._refusing[code]):
            response = raw.ask(address, RequestCode.UPDATE_AND_CREATE_TOPIC, settings)
            assert response.code == 0, response.remark
        return topic

    def take_topic(self, code):
        """A new topic, half of whose queues refuse sends with this code."""
        send = functools.partial(raw.ask, self._refusing[code], RequestCode.SEND_MESSAGE)
        topic = self._create_topic(code) if code == BUSY else self._unused.pop()
        send(PROBE | {"topic": topic}, bytes(10_000))  # This uses a quota up for hours.
        assert send(PROBE | {"topic": topic}, b"refused").code == code
        return topic

    def count_failed(self, job, topic):
        if job.client == OURS:
            with blocking.connect(self.nameserver, **PATIENT) as mq:
                return count_errors(lambda: mq.send(topic, "hello"), our_errors.ClientError)
        if job.client in GRPC_LANGUAGES:
            options = {"endpoint": self._proxy.address, "topics": topic}
            driver = self._grpc_driver(GRPC_LANGUAGES[job.client])
            with closing(GrpcClient(driver, "producer", options)) as client:
                return count_errors(lambda: client.send(topic, "hello"), ClientError)
        if job.client != GO:
            # Each thread begins at a random queue, so two would not send once to every queue.
            job = job._replace(options=(*job.options, ONE_SENDING_THREAD))
        with sender_of(job, self.nameserver, topic, self._directory) as sender:
            failed = sender.send_all().count
            wait_for(lambda: raw.count_stored(self._sound, topic) >= SENDS // 2, "half the sends")
            sender.shut_down()
        return failed

    def observe(self, job, code):
        """What the client does with the refusals."""
        topic = self.take_topic(code)
        failed = self.count_failed(job, topic)
        stored = raw.count_stored(self._sound, topic)
        if failed:
            assert stored + failed == SENDS
            return FAILS
        return RETRIES if stored == SENDS else DROPS


def count_errors(send, kind):
    errors = 0
    for _ in range(SENDS):
        try:
            send()
        except kind:
            errors += 1
    return errors


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with ExitStack() as stack:
        yield Site(tmp_path_factory.mktemp("refusing"), stack)


CASES = [
    pytest.param(row, client, id=f"{client} {row.mode}") for row in ROWS for client in row.clients
]


@pytest.mark.parametrize(("row", "client"), CASES)
def test_client_treats_refusals_as_the_manual_says(site, row, client):
    job = Job(client, row.mode, SENDS)
    observed = (site.observe(job, BUSY), site.observe(job, UNAVAILABLE))
    assert observed == (row.if_busy, row.if_unavailable)
    if row.advice == ADD_RETRY_CODE:
        assert site.observe(job._replace(options=(RETRIES_BUSY,)), BUSY) == RETRIES
    if row.advice == WITH_RETRY:
        assert site.observe(job._replace(options=(MORE_RETRIES,)), UNAVAILABLE) == RETRIES
