"""Apache and our broker store, check and end transactions alike, and go on with each other's."""

import subprocess
import time
from contextlib import ExitStack, contextmanager
from functools import partial
from types import SimpleNamespace

import pytest
import trio

from broker_trio import connect
from broker_trio.broker.transactions.records import GIVEN_UP, HALVES, OPS
from broker_trio.client import blocking
from broker_trio.model.codes import RequestCode as Code
from broker_trio.wire.records.record import decode_records
from tests.interop import cache
from tests.interop.clusters import PATIENT, BrokerSetup, Cluster, start_broker, start_nameserver
from tests.interop.differ import Side, create_topic, ext, pull, send
from tests.interop.raw import ask
from tests.ports import take_port
from tests.waiting import leave_time_for, let_last, wait_for

COMMIT, ROLLBACK = 8, 12
PATIENCE_S = 120
MAKES = ("ours", "apache")


def broker_setup(store, port, checks_max):
    """Checks come each second."""
    ours = {"TIMEOUT_MS": "2000", "CHECK_INTERVAL_MS": "1000", "CHECKS_MAX": str(checks_max)}
    apache = (
        "transactionTimeOut=2000", "transactionCheckInterval=1000",
        "transactionOpBatchInterval=100", f"transactionCheckMax={checks_max}",
    )  # fmt: skip
    return BrokerSetup(
        port, store, {f"BROKER_TRIO__TRANSACTIONS__{k}": v for k, v in ours.items()}, apache
    )


@contextmanager
def serving(make, directory, where, *, kill=True):
    with ExitStack() as stack:
        nameserver = start_nameserver("ours", directory / "nameserver")
        stack.callback(nameserver.stop)
        broker = start_broker(
            make, directory / make, nameserver.address, cache.apache(), setup=where
        )
        stack.callback(broker.stop, kill=kill)
        connection = SimpleNamespace(ask=partial(ask, broker.address))  # an idle one is closed
        cluster = Cluster(make, nameserver.address, broker.address, "broker-a")
        yield Side(cluster, connection, connection, {"group": "readers"})


@pytest.fixture(scope="module")
def sides(tmp_path_factory):
    with ExitStack() as stack:
        directories = {make: tmp_path_factory.mktemp(make) for make in MAKES}
        yield {
            make: stack.enter_context(
                serving(make, directory, broker_setup(directory / "store", take_port(), 4))
            )
            for make, directory in directories.items()
        }


def half(side, topic, key, **more):
    """Send a half message, and return the fields of its decision."""
    properties = {"UNIQ_KEY": key, "TRAN_MSG": "true", "PGROUP": "shop", "TAGS": "t", **more}
    response = send(
        side, topic, key.encode(), properties=properties, f=4, g=int(time.time() * 1_000)
    )
    assert (response.code, response.ext["queueId"], response.ext["transactionId"]) == (0, "0", key)
    return {
        "producerGroup": "shop", "msgId": key, "tranStateTableOffset": response.ext["queueOffset"],
        "commitLogOffset": int(response.ext["msgId"][16:], 16),
    }  # fmt: skip


def end(side, fields, decision, **changes):
    return side.broker.ask(
        Code.END_TRANSACTION, ext(**fields | changes, commitOrRollback=decision)
    ).code


def stored(side, topic, queues=1):
    found = []
    for queue_id in range(queues):
        offset = 0
        while (response := pull(side, topic, offset, queueId=queue_id)).code == 0:
            found += decode_records(response.body)
            offset = response.ext["nextBeginOffset"]
    return found


def bodies(side, topic):
    return sorted(one.body.decode() for one in stored(side, topic, 4))


def until(poll):
    return wait_for(poll, "the transaction's records", PATIENCE_S, pause_s=0.2)


@contextmanager
def hesitating(side, topic):
    """A producer responds to each check that it does not know, so that the check counts."""
    with blocking.connect(side.cluster.nameserver, **PATIENT) as mq:
        mq.answer_checks(topic, lambda _message: None, group="shop")
        yield


def wait_for_copy(side, topic, key):
    """Waits until a check has stored the half message again."""
    with hesitating(side, topic):
        until(lambda: [one.uniq_key for one in stored(side, HALVES)].count(key) > 1)


