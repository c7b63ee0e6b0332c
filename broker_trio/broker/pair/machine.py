"""The state machine of a replica applies the failover rules, without any I/O.

                    propose                       first lease (+ wait)
      following ───────────────▶ proposing ─────────────────────────────▶ owner
          ▲                          │                                      │
          └────── take (rule 1) ─────┴──────────── take (rule 1) ───────────┘

The rules of docs/internals/failover-rules.md are methods here. A replica has one promise, one
proposal and one lease. While `unsaved` is not None nothing is written, acked, confirmed or
announced: a restriction applies at once, a permission only when `state` is on disk.

    machine.take(record, …)           an event: at once, or `Refused`
    while (state := machine.unsaved) is not None:
        await save(state)
        machine.saved(state)          only now may an answer leave

Times are seconds on the monotonic clock of this process. A lease counts from the moment when its
request was sent.
"""

from collections.abc import Sequence
from typing import Final, Literal, NamedTuple

import msgspec

from broker_trio.model import pair
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.pair import (
    NO_EPOCH,
    DurableState,
    Epoch,
    EpochStart,
    PairState,
    Record,
    Risk,
    StoreId,
)

NEVER: Final = float("-inf")
PAUSE_S_MAX: Final = 10.0
SKEW: Final = 1.02  # clocks of two hosts may run 2 % apart

Want = Literal["first", "promote", "restart", "degrade", "restore", "handover", "force"]


class Timing(NamedTuple):
    """Holds the times of leases. After `wait_s`, every lease given before has expired."""

    lease_s: float = 6.0
    heartbeat_s: float = 1.0

    @property
    def wait_s(self) -> float:
        return self.lease_s * SKEW + self.heartbeat_s


class Wish(NamedTuple):
    """Describes a record to make. `above` is the highest counter that the caller has seen."""

    want: Want
    above: int = 0
    follower: StoreId = ""  # restore: whose copy is to count
    min: int = 2  # first, restore: copies for SEND_OK
    risk: Risk | None = None  # force


