"""When a host takes, announces and drops the floating address, and which settings are refused."""

import pytest
import trio
from msgspec.structs import replace

from broker_trio.broker.address.holding import GRANT_S, AddressGrant
from broker_trio.broker.address.keeper import AddressKeeper
from broker_trio.broker.address.listening import floating_addresses, register_floating
from broker_trio.broker.config import BrokerConfig, ReplicationSection, check
from broker_trio.broker.forwarding.draining import DRAIN_S_MAX
from broker_trio.model.pair import (
    NO_EPOCH_RECORD,
    DurableState,
    FailoverStatus,
    MemberStatus,
    PairState,
    Vitals,
)
from broker_trio.remoting.client import Unreachable
from broker_trio.runtime.addresses.floating import LIFETIME_S
from broker_trio.runtime.clock import RealClock
from tests.unit.broker.registrar_kit import Kit


def status(state=PairState.MASTER, lease_ms=6_000, **vitals):
    failover = FailoverStatus(vitals=Vitals(**vitals)) if vitals else None
    return MemberStatus(broker_name="b", state=state, lease_ms=lease_ms, failover=failover)


class Host:
    """A broker that responds as told, and a kernel in which the address expires."""

    def __init__(self):
        self.broker, self.against = status(PairState.SLAVE), ""
        self.expires = self.announced = float("-inf")
        self.is_at_peer = False
        self.stopping = trio.Event()

    @property
    def has_it(self):
        return trio.current_time() < self.expires

    async def ask(self):
        if self.broker == "dead":
            raise Unreachable("b:1", "refused", sent=False) from ConnectionRefusedError()
        if self.broker == "stalled":
            await trio.sleep_forever()
        return self.broker

    def obstacle(self):
        return self.against

    def hold(self):
        self.expires = trio.current_time() + LIFETIME_S

    def announce(self):
        self.announced = trio.current_time()

    def drop(self):
        self.expires = float("-inf")

    async def after(self, seconds, broker):
        self.broker = broker
        await trio.sleep(seconds)
        return self.has_it


@pytest.fixture
async def host(nursery):
    host = Host()
    keeper = AddressKeeper(host.ask, host, AddressGrant(3.0), RealClock())
    await nursery.start(keeper.run, host.stopping)
    return host


async def test_master_holds_the_address_until_the_service_stops(host, autojump_clock):
    """It is renewed and announced all the while; a slave never has it."""
    assert not await host.after(5, status(PairState.SLAVE))
    assert await host.after(0.15, status())
    assert await host.after(20, status())
    assert trio.current_time() - host.announced < 1
    host.stopping.set()
    assert not await host.after(0.15, status())


@pytest.mark.parametrize(
    ("broker", "within_s"),
    [
        ("dead", 0.15),
        ("stalled", GRANT_S),
        (status(PairState.NO_LEASE), 0.15),
        (status(PairState.FENCED), 0.15),
        (status(disk_ms=3_000), 0.15),
    ],
)
async def test_the_address_is_dropped_and_taken_again(host, autojump_clock, broker, within_s):
    """Each way in which a broker stops being a working master ends the grant."""
    assert await host.after(1.05, status())
    assert not await host.after(within_s, broker)
    assert await host.after(GRANT_S + 0.5, status())


async def test_former_master_keeps_the_address_briefly_without_announcing(host, autojump_clock):
    """A switchover then has no gap, and neighbours hear only the new holder."""
    await host.after(1.05, status())
    handed_over = trio.current_time()
    assert await host.after(1.5, status(PairState.SLAVE))
    assert not await host.after(0.7, status(PairState.SLAVE))
    assert host.announced < handed_over


@pytest.mark.parametrize(("passing", "within_s"), [(False, 0.15), (True, 3.2)])
async def test_former_master_keeps_the_address_while_clients_use_it(
    host, autojump_clock, passing, within_s
):
    """It drops the address when they have left, or when every route has been renewed."""
    await host.after(1.05, status())
    used = replace(status(PairState.SLAVE), failover=FailoverStatus(is_forwarding=True))
    assert await host.after(DRAIN_S_MAX - 3, used)
    assert not await host.after(
        within_s, replace(used, failover=FailoverStatus(is_forwarding=passing))
    )


