"""A nameserver that starts without its file serves the drains and key queues of the others."""

import msgspec
import pytest
import trio

from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.namesrv.config import WitnessSection
from broker_trio.namesrv.routes.key_queue_copy import ASK_S, KeyQueueCopy
from broker_trio.namesrv.routes.key_queue_file import FILE, SAVE_S
from broker_trio.remoting.dispatch import Response
from broker_trio.testing.options import Options
from broker_trio.wire.headers.route import AddWritePermOfBrokerRequestHeader

pytestmark = [pytest.mark.rocketmq(brokers=2, nameservers=3), pytest.mark.medium]

NEW = "nameserver-3"
OLD = ("nameserver-1", "nameserver-2")
SETTLE_S = 35  # Every broker registers within this time.
BOTH = ["broker-a", "broker-b"]
UNDRAINED = (BOTH, {"broker-a": 2, "broker-b": 2})
DRAINED = (["broker-a"], {"broker-a": 2, "broker-b": 0})


@pytest.fixture
async def cluster(rocketmq_simulated, monkeypatch):
    """A cluster with the topic `orders`. From its next start, a nameserver lists the old ones."""
    others = tuple(map(rocketmq_simulated.machines.address, OLD))
    build = Options.nameserver_config

    def with_others(options, listen):
        config = build(options, listen)
        is_new = not rocketmq_simulated.machines._ready[NEW].is_set()
        witness = WitnessSection(others=others if is_new else ())
        return msgspec.structs.replace(config, witness=witness)

    monkeypatch.setattr(Options, "nameserver_config", with_others)
    await rocketmq_simulated.create_topic("orders", queues=2)
    return rocketmq_simulated


async def let_write(cluster, *, writable, moves_keys=True):
    async with cluster.connect() as mq:
        await mq.admin.statistics.let_write("broker-b", writable=writable, moves_keys=moves_keys)


async def start_without_file(cluster, *, damaged=False):
    await trio.sleep(2 * SAVE_S)
    disk = cluster.machines.app(NEW)._disk
    if damaged:
        await disk.replace(FILE, b"{")
    else:
        disk.unlink(FILE)
    await cluster.restart_nameserver(2)


def served(cluster, name=NEW):
    """The brokers that producers may write to, and the key queues."""
    table = cluster.machines.app(name).table
    writable = [queue.broker_name for queue in table.topics.queues_of("orders") if queue.writable]
    return sorted(writable), table.key_queues.count("orders")


def awaits_copy(cluster):
    return cluster.machines.app(NEW)._key_queue_file.awaits_copy


@pytest.mark.parametrize("damaged", [False, True])
@pytest.mark.parametrize("moves_keys", [True, False])
async def test_a_new_nameserver_has_a_drain_from_its_start_until_the_undrain(
    cluster, moves_keys, damaged
):
    await let_write(cluster, writable=False, moves_keys=moves_keys)
    keys = {"broker-a": 2, "broker-b": 0 if moves_keys else 2}
    await start_without_file(cluster, damaged=damaged)
    assert list(cluster.machines.app(NEW).table.drained) == ["broker-b"]
    assert served(cluster)[1] == keys
    await trio.sleep(SETTLE_S)
    assert served(cluster) == (["broker-a"], keys)
    assert len({cluster.machines.app(name).table.fingerprint for name in (*OLD, NEW)}) == 1
    await let_write(cluster, writable=True, moves_keys=moves_keys)
    assert served(cluster) == UNDRAINED


@pytest.mark.parametrize("state", ["drained", "away", "read-only"])
async def test_silent_others_do_not_block_the_start_and_are_copied_later(cluster, state):
    if state == "drained":
        await let_write(cluster, writable=False)
    elif state == "away":
        await cluster.kill_broker("broker-b")
    else:
        async with cluster.connect() as mq:
            await mq.admin.statistics.change_settings("broker-b", {"brokerPermission": "4"})
    for name in OLD:
        cluster.machines.cut(name)
    with trio.fail_after(2 * SAVE_S + ASK_S + 1):
        await start_without_file(cluster)
    await trio.sleep(SETTLE_S)
    await cluster.restart_nameserver(2)  # The file that it has written meanwhile is not complete.
    await trio.sleep(SETTLE_S)
    expected = DRAINED if state == "drained" else (["broker-a"], UNDRAINED[1])
    assert served(cluster) != expected
    cluster.machines.heal(OLD[0])
    await trio.sleep(SETTLE_S)
    assert served(cluster) == expected
    assert set(cluster.machines.app(NEW).table.last_addresses.table) == set(BOTH)
    assert not awaits_copy(cluster)


async def undrain_only_the_new_one(cluster):
    header = AddWritePermOfBrokerRequestHeader(broker_name="broker-b", moves_keys=True)
    async with cluster.connect() as mq:
        await mq.admin.statistics._calls.ask(
            cluster.machines.address(NEW), RequestCode.ADD_WRITE_PERM_OF_BROKER, header
        )


async def test_a_nameserver_with_a_file_is_not_overridden(cluster):
    await let_write(cluster, writable=False)
    await undrain_only_the_new_one(cluster)
    await cluster.restart_nameserver(2)
    await trio.sleep(SETTLE_S)
    assert (served(cluster), served(cluster, OLD[0])) == (UNDRAINED, DRAINED)


async def test_a_late_copy_does_not_undo_an_undrain(cluster):
    await let_write(cluster, writable=False)
    for number in range(2):
        await cluster.kill_nameserver(number)
    await start_without_file(cluster)
    await undrain_only_the_new_one(cluster)
    await cluster.restart_nameserver(0)
    await trio.sleep(SETTLE_S)
    assert not awaits_copy(cluster)
    assert (served(cluster), served(cluster, OLD[0])) == (UNDRAINED, DRAINED)


@pytest.mark.parametrize(
    ("response", "keeps_asking"),
    [
        (Response(ResponseCode.REQUEST_CODE_NOT_SUPPORTED), False),
        (Response(body=b'{"awaits_copy": true}'), False),
        (Response(ResponseCode.NO_PERMISSION), True),
        (Response(body=b"{"), True),
    ],
)
async def test_others_that_give_no_copy_do_not_block_a_nameserver(
    cluster, monkeypatch, response, keeps_asking
):
    monkeypatch.setattr(KeyQueueCopy, "_give", lambda *_: response)
    for number in range(2):
        await cluster.restart_nameserver(number)
    await start_without_file(cluster)
    await trio.sleep(SETTLE_S)
    assert served(cluster) == UNDRAINED
    assert awaits_copy(cluster) == keeps_asking
