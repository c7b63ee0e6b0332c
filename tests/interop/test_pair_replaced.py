"""What the sends of Java and Go return while their master lacks its slave, or is replaced.

The replicas are cut from each other, so each send is stored only at the first master.
"""

from contextlib import ExitStack

import pytest

from broker_trio.model.codes import RequestCode
from broker_trio.wire.bodies import pair as bodies
from tests.interop import raw
from tests.interop.grpc.site import proxy_process
from tests.interop.networks import network
from tests.interop.overload.senders import GO, JAVA_4, JAVA_5, JAVA_GRPC, Job, sender_of
from tests.interop.pairs import NAME, SLAVE_TIMEOUT, Pair
from tests.waiting import wait_for

pytestmark = pytest.mark.slow

TOPIC = "orders"
REMOTING = [(client, mode) for client in (JAVA_4, JAVA_5, GO) for mode in ("sync", "async")]
# What Flood.java and go/flood report of a send that has returned normally without SEND_OK.
RETURNED_A_STATUS = ("IllegalStateException: FLUSH_", "IllegalStateException: SLAVE_", "status ")
# A send must arrive within the timeout, or it is refused. On a busy machine, a JVM needs seconds
# for its first one. Go's client is quick, but waits only 3 s for the response.
SLAVE_TIMEOUTS_MS = {JAVA_4: 12_000, JAVA_5: 12_000, GO: 2_000}


@pytest.fixture
def cables():
    with network() as made:
        yield made


@pytest.fixture
def pair(cables, tmp_path, slave_timeout_ms):
    settings = {SLAVE_TIMEOUT: str(slave_timeout_ms)}
    started = Pair(tmp_path / "pair", hosts=cables.hosts, settings=settings).start()
    try:
        done = started.command("topic", "create", TOPIC, "--queues", "1")
        assert done.returncode == 0, done.stderr
        yield started
    finally:
        started.stop()


@pytest.fixture
def sender(pair, tmp_path, client, mode):
    """A program that sends one message."""
    with ExitStack() as stack:
        address = pair.nameserver.address
        if client == JAVA_GRPC:
            proxy = proxy_process(tmp_path / "proxy", address).start()
            stack.callback(proxy.stop, kill=True)
            address = proxy.address
        yield stack.enter_context(sender_of(Job(client, mode, 1), address, TOPIC, tmp_path))


def is_accepted(pair, verb):
    """Send one step of `promote --one-copy` to the slave."""
    body = bodies.encode(bodies.PairAction(broker_name=NAME, kind=verb))
    return raw.ask(pair.b.address, RequestCode.PAIR_ORDER, body=body).code == 0


def has_returned_a_status(failures):
    return any(text in failures.last_error for text in RETURNED_A_STATUS)


@pytest.mark.parametrize("slave_timeout_ms", [60_000])
@pytest.mark.parametrize(("client", "mode"), [*REMOTING, (JAVA_GRPC, "async")])
def test_send_returns_normally_only_if_the_new_master_has_its_message(cables, pair, sender):
    log_end = pair.log_end(pair.a)
    cables.cut("a", "b")
    sender.begin()
    wait_for(lambda: pair.log_end(pair.a) > log_end, "a send that waits for the slave")
    # The command `promote` could take longer to start than Go's client waits for a response.
    assert is_accepted(pair, "promote")
    wait_for(lambda: is_accepted(pair, "degrade"), "a new master with one copy")
    failures = sender.wait_for_failures()
    assert not has_returned_a_status(failures)
    assert failures.count or raw.count_stored(pair.b.address, TOPIC)


@pytest.mark.parametrize(
    ("client", "mode", "slave_timeout_ms"),
    [(client, mode, SLAVE_TIMEOUTS_MS[client]) for client, mode in REMOTING],
)
def test_send_with_one_copy_fails_instead_of_returning_a_status(cables, pair, sender):
    """Apache's broker responds with code 11 or 12, at which these clients return normally."""
    log_end = pair.log_end(pair.a)
    cables.cut("a", "b")
    failures = sender.send_all()
    assert pair.log_end(pair.a) > log_end, f"it has failed before it was stored: {failures}"
    assert failures.count == 1
    assert not has_returned_a_status(failures)