class Machine:
    """Decides for one replica. `state` is the newest state, and `kept` the one on disk."""

    def __init__(self, kept: DurableState, timing: Timing, witnesses: Sequence[str]) -> None:
        self.kept = self.state = kept
        self.timing, self.witnesses = timing, tuple(dict.fromkeys(witnesses))
        self.must_renew = self._must_renew()
        self.paused_until = NEVER
        self.held = False  # while a record is being made
        self.following: Record | None = None  # the record of the master that this slave follows
        self.has_handed_over = False  # the last record of another store was a handover
        self.agreed = False  # the other member confirmed the current epoch (handover)
        self._witness_sent: dict[str, float] = {}
        self._member_sent = self._leased_at = NEVER
        self.active_at: float | None = None
        self._writable_until = NEVER
        self.unleased: Epoch | None = None  # an operator said that the other host is off

    # -- state ------------------------------------------------------------------------------------

    @property
    def store_id(self) -> StoreId:
        return self.state.store_id

    @property
    def current(self) -> Record:
        return self.state.current

    @property
    def unsaved(self) -> DurableState | None:
        return None if self.state is self.kept else self.state

    def saved(self, state: DurableState) -> None:
        """Note that this state, or a newer one, is on disk."""
        self.kept = state

    @property
    def leads(self) -> bool:
        """Return whether it owns the newest record, even a proposed one: slaves may attach."""
        state = self.state
        return (
            (state.proposed or state.settled).epoch == state.promised
            and state.promised.owner == state.store_id
            and not self.must_renew
            and not state.fenced
        )

    @property
    def owns(self) -> bool:
        """Return whether it owns a settled record that is on disk (rule 5 without the lease)."""
        return self.leads and self.state.proposed is None and self.unsaved is None

    @property
    def is_member(self) -> bool:
        return pair.is_member(self.store_id, self.state.settled)

    # -- rule 1, 2: taking a record --------------------------------------------------------------

    def take(self, record: Record, *, log_end: int) -> str:
        """Accept a record of another store. Return why it is refused, or "".

        A member accepts a handover only if that starts exactly at `log_end`, the end of its log.
        """
        state = self.state
        if record.epoch == state.promised:
            return ""
        if record.owner == state.store_id:
            return (
                f"epoch {record.epoch} names this store as its master, but this store never "
                "created it"
            )
        why = pair.why_not(record, state.settled, state.promised)
        if why:
            return why
        member = pair.is_member(state.store_id, record)
        if record.handover and member and record.start != log_end:
            return f"the switchover begins at {record.start}, but this log ends at {log_end}"
        self._change(promised=record.epoch, proposed=None)
        self.has_handed_over = record.handover
        self._forget()
        return ""

    def follow(self, record: Record, *, log_end: int) -> str:
        """Accept the record that a master sends to an attaching slave (rule 10)."""
        why = self.take(record, log_end=log_end)
        if not why and self.following != record:
            self.following = record
        return why

    def detached(self) -> None:
        """Note that the connection to the master ended."""
        self.following = None

    def level(self, durable_end: int) -> bool:
        """Settle the master's record if rule 11 allows it. Return whether that happened now."""
        record, state = self.following, self.state
        if record is None or record.epoch != state.promised or state.settled.epoch == record.epoch:
            return False
        if not pair.is_member(state.store_id, record):
            return False
        if state.settled.epoch < record.floor and durable_end < record.start:
            return False
        self._change(settled=record)
        self.must_renew = False
        return True

    def entered(self, line: EpochStart) -> None:
        """Note that the next bytes of the log belong to this epoch."""
        if line not in self.state.epochs:
            self._change(epochs=pair.with_line(self.state.epochs, line))

    def cut(self, physical_end: int) -> None:
        """Drop the epochs that begin at or after the offset where the log was cut."""
        left = pair.cut_lines(self.state.epochs, physical_end)
        if left != self.state.epochs:
            self._change(epochs=left)

    # -- rule 4: leases --------------------------------------------------------------------------

    def confirms(self, epoch: Epoch) -> bool:
        """Return whether this member settled exactly this epoch and promised nothing higher."""
        state = self.state
        return (
            self.unsaved is None
            and state.settled.epoch == epoch == state.promised
            and state.proposed is None
            and self.is_member
        )

    def may_ack(self, epoch: Epoch) -> bool:
        """Return whether this is a settled member that follows in this epoch (rule 11)."""
        following = self.following
        return self.confirms(epoch) and following is not None and following.epoch == epoch

    def witness_confirmed(self, witness: str, epoch: Epoch, sent: float, now: float) -> None:
        """Note that a witness confirmed this epoch, for a request that was sent at `sent`."""
        if self.leads and epoch == self.current.epoch and witness in self.witnesses:
            self._witness_sent[witness] = max(sent, self._witness_sent.get(witness, NEVER))
            self.tick(now)

    def member_confirmed(self, store_id: StoreId, epoch: Epoch, sent: float, now: float) -> None:
        """Note that the other member settled exactly this epoch and promised nothing higher."""
        other = self.current.other(self.store_id)
        if self.leads and epoch == self.current.epoch and other and store_id == other:
            self._member_sent = max(sent, self._member_sent)
            self.agreed = True
            self.tick(now)

    @property
    def witnesses_until(self) -> float:
        """Return when the lease from a majority of the witnesses ends."""
        return self._majority_sent() + self.timing.lease_s

    @property
    def lease_until(self) -> float:
        """Return when the lease ends. Without a lease that time is in the past."""
        if self.unleased is not None and self.unleased == self.current.epoch:
            return float("inf")
        return max(self._member_sent + self.timing.lease_s, self.witnesses_until)

    def leased_at(self, now: float) -> float:
        """Return when the lease was last renewed, also if a proposal has ended it since."""
        return max(self._leased_at, min(now, self.lease_until - self.timing.lease_s))

    def _majority_sent(self) -> float:
        """Return the latest time since which a majority of the witnesses has confirmed."""
        needed = pair.majority(len(self.witnesses))
        times = sorted(self._witness_sent.values(), reverse=True)
        return times[needed - 1] if len(times) >= needed else NEVER

    # -- rule 3, 12: a proposal comes into force -------------------------------------------------

    def tick(self, now: float) -> None:
        """Settle a proposal or end a pause, if its time has come."""
        self._writable_until, self._leased_at = NEVER, self.leased_at(now)
        if not self.leads or self.unsaved is not None or now >= self.lease_until:
            return
        if self.active_at is None:
            self.active_at = now + self._wait_s()
        if now < self.active_at:
            return
        proposed = self.state.proposed
        if proposed is not None:
            line = EpochStart(proposed.epoch, proposed.start)
            epochs = pair.with_line(self.state.epochs, line)
            self._change(settled=proposed, proposed=None, epochs=epochs)
        elif now >= self.paused_until and not self.held:
            self._writable_until = self.lease_until

    def _wait_s(self) -> float:
        """Return the wait of rule 12: none if the other member agreed or is declared off."""
        by_witnesses = not self.agreed and self.unleased is None
        return self.timing.wait_s if self.current.wait and by_witnesses else 0.0

    # -- rule 5, 6: writing ----------------------------------------------------------------------

    def may_write(self, now: float) -> Refused | None:
        """Return None if an append is allowed now, and else the refusal (rule 5)."""
        if now < self._writable_until:
            return None
        self.tick(now)
        return None if now < self._writable_until else self.refusal(now)

    def may_answer_alone(self, now: float) -> bool:
        """Return whether one copy suffices and the lease is valid, even in a pause (rule 6)."""
        active_at = self.active_at
        return (
            self.owns
            and self.state.settled.min == 1
            and now < self.lease_until
            and active_at is not None
            and now >= active_at
        )

    def counted(self, store_id: StoreId) -> bool:
        """Return whether this store's acks count in the current epoch (rule 6)."""
        state = self.state
        return store_id != state.store_id and store_id in state.settled.members and self.owns

    def refusal(self, now: float) -> Refused:
        """Return why nothing may be written now, with a code on which clients retry."""
        state = self.state
        code = ResponseCode.SERVICE_NOT_AVAILABLE
        if state.fenced:
            return Refused(code, "this broker is fenced by an operator: broker-trio pair rejoin")
        if not self.leads:
            text = f"this broker is {self.state_now(now)}, not the master (epoch {state.promised})"
            return Refused(ResponseCode.NO_PERMISSION, text)
        if state.proposed is not None or self.unsaved is not None:
            return Refused(code, f"epoch {self.current.epoch} is proposed but not yet in effect")
        if self.held:
            return Refused(code, "an epoch record of the pair is being created")
        if now < self.paused_until:
            return Refused(code, f"paused for a switchover, {self.paused_until - now:.1f} s left")
        return Refused(code, self._no_lease())

    def _no_lease(self) -> str:
        other = self.current.other(self.store_id)
        need = pair.majority(len(self.witnesses))
        either = f"nor the other member ({other[:8]}) " if other else ""
        return (
            f"no lease: neither {need} of {len(self.witnesses)} nameservers {either}"
            f"confirmed epoch {self.current.epoch} within {self.timing.lease_s:g} s"
        )

    # -- making a record --------------------------------------------------------------------------

    def propose(self, wish: Wish, *, log_end: int) -> Record:
        """Make the next record of this store. The log must be on disk up to `log_end`.

        A repeated wish returns the pending proposal. Raises `Refused`, and changes nothing, if this
        store may not make such a record.
        """
        self._check(wish)
        record = self._record(wish, log_end)
        proposed = self.state.proposed
        if proposed is not None and _same(proposed, record, wish.above):
            return proposed
        self._change(proposed=record, promised=record.epoch)
        self._forget()
        self.must_renew = False
        return record

    def _check(self, wish: Wish) -> None:
        state, settled = self.state, self.state.settled
        if state.fenced:
            raise refuse("it is fenced: broker-trio pair rejoin first")
        match wish.want:
            case "first" if settled.epoch != NO_EPOCH:
                raise refuse(f"it is in a pair already, epoch {settled.epoch}")
            case "promote" | "restart" | "handover" if not self.is_member:
                raise refuse(f"it is not a member of epoch {settled.epoch}, which it settled last")
            case "degrade" | "restore":
                self._check_owner(wish)
            case "force" if wish.risk is None:
                raise refuse("a forced epoch record must name who accepts the loss, and why")

    def _check_owner(self, wish: Wish) -> None:
        proposed = self.state.proposed
        shape = self._shape(wish)
        unfinished = proposed is not None and shape != (proposed.members, proposed.min)
        if not self.leads or self.unsaved is not None:
            raise refuse("it is not the master")
        if unfinished:
            assert proposed is not None
            raise refuse(f"epoch {proposed.epoch} is proposed but not in effect: finish it first")
        settled = self.state.settled
        if wish.want == "restore" and proposed is None and len(settled.members) != 1:
            raise refuse(f"epoch {settled.epoch} has two members already: degrade first")
        if wish.want == "restore" and wish.follower in {"", self.store_id}:
            raise refuse("no slave is attached that could be counted as in sync")

    def _shape(self, wish: Wish) -> tuple[tuple[StoreId, ...], int]:
        """Return the members and the `min` of the wanted record."""
        settled, me = self.state.settled, self.store_id
        match wish.want:
            case "first":
                return (me,), wish.min
            case "degrade" | "force":
                return (me,), 1
            case "restore":
                return (me, wish.follower), wish.min
        return settled.members, settled.min

    def _record(self, wish: Wish, log_end: int) -> Record:
        state, settled = self.state, self.state.settled
        members, least = self._shape(wish)
        proposed = 0 if state.proposed is None else state.proposed.epoch.counter
        counter = max(state.promised.counter, settled.epoch.counter, proposed, wish.above) + 1
        epoch = Epoch(counter, state.store_id)
        own_floor = least == 1 or wish.want in {"first", "restore", "force"}
        changes_owner = settled.owner not in {"", state.store_id}
        wait = wish.want == "force" or (
            changes_owner and settled.min == 1 and wish.want in {"promote", "handover"}
        )
        return Record(
            epoch=epoch,
            members=members,
            min=least,
            floor=epoch if own_floor else settled.floor,
            prev=self._prev(),
            start=log_end,
            wait=wait,
            handover=wish.want == "handover",
            risk=wish.risk if wish.want == "force" else None,
        )

    def _prev(self) -> Epoch:
        """Return the settled epoch, never a proposed one (rule 3)."""
        return self.state.settled.epoch

    def may_announce(self) -> bool:
        """Return whether the current record may be announced: it is ours, and on disk."""
        return self.leads and self.unsaved is None

    def may_tell_witnesses(self) -> bool:
        """Return whether witnesses may get the record: a handover must be agreed (rule 14)."""
        record = self.current
        first_to_member = record.handover and self.state.proposed is not None
        return self.may_announce() and (not first_to_member or self.agreed)

    # -- orders ----------------------------------------------------------------------------------

    def pause(self, now: float, seconds: float = PAUSE_S_MAX) -> None:
        """Stop writing for a switchover. Raises `Refused` if this is not the master."""
        if not self.owns:
            raise refuse(f"it is {self.state_now(now)}: only the master can be paused")
        self.paused_until = now + min(seconds, PAUSE_S_MAX)
        self._writable_until = NEVER

    def resume(self) -> None:
        """End a pause early."""
        self.paused_until = NEVER

    def hold(self, *, held: bool) -> None:
        """Stop or allow writes. They stop while the log is fsynced for a new record."""
        self.held = held
        self._writable_until = NEVER

    def revert(self) -> None:
        """Discard the decisions that could not be saved.

        No peer has seen them. An owner continues only in a new epoch, as after a restart (rule 8).
        """
        self.state = self.kept
        self.must_renew = self._must_renew()
        self._writable_until = NEVER
        self._forget()

    def fence(self, *, fenced: bool) -> None:
        """Forbid this replica to be the master, or allow it again."""
        if fenced != self.state.fenced:
            self._change(fenced=fenced)
            self._forget()

    def write_without_lease(self) -> None:
        """Write without a lease: with `--fenced HOST` the operator rules out a second master."""
        self.unleased = self.current.epoch

    # -- helpers ----------------------------------------------------------------------------------

    def _must_renew(self) -> bool:
        """Return whether this is a restarted owner, which needs a new epoch (rule 8)."""
        state = self.state
        return state.proposed is None and state.settled.owner == state.store_id

    def _change(self, **members: object) -> None:
        self.state = msgspec.structs.replace(self.state, **members)
        self._writable_until = NEVER

    def _forget(self) -> None:
        """Reset the lease, the pause and all else that is valid for one epoch only."""
        self._witness_sent.clear()
        self._member_sent = NEVER
        self.active_at = None
        self.agreed = False
        if self.following is not None and self.following.epoch != self.state.promised:
            self.following = None  # a stream in the promised epoch continues
        self.paused_until = NEVER
        self.unleased = None

    def state_now(self, now: float) -> PairState:
        """Return the state that `pair status` shows."""
        state = self.state
        if state.fenced:
            return PairState.FENCED
        if state.settled.epoch == NO_EPOCH and state.proposed is None and self.following is None:
            return PairState.NEW
        if state.proposed is not None:
            return PairState.PROPOSING
        if state.settled.owner == state.store_id and state.settled.epoch == state.promised:
            return self._owner_state(now)
        if self.following is not None:
            if not pair.is_member(state.store_id, self.following):
                return PairState.LEARNER
            is_settled = self.kept.settled.epoch == state.promised
            return PairState.SLAVE if is_settled else PairState.CATCHING_UP
        return PairState.DETACHED

    def _owner_state(self, now: float) -> PairState:
        if self.unsaved is not None:
            return PairState.PROPOSING
        if self.must_renew:
            return PairState.RESTARTED
        if now >= self.lease_until:
            return PairState.NO_LEASE
        return PairState.PAUSED if now < self.paused_until else PairState.OWNER


def _same(proposed: Record, wanted: Record, above: int) -> bool:
    """Return whether a repeated command may finish this proposal instead of making another."""
    return (
        proposed.epoch.counter >= above
        and proposed.members == wanted.members
        and proposed.min == wanted.min
        and proposed.handover == wanted.handover
        and proposed.forced == wanted.forced
        and proposed.prev == wanted.prev
    )


def refuse(why: str) -> Refused:
    """Return the refusal of an order that changed nothing."""
    return Refused(ResponseCode.ILLEGAL_OPERATION, f"this replica cannot do that: {why}")
