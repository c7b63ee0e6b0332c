"""Checks the invariants of a simulated pair many times a second, from inside both brokers.

Most scenarios of a pair run `PairWatch.run` in the background, and a replica also calls `poll` when
its state changes. A poll raises `Violation` unless:

    I1    a replica that is no member does not count towards an acknowledgement (rule 6)
    I7    under one master, a group's offset moves back only if a client commits a lower one
    I7    no group's offset is beyond the end of its queue (rule 16)
    I8    an established member's log is a prefix of its master's
    I9    at most one replica may acknowledge alone, and it stops when another's later epoch begins
    I9    two replicas never establish different records of one epoch
    I10   each in-sync replica holds the log up to the confirm offset

An epoch record lists its members by their stores, and has `min`, the copies that an acknowledgement
needs. An epoch is a counter with its master's store id, and a higher counter is later. A future
master proposes a record, and establishes it, which puts it in force, once the other replica or
most nameservers have accepted it. The rules are in docs/internals/failover-rules.md.

The watch also keeps every epoch record that came into force, for the checkers at the run's end.

tests/simulator/invariants.py lists the invariants by number.

An emptied disk loses its store id. A replica's `machine` is its failover state machine, and
`machine.kept` the state that it has saved to disk. `may_write` returns None if the replica is a
master that may append now.
"""

from collections.abc import Callable
from typing import Final, NamedTuple, final

import trio

from broker_trio.broker.app import BrokerApp
from broker_trio.broker.assembly import BrokerParts
from broker_trio.broker.groups.offsets import ConsumerOffsets
from broker_trio.broker.pair.replica import PairReplica
from broker_trio.model.pair import NO_EPOCH, Epoch, EpochRecord
from tests.simulator.checkers.verdict import Violation

POLL_S: Final = 0.05
PEEK_BYTES: Final = 512  # how much of both logs is compared, before the shorter one's end

Reign = tuple[str, Epoch]  # a master's host name, and its epoch
OffsetKey = tuple[str, str, int]


class InForce(NamedTuple):
    """Holds an epoch record, and the time when it was first seen established."""

    record: EpochRecord
    at: float


class _Seen(NamedTuple):
    """Holds a running replica during one poll."""

    name: str
    parts: BrokerParts
    replica: PairReplica


