"""A send is confirmed exactly when its copies exist, and a late one is told the cause."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest
import trio

from broker_trio.broker.pair.acks import AckOutcome, Acks, MustForward
from broker_trio.model.errors import Refused
from broker_trio.store.replica import NO_BOUND
from tests.unit.broker.pair.master_role import MasterRole

OK, NOT_FLUSHED, NO_SLAVE, SLAVE_LATE = AckOutcome


class Master:
    """Also the store of its `Acks`."""

    is_sync = True
    own_end = bound = 0

    def __init__(self, min_copies=2, inherited=0, **options):
        self.role = role = MasterRole(min_copies)
        self.log = SimpleNamespace(max_offset=inherited)
        self.results, self.pipeline = [], Mock()
        self.acks = Acks(
            self,
            role,
            role.followers,
            role.clock,
            name="broker-a/1",
            slave_timeout_s=3,
            flush_timeout_s=5,
            **options,
        )
        self.acks.attach(self.pipeline)
        self.acks.role_changed()

    @property
    def confirm_offset(self):
        return min(self.own_end, self.bound)

    def raise_bound(self, end):
        self.bound = end

    def send(self, *ends):
        self.log.max_offset = ends[-1]
        self.acks.wait_burst(ends, lambda *result: self.results.append(result))

    def copy(self, own, slave=None):
        self.own_end = own
        if slave is not None:
            self.role.receive_ack(slave, self.log.max_offset)
        self.acks.release()

    def change(self, **role):
        vars(self.role).update(role)
        self.acks.role_changed()


@pytest.mark.parametrize(
    ("own", "slave", "counts"),
    [(40, 9, []), (9, 40, []), (10, 40, [1]), (40, 29, [2]), (30, 30, [3]), (40, 40, [3, 1])],
)
async def test_lower_copy_decides_what_is_confirmed(autojump_clock, own, slave, counts):
    master = Master()
    master.send(10, 20, 30)
    master.send(40)
    for _ in range(2):
        master.copy(own, slave)
    assert master.results == [(OK, count) for count in counts]
    assert master.role.confirmed == [0, min(own, slave)]
    assert master.pipeline.send_confirmed.call_count == bool(counts)
    assert (master.acks.waiting_count, master.acks.outcomes[OK]) == (4 - sum(counts), sum(counts))


@pytest.mark.parametrize(("has_lease", "outcome"), [(True, OK), (False, SLAVE_LATE)])
async def test_one_copy_is_enough_only_with_a_lease(autojump_clock, has_lease, outcome):
    master = Master(min_copies=1)
    master.send(10, 20)
    master.role.has_lease = has_lease
    master.copy(9)
    assert master.results == []
    master.copy(10)
    assert master.results == [(outcome, 1)]
    assert (master.confirm_offset, master.acks.waits_s.count) == (10, 0)


@pytest.mark.parametrize(
    ("copies", "own", "slave", "after_s", "results"),
    [
        (2, 30, None, 3, [(NO_SLAVE, 3)]),
        (2, 0, 20, 3, [(NOT_FLUSHED, 2), (SLAVE_LATE, 1)]),
        (1, 10, None, 5, [(SLAVE_LATE, 1), (NOT_FLUSHED, 2)]),
    ],
)
async def test_late_send_names_its_cause(
    autojump_clock, nursery, copies, own, slave, after_s, results
):
    master = Master(copies)
    await nursery.start(master.acks.run)
    await trio.sleep(1)
    if slave:
        master.copy(0, 0)
    master.send(10, 20, 30)
    master.role.is_master = False  # It still leads, but may confirm nothing.
    master.copy(own, slave)
    await trio.sleep(after_s - 0.25)
    master.send(40)
    assert master.results == []
    await trio.sleep(0.5)
    assert master.results == results
    await trio.sleep(after_s)
    assert master.acks.waiting_count == 0


async def test_sends_are_refused_once_the_slave_has_been_missing_for_its_timeout(autojump_clock):
    master, degraded = Master(), Master(min_copies=1)
    await trio.sleep(2.5)
    master.change()
    master.acks.check(1, 1)
    await trio.sleep(0.5)
    with pytest.raises(Refused, match="none is attached"):
        master.acks.check(1, 5)
    assert master.acks.refused_no_slave == 5
    degraded.acks.check(1, 1)
    master.acks.expects_degrade = True
    master.acks.check(1, 1)


@pytest.mark.parametrize(
    ("options", "kind", "counted"), [({}, Refused, 5), ({"forwards_sends": True}, MustForward, 0)]
)
async def test_send_without_a_lease_is_refused_or_forwarded(options, kind, counted):
    master = Master(**options)
    master.role.has_lease = False
    with pytest.raises(Refused) as raised:
        master.acks.check(1, 5)
    assert (raised.type, raised.value.remark) == (kind, "no lease")
    assert master.acks.refused_role == counted


async def test_waiting_sends_are_limited(autojump_clock):
    master = Master()
    master.send(10, 20)
    master.acks.check(199_998, 1)
    with pytest.raises(Refused, match="OVERLOAD"):
        master.acks.check(199_999, 5)
    assert master.acks.refused_busy == 5


async def test_durability_names_the_copies_and_the_disk():
    master, names = Master(), []
    for copies, is_sync in ((1, False), (1, True), (2, False), (2, True)):
        master.role.min_copies, master.is_sync = copies, is_sync
        names.append(master.acks.durability)
    assert names == ["memory", "disk", "replicated", "replicated_disk"]


async def test_wait_is_blamed_on_the_slave_only_while_it_lacks_the_message(autojump_clock):
    master = Master()
    acks = master.acks
    assert (acks.oldest_wait_s(9), acks.uncopied_s(9)) == (0, 0)
    await trio.sleep(1)
    master.send(10, 20)
    await trio.sleep(2)
    master.copy(0, 9)
    assert (acks.oldest_wait_s(3), acks.uncopied_s(3)) == (2, 2)
    master.copy(0, 10)
    assert (acks.oldest_wait_s(3), acks.uncopied_s(3)) == (2, 0)
    master.copy(20, 20)
    assert (acks.waits_s.count, acks.waits_s.total) == (2, 4)


@pytest.mark.parametrize("kind", ["send", "commit", "inherited"])
@pytest.mark.parametrize("steps_down", [False, True])
async def test_unconfirmed_message_waits_until_it_is_copied_or_the_role_ends(kind, steps_down):
    master = Master(inherited=10 * (kind == "inherited"))
    assert (master.acks.send_waits, master.acks.inherited_waits) == (False, kind == "inherited")
    master.log.max_offset = 10
    if kind == "send":
        master.send(10)
    elif kind == "commit":
        master.acks.note_commit()
    assert master.acks.send_waits != master.acks.inherited_waits
    if steps_down:
        master.change(leads=False, is_master=False)
    else:
        master.copy(10, 10)
    assert (master.acks.send_waits, master.acks.inherited_waits) == (False, False)
    assert master.results == [(SLAVE_LATE if steps_down else OK, 1)] * (kind == "send")


@pytest.mark.parametrize("role", [{"min_copies": 2}, {"is_master": False}])
async def test_degrading_shows_the_own_copy_and_its_end_hides_only_later_messages(role):
    master = Master()
    master.send(10)
    master.copy(10)
    master.change(min_copies=1)
    assert (master.results, master.bound) == ([(OK, 1)], NO_BOUND)
    master.change(**role)
    master.copy(20)
    assert master.confirm_offset == 10


async def test_draining_waits_for_the_last_send(autojump_clock):
    master = Master()
    await master.acks.drained()
    for end in (10, 20, 30):
        master.send(end)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(master.acks.drained)
        await trio.sleep(1)
        master.copy(20, 20)
        await trio.sleep(1)
        assert nursery.child_tasks
        master.copy(30, 30)
    with trio.fail_after(1):
        assert await master.acks.confirmed(30) is OK


async def test_send_that_is_confirmed_at_once_never_times_out(autojump_clock, nursery):
    master = Master()
    await nursery.start(master.acks.run)
    master.send(10)
    master.copy(10, 10)
    await trio.sleep(9)
    master.send(20)
    with pytest.raises(trio.TooSlowError), trio.fail_after(1):
        await master.acks.drained()
    assert master.results == [(OK, 1)]