@pytest.mark.parametrize("handover", [False, True])
async def test_new_master_waits_for_the_address_only_after_a_switchover(
    host, autojump_clock, handover
):
    """After a failover the former master serves no client, even if its kernel responds."""
    kept = DurableState(
        store_id="1" * 16, established=replace(NO_EPOCH_RECORD, is_switchover=handover)
    )
    master = replace(status(), kept=kept, failover=FailoverStatus(peer_is_auto=True))
    host.is_at_peer = True
    assert await host.after(5, master) != handover
    host.is_at_peer = False
    assert await host.after(0.5, master)


async def test_an_address_with_an_obstacle_is_taken_once_that_is_gone(host, autojump_clock):
    """Until then it is neither added nor announced."""
    host.against = "held by another machine"
    assert not await host.after(5, status())
    assert host.announced == float("-inf")
    host.against = ""
    assert await host.after(1.5, status())


def test_a_grant_ends_with_the_lease_and_before_a_failover():
    """Both count from the request."""
    grant = AddressGrant(3.0)
    grant.answered(10.0, status(lease_ms=500))
    assert grant.until == 10.5
    unheard = FailoverStatus(vitals=Vitals(lease_ms=2_750))
    grant.answered(
        10.0,
        MemberStatus(broker_name="b", state=PairState.MASTER, lease_ms=3_250, failover=unheard),
    )
    assert grant.until == 10.25


def settings(wanted="10.0.0.9", peer="10.0.0.2:10911", listen="10.0.0.1:10911"):
    pair = ReplicationSection(peer=peer, key_file="key", floating_address=wanted)
    return BrokerConfig(
        listen=listen, nameservers=("n:1",), allow_insecure_listen=True, replication=pair
    )


@pytest.mark.parametrize(
    ("config", "text"),
    [
        (settings("10.0.0.9/24"), "without port or prefix"),
        (settings("fd00::9"), "not an IPv4 address"),
        (settings("224.0.0.9"), "cannot be a host's address"),
        (settings("10.0.0.2"), "a replica's own address"),
        (settings(peer="10.0.0.2:10921"), "with one port"),
        (settings(peer=""), "floating_address without replication.peer"),
    ],
)
def test_an_address_that_cannot_float_is_refused(config, text):
    """The broker and the program do not start with it."""
    assert text in check(config)[-1]


def test_the_broker_listens_there_unless_it_listens_everywhere():
    """Replication and HTTP stay on the host's own address."""
    assert check(settings()) == []
    assert floating_addresses(settings()) == ("10.0.0.9:10911", "10.0.0.9:10909")
    assert (
        floating_addresses(settings(listen="0.0.0.0:10911"))
        == floating_addresses(settings(""))
        == ()
    )


async def test_the_address_is_registered_only_while_the_host_has_it(autojump_clock, nursery):
    """Otherwise routes would lead clients to nobody, or to another machine."""

    kit, local, seen, reports = Kit(), set(), [], []
    await nursery.start(kit.registrar.run)
    nursery.start_soon(
        register_floating, settings(), local.__contains__, kit.registrar, reports.append
    )
    for addresses in ((), ("10.0.0.9",), ()):
        local.clear()
        local.update(addresses)
        await trio.sleep(0.5)
        seen.append((kit.client.asked[-1][2].ext.get("floatingAddr"), reports[-1].held))
    assert seen == [(None, False), ("10.0.0.9:10911", True), (None, False)]


async def test_a_replica_that_was_added_is_not_taken_for_another_machine(host, autojump_clock):
    await host.after(1, replace(status(PairState.SLAVE), peer="new:10911"))
    assert host.peers == ["new"]