def test_responses_and_records_are_equal(sides, topic):
    """One transaction is committed after wrong decisions, and no check decides another."""

    def shown(side, name, key):
        return [
            (
                one.sys_flag,
                name == topic and one.prepared_transaction_offset > 0,  # our copies have one too
                one.body,
                one.properties | {"WAIT": ""},
            )
            for one in stored(side, name)
            if one.uniq_key == key
        ]

    def observe(side):
        create_topic(side, topic)
        late = half(side, topic, "late", CHECK_IMMUNITY_TIME_IN_SECONDS="1")
        half(side, topic, "silent")
        yes = half(side, topic, "yes")
        wrong = (
            {"producerGroup": "x"},
            {"tranStateTableOffset": 999},
            {"commitLogOffset": 1 << 40},
        )
        codes = [end(side, yes, COMMIT, **changes) for changes in wrong]
        codes += [end(side, yes, 5), end(side, yes, COMMIT)]
        let_last("a transaction that outlasts its immunity", 2.2)
        codes.append(end(side, late, COMMIT))
        with hesitating(side, topic):
            given_up = until(lambda: shown(side, GIVEN_UP, "silent"))
        closed = yes["tranStateTableOffset"].encode()
        until(
            lambda: any(
                op.tags == "d" and closed in op.body.split(b",") for op in stored(side, OPS)
            )
        )
        return codes, shown(side, topic, "yes"), shown(side, HALVES, "silent"), given_up

    for ours, apache in zip(*(observe(sides[make]) for make in MAKES), strict=True):
        assert ours == apache


@pytest.mark.parametrize(
    ("make", "codes", "delivered"),
    [("ours", [0, 0, 0, 604, 1], ["a"]), ("apache", [0] * 5, ["a", "a", "b", "c"])],
)
def test_only_ours_keeps_the_first_decision(sides, topic, make, codes, delivered):
    """A commit comes twice, after a rollback, and with the id of another message."""
    side = sides[make]
    create_topic(side, topic)
    a, b, c = (half(side, topic, key) for key in "abc")
    ends = ((a, COMMIT), (a, COMMIT), (b, ROLLBACK), (b, COMMIT), (c | {"msgId": "d"}, COMMIT))
    assert [end(side, *one) for one in ends] == codes
    until(lambda: bodies(side, topic) == delivered)


@pytest.mark.parametrize("make", MAKES)
def test_java_decides_answers_checks_and_resumes(sides, topic, make, tmp_path):
    """The unmodified producer, and the admin client on which `mqadmin` is built."""
    side = sides[make]
    create_topic(side, topic)
    java = [
        "java",
        "-XX:TieredStopAtLevel=1",
        f"-Duser.home={tmp_path}",
        "-cp",
        cache.java_class_path(),
    ]
    with subprocess.Popen(
        [*java, "Transactions", side.cluster.nameserver, topic], stdin=subprocess.PIPE, text=True
    ) as producer:
        try:
            (given_up,) = until(
                lambda: [one for one in stored(side, GIVEN_UP) if one.body == b"resumed"]
            )
            print(given_up.offset_message_id, file=producer.stdin, flush=True)
            until(lambda: "resumed" in bodies(side, topic))
        finally:
            producer.kill()
    assert set(bodies(side, topic)) == {"plain", "commit", "checked", "resumed"}


async def respond_to_checks_until(side, topic, wanted, work=None):
    """Commit all but "no" at a check, until `wanted` is delivered and for two more rounds."""
    asked = set()

    async def check(message):
        asked.add(message.body.decode())
        return not message.body.startswith(b"no")

    async with connect(side.cluster.nameserver, **PATIENT) as mq:
        mq.answer_checks(topic, check, group="shop")
        if work is not None:
            await work(mq)
        await trio.to_thread.run_sync(until, lambda: wanted in bodies(side, topic))
        await trio.to_thread.run_sync(leave_time_for, "a check of a decided transaction", 2.5)
    return asked


def test_our_client_at_apache(sides, topic):
    """It commits, rolls back, and leaves a cancelled block to a check."""

    async def work(mq):
        async with mq.transaction(topic, "commit") as sent:
            pass
        assert sent.confirmed
        async with mq.transaction(topic, "no") as declined:
            declined.roll_back()
        with trio.CancelScope() as scope:
            async with mq.transaction(topic, "checked"):
                scope.cancel()
                await trio.sleep_forever()

    trio.run(respond_to_checks_until, sides["apache"], topic, "checked", work)
    assert set(bodies(sides["apache"], topic)) == {"checked", "commit"}


@pytest.mark.slow
def test_open_transactions_move_with_their_store(tmp_path, topic):
    """Ours is stopped and Apache is killed, each right after a commit."""
    where = broker_setup(tmp_path / "store", take_port(), 1_000)
    for turn, make in enumerate(("ours", "apache", "ours")):
        with serving(make, tmp_path, where, kill=make == "apache") as side:
            create_topic(side, topic)
            if turn:
                asked = trio.run(respond_to_checks_until, side, topic, f"open{turn - 1}")
                # Apache's late op records can lose its rollback and repeat its commit.
                assert asked - {"no1"} == {f"open{turn - 1}"}
                others = [body for body in bodies(side, topic) if body != "open0"]
                assert others == (["yes0"] if turn == 1 else ["open1", "yes0", "yes1"])
            half(side, topic, f"open{turn}")
            assert end(side, half(side, topic, f"no{turn}"), ROLLBACK) == 0
            if turn < 2:
                wait_for_copy(side, topic, f"open{turn}")
            assert end(side, half(side, topic, f"yes{turn}"), COMMIT) == 0