@final
class PairWatch:
    """Watches a pair. `records` holds its records in the order in which they came into force."""

    def __init__(
        self,
        apps: Callable[[], dict[str, BrokerApp]],
        peek: Callable[[str, str, int, int], bytes],
        *,
        two_disks: bool,
    ) -> None:
        """`peek` reads bytes of a file, given host name, path, position and size."""
        self.records: dict[Epoch, InForce] = {}
        self.on_poll: list[Callable[[], None]] = []
        self.accepted_at = float("-inf")  # when a loss was accepted last
        self._apps = apps
        self._peek = peek
        self._two_disks = two_disks  # an acknowledgement means an fsync on both replicas (mode D)
        self._hosts: set[str] = set()  # all that have run a replica
        self._reign: Reign | None = None
        self._stood: dict[OffsetKey, int] = {}  # each group offset as the last poll saw it
        # The epoch and the confirm offset when a non-member replaced the member.
        self._shown: tuple[Epoch, int] | None = None

    async def run(self, every_s: float = POLL_S) -> None:
        """Poll until cancelled. Raises `Violation`."""
        while True:
            self.poll()
            await trio.sleep(every_s)

    def poll(self) -> None:
        """Check all invariants once. Raises `Violation`."""
        seen = []
        closed = set()
        for name, app in self._apps().items():
            assert app.parts is not None
            assert app.parts.pairing is not None
            seen.append(_Seen(name, app.parts, app.parts.pairing.replica))
            # A stopping broker has no readers left, so its store dispatches even unconfirmed
            # messages.
            if app._listeners_closed.is_set():
                closed.add(name)
        now = trio.current_time()
        self._hosts.update(one.name for one in seen)
        for one in seen:
            self._write_down(one.replica, now)
        self._check_one_copy_acks(seen, now)
        for one in seen:
            if one.replica.machine.may_write(now) is None and one.name not in closed:
                self._check_master(one, seen)
        for poll in self.on_poll:
            poll()

    def _write_down(self, replica: PairReplica, now: float) -> None:
        """Note the replica's established record, and whether an operator is forcing a new one."""
        established = replica.machine.kept.established
        proposed = replica.machine.kept.proposed
        if proposed is not None and proposed.forced:
            self.accepted_at = max(now, self.accepted_at)
        if established.epoch == NO_EPOCH:
            return
        known = self.records.setdefault(established.epoch, InForce(established, now))
        if known.record != established:
            raise Violation(
                "I9", f"epoch {established.epoch} means {known.record} and {established}"
            )

    def _check_one_copy_acks(self, seen: list[_Seen], now: float) -> None:
        alone = [one for one in seen if one.replica.machine.may_ack_with_one_copy(now)]
        if len(alone) > 1:
            epochs = [f"{one.name} in {one.replica.established}" for one in alone]
            raise Violation("I9", f"two replicas may acknowledge alone: {' and '.join(epochs)}")
        newest = max(self.records, default=NO_EPOCH)
        for one in alone:
            if one.replica.established < newest and newest.master != one.replica.store_id:
                text = f"{one.name} may acknowledge alone in {one.replica.established}, "
                raise Violation("I9", f"{text}and {newest} is in force")

    def _check_master(self, master: _Seen, seen: list[_Seen]) -> None:
        """Check a master that may write, against the other replica and against the last poll.

        A replica that has established the master's epoch must have a prefix of its log. If
        acknowledgements also wait for that replica (`is_counted`), it must have all confirmed
        messages. Group offsets are compared only within one epoch of one master (a `Reign`).
        """
        established = master.replica.machine.state.established
        for other in seen:
            is_counted = established.min == 2 and other.replica.store_id == established.other(
                master.replica.store_id
            )
            if is_counted and other.replica.established == established.epoch:
                self._check_held(master, other)
            if other is not master and other.replica.established == established.epoch:
                self._check_prefix(master, other)
        reign = (master.name, established.epoch)
        if reign != self._reign:
            self._reign = reign
            self._stood = {}
            self._allow_lower_commits(master.parts.offsets, self._stood)
        self._check_offsets(master)
        self._check_non_members(master, seen)

    @staticmethod
    def _allow_lower_commits(offsets: ConsumerOffsets, stood: dict[OffsetKey, int]) -> None:
        """Allow a client to commit a lower offset, as it does after reading at the slave."""

        def forget(key: str, queue_id: int) -> None:
            topic, _, group = key.rpartition("@")
            stood.pop((group, topic, queue_id), None)

        offsets.on_backwards[:] = [forget]

    def _check_non_members(self, master: _Seen, seen: list[_Seen]) -> None:
        """Check that the copy of a store that is no member confirms nothing (rule 6).

        This applies while the master needs two copies, and each other host runs another store than
        the member, as after its disk was emptied. The confirm offset must then stay where it was
        when that store was first seen (`_shown`), for as long as the epoch lasts.
        """
        established = master.replica.machine.state.established
        confirm = master.parts.store.confirm_offset
        member = established.other(master.replica.store_id)
        others = {one.replica.store_id for one in seen if one is not master}
        if established.min == 1 or not others or len(seen) < len(self._hosts) or member in others:
            self._shown = None
            return
        first = self._shown = self._shown or (established.epoch, confirm)
        if first[0] == established.epoch and confirm > first[1]:
            text = f"{master.name} shows up to {confirm}, {first[1]} when {others} came"
            raise Violation("I1", f"{text}, whose copy does not count")

    def _check_held(self, master: _Seen, other: _Seen) -> None:
        """Check that the other member holds all confirmed messages, on disk in mode D."""
        confirm = master.parts.store.confirm_offset
        log = other.parts.store.log
        held = log.flushed_offset if self._two_disks else log.max_offset
        if held < confirm:
            raise Violation("I10", f"{master.name} shows up to {confirm}, {other.name} has {held}")

    def _check_prefix(self, master: _Seen, other: _Seen) -> None:
        """Compare the last bytes of both logs. The whole logs are compared when the run ends."""
        ours = master.parts.store.log
        theirs = other.parts.store.log
        if theirs.written_offset > ours.max_offset:
            text = f"{other.name} has {theirs.written_offset} bytes of {master.name}'s"
            raise Violation("I8", f"{text} {ours.max_offset}")
        end = min(ours.written_offset, theirs.written_offset)
        one = self._read_bytes_before(master, end)
        two = self._read_bytes_before(other, end)
        shared = min(len(one), len(two))
        if shared and one[-shared:] != two[-shared:]:
            raise Violation("I8", f"{master.name} and {other.name} differ in front of {end}")

    def _read_bytes_before(self, one: _Seen, end: int) -> bytes:
        """Return the last bytes of the log before `end`, or none if they were deleted."""
        segment = one.parts.store.log.segments.find(end - 1)
        if segment is None:
            return b""
        begin = max(segment.base, end - PEEK_BYTES)
        return self._peek(one.name, segment.path, begin - segment.base, end - begin)

    def _check_offsets(self, master: _Seen) -> None:
        """Check that no group offset has moved back, or is beyond its queue's end (I7)."""
        queues = master.parts.store.queues
        for topic, group, offsets in master.parts.offsets.items():
            for queue_id, offset in offsets.items():
                key = (group, topic, queue_id)
                before = self._stood.get(key, 0)
                if offset < before:
                    raise Violation("I7", f"{master.name}: {key} went back, {before} to {offset}")
                # `next_offset` would add an entry.
                stored = queues._next.topics.get(topic, {}).get(queue_id, 0)
                end = max(stored, queues.max_offset(topic, queue_id))
                if offset > end:
                    raise Violation("I7", f"{master.name}: {key} stands at {offset} of {end}")
                self._stood[key] = offset
