"""Who may write in each role, how far it may delete, and when its writes are confirmed."""

from unittest.mock import AsyncMock, Mock

import pytest
import trio
from msgspec.structs import replace

from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.pair.acks import AckOutcome, MustForward
from broker_trio.broker.role import BrokerRole
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.store.space import SpacePolicy

SINGLE = BrokerConfig()
PAIRED = replace(SINGLE, replication=replace(SINGLE.replication, peer="10.0.0.2:10911"))
FOLLOWING = replace(SINGLE, classic=replace(SINGLE.classic, follow="10.0.0.2:10911"))
REFUSAL = Refused(ResponseCode.SERVICE_NOT_AVAILABLE, "a slave")


def test_only_a_single_broker_writes_and_deletes_before_replication_is_attached():
    single, paired, following = (BrokerRole(Mock(), one) for one in (SINGLE, PAIRED, FOLLOWING))
    single.check_master()
    assert (single.choose_space_policy(), single.list_lags(0)) == (SpacePolicy.MASTER, ())
    assert paired.choose_space_policy() is SpacePolicy.WAITING
    assert following.choose_space_policy() is SpacePolicy.MASTER
    for role in (paired, following):
        assert (role.leads, role.is_master()) == (False, False)
        with pytest.raises(Refused, match="role"):
            role.check_master()


def test_slave_of_apache_writes_only_after_its_promotion():
    role, replica = BrokerRole(Mock(), FOLLOWING), Mock(is_master=False, refusal=lambda: REFUSAL)
    role.attach_apache(replica, Mock(check_role=Mock(side_effect=REFUSAL)))
    for check in (role.check_master, lambda: role.check_write(1, 1)):
        with pytest.raises(Refused, match="a slave"):
            check()
    assert role.choose_space_policy() is SpacePolicy.SLAVE
    replica.is_master, replica.refusal = True, lambda: None
    role.check_master()
    assert role.choose_space_policy() is SpacePolicy.MASTER


async def test_pair_decides_once_it_is_attached_and_no_send_overtakes_a_forwarded_one():
    role, pair, markers = BrokerRole(Mock(), PAIRED), Mock(), Mock()
    acks = Mock(confirmed=AsyncMock(return_value=AckOutcome.NO_SLAVE), durability="replicated")
    forwarding = Mock(is_queueing=False, describe_refusal=lambda: REFUSAL)
    role.attach_pair(pair, Mock(is_master=True), acks, forwarding, markers)
    assert (role.is_master(), role.durability, role.markers) == (True, "replicated", markers)
    assert role.choose_space_policy() is pair.choose_space_policy()
    assert await role.confirmed(10) is AckOutcome.NO_SLAVE
    role.check_write(2, 1)
    forwarding.is_queueing = True
    with pytest.raises(MustForward):
        role.check_write(1, 1)
    acks.check.assert_called_once_with(2, 1)


def test_features_hear_of_a_pause_and_of_the_new_role():
    role, heard = BrokerRole(Mock(), PAIRED), []
    role.on_change.append(lambda: heard.append(role.leads))
    role.before_pause.append(lambda: heard.append("pause"))
    role.changed(leads=True)
    role.prepare_pause()
    assert heard == [True, "pause"]


@pytest.mark.parametrize(
    ("is_sync", "fsync_s", "outcome", "seconds"),
    [
        (False, 9, AckOutcome.OK, 0),
        (True, 1, AckOutcome.OK, 1),
        (True, 9, AckOutcome.NOT_FLUSHED, 5),
    ],
)
async def test_single_broker_waits_for_its_disk_only_with_sync_flush(
    autojump_clock, is_sync, fsync_s, outcome, seconds
):
    async def wait_flushed(_end):
        await trio.sleep(fsync_s)

    store = Mock(is_sync=is_sync, wait_flushed=wait_flushed)
    store.when_durable = lambda _end, done, _count: done(fsync_s < 5)
    role, reported = BrokerRole(store, SINGLE), []
    assert (await role.confirmed(10), trio.current_time()) == (outcome, seconds)
    role.when_confirmed(10, reported.append)
    assert reported == [outcome]
