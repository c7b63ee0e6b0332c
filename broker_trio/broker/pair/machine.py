"""Applies the failover rules to one replica, as a state machine without any I/O.

Each replica has a `Machine`, which replica.py drives. It changes its role by proposing itself as
the master, or by *taking* (accepting) the other replica's proposal:

                    propose                       first lease (+ wait)
      following ───────────────▶ proposing ─────────────────────────────▶ master
          ▲                          │                                      │
          └────── take (rule 1) ─────┴──────────── take (rule 1) ───────────┘

The numbered rules of docs/internals/failover-rules.md are methods here. A replica tracks this:

    state.promised   the highest epoch that it has accepted; it takes part in no lower one
    state.proposed   an epoch record of its own that has no lease yet
    state.established    the last epoch record that was in effect for it

Each decision changes `state` at once, and the caller must then save it. Until it has, the replica
appends, acknowledges, confirms and announces nothing. So a decision that forbids something applies
at once, and one that allows something only when it is on disk.

    machine.take(record, …)
    while (state := machine.unsaved) is not None:
        await save(state)
        machine.saved(state)          only now may a response be sent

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
    EpochRecord,
    EpochStart,
    PairState,
    Risk,
    StoreId,
)

NEVER: Final = float("-inf")
PAUSE_S_MAX: Final = 10.0
SKEW: Final = 1.02  # clocks of two hosts may run 2 % apart

EpochPurpose = Literal[
    "first", "promote", "restart", "degrade", "drop", "restore", "handover", "force"
]
"""Why a record is made.

`degrade` drops the slave from the members, and `restore` adds one. `drop` is a degrade that still
needs two copies, and so acknowledges nothing until a restore (rule 17). `handover` is a switchover.
`force` is a promotion for which an operator accepts the loss of messages.
"""


class Timing(NamedTuple):
    """Holds the times of leases. After `wait_s`, every lease given before has expired."""

    lease_s: float = 6.0
    heartbeat_s: float = 1.0

    @property
    def wait_s(self) -> float:
        return self.lease_s * SKEW + self.heartbeat_s


class EpochRequest(NamedTuple):
    """Describes a record to make. `above` is the highest counter that the caller has seen."""

    purpose: EpochPurpose
    above: int = 0
    follower: StoreId = ""  # restore: the slave that is to be in sync
    min: int = 2  # first, restore: copies for SEND_OK
    risk: Risk | None = None  # force


class EpochMembers(NamedTuple):
    """The stores that count as in sync in an epoch, and how many copies a send needs."""

    members: tuple[StoreId, ...]
    min_copies: int


class Machine:
    """Decides for one replica. `state` is the newest state, and `kept` the one on disk."""

    def __init__(
        self,
        kept: DurableState,
        timing: Timing,
        nameservers: Sequence[str],
        *,
        has_learner: bool = False,
    ) -> None:
        """`has_learner`: there are more than two replicas, so rules 18 and 19 apply."""
        self.has_learner = has_learner
        self.kept = kept
        self.state = kept
        self.timing = timing
        self.nameservers = tuple(dict.fromkeys(nameservers))
        self.must_renew = self._is_restarted_master()
        self.paused_until = NEVER
        self.held = False  # whether writes are stopped while an epoch record is made
        self.following: EpochRecord | None = None  # the epoch record of this slave's master
        self.has_switched_over = False  # the last epoch record of another store was a switchover
        self.agreed = False  # the other member confirmed the current epoch (switchover)
        # When the last request was sent that each nameserver, and the other member, confirmed.
        self._nameserver_sent: dict[str, float] = {}
        self._member_sent = NEVER
        self._leased_at = NEVER
        self.active_at: float | None = None  # when the wait for an earlier master's lease ends
        self._writable_until = NEVER  # lets `may_write` skip all checks for most sends
        self.unleased: Epoch | None = None  # the epoch that needs no lease: `write_without_lease`

    # -- state ------------------------------------------------------------------------------------

    @property
    def store_id(self) -> StoreId:
        return self.state.store_id

    @property
    def current(self) -> EpochRecord:
        return self.state.current

    @property
    def unsaved(self) -> DurableState | None:
        return None if self.state is self.kept else self.state

    def saved(self, state: DurableState) -> None:
        """Note that this state, or a newer one, is on disk."""
        self.kept = state

    @property
    def leads(self) -> bool:
        """Return whether the newest epoch record is its own, even if only proposed.

        Slaves may then attach. Writing needs more: see `is_master` and `may_write`.
        """
        state = self.state
        return (
            (state.proposed or state.established).epoch == state.promised
            and state.promised.master == state.store_id
            and not self.must_renew
            and not state.fenced
        )

    @property
    def is_master(self) -> bool:
        """Return whether it is master by an established record on disk (rule 5, lease aside)."""
        return self.leads and self.state.proposed is None and self.unsaved is None

    @property
    def is_member(self) -> bool:
        return pair.is_member(self.store_id, self.state.established)

    @property
    def is_declared_lost(self) -> bool:
        """Return whether the pair was recovered without this store, after most hosts were lost.

        It must then neither follow nor lead, unless it is forced to.
        """
        state = self.state
        return pair.is_declared_lost(
            state.store_id, established=state.established.epoch, newest=state.promised
        )

    # -- rule 1, 2: taking a record --------------------------------------------------------------

    def take(self, record: EpochRecord, *, log_end: int) -> str:
        """Accept an epoch record of another store. Return why it is refused, or "".

        The record's epoch must be above the promised one, and its master must be sure to hold every
        acknowledged message (`pair.why_not`). A member accepts a switchover (`handover`) only if
        that starts exactly at `log_end`, the end of its log. Accepting drops any own proposal.
        """
        state = self.state
        if record.epoch == state.promised:  # It was accepted before.
            return ""
        if record.master == state.store_id:
            return (
                f"epoch {record.epoch} names this store as its master, but this store never "
                "created it"
            )
        why = pair.why_not(record, state.established, state.promised)
        if why:
            return why
        member = pair.is_member(state.store_id, record)
        if record.is_switchover and member and record.start != log_end:
            return f"the switchover begins at {record.start}, but this log ends at {log_end}"
        self._change_state(promised=record.epoch, proposed=None)
        self.has_switched_over = record.is_switchover and (member or not self.has_learner)
        self._reset_epoch_state()
        return ""

    def follow(self, record: EpochRecord, *, log_end: int) -> str:
        """Accept the epoch record that a master sends to an attaching slave (rule 10)."""
        why = self.take(record, log_end=log_end)
        if self.is_declared_lost:
            return pair.DECLARED_LOST
        if not why and self.following != record:
            self.following = record
        return why

    def detached(self) -> None:
        """Note that the connection to the master ended."""
        self.following = None

    def note_fsynced(self, durable_end: int) -> bool:
        """Establish the master's record once this slave has all that was acknowledged before it.

        That is rule 11. Return whether the record was established by this call.
        """
        record = self.following
        state = self.state
        if (
            record is None
            or record.epoch != state.promised
            or state.established.epoch == record.epoch
        ):
            return False  # It follows no master or an outdated one, or has established this record.
        if not pair.is_member(state.store_id, record):
            return False  # A slave that is not counted as in sync establishes nothing.
        # If this slave last established an epoch below the record's `floor`, messages may have been
        # acknowledged without it. It must first have the log on disk up to where the epoch starts.
        if state.established.epoch < record.floor and durable_end < record.start:
            return False
        self._change_state(established=record)
        self.must_renew = False
        return True

    def entered(self, entry: EpochStart) -> None:
        """Note that the next bytes of the log belong to this epoch."""
        if entry not in self.state.epochs:
            self._change_state(epochs=pair.with_epoch(self.state.epochs, entry))

    def cut(self, physical_end: int) -> None:
        """Drop the epochs that begin at or after the offset where the log was cut."""
        left = pair.epochs_before(self.state.epochs, physical_end)
        if left != self.state.epochs:
            self._change_state(epochs=left)

    # -- rule 4: leases --------------------------------------------------------------------------

    def confirms(self, epoch: Epoch) -> bool:
        """Return whether this member established exactly this epoch and promised nothing higher."""
        state = self.state
        return (
            self.unsaved is None
            and state.established.epoch == epoch == state.promised
            and state.proposed is None
            and self.is_member
        )

    def may_ack(self, epoch: Epoch) -> bool:
        """Return whether this is an established member that follows in this epoch (rule 11)."""
        following = self.following
        return self.confirms(epoch) and following is not None and following.epoch == epoch

    def nameserver_confirmed(self, nameserver: str, epoch: Epoch, sent: float, now: float) -> None:
        """Note that a nameserver confirmed this epoch, for a request that was sent at `sent`."""
        if self.leads and epoch == self.current.epoch:
            self._nameserver_sent[nameserver] = max(
                sent, self._nameserver_sent.get(nameserver, NEVER)
            )
            self.tick(now)

    def list_confirmers(self, *, since: float) -> list[str]:
        """Return the nameservers that have confirmed this epoch since then, listed or not."""
        return [name for name, sent in self._nameserver_sent.items() if sent >= since]

    def change_nameservers(self, nameservers: Sequence[str], now: float) -> None:
        """Count the confirmations of these nameservers from now on, and of no other (rule 20)."""
        self.nameservers = tuple(dict.fromkeys(nameservers))
        self.tick(now)

    def member_confirmed(self, store_id: StoreId, epoch: Epoch, sent: float, now: float) -> None:
        """Note that the other member established exactly this epoch and promised nothing higher."""
        other = self.current.other(self.store_id)
        if self.leads and epoch == self.current.epoch and other and store_id == other:
            self._member_sent = max(sent, self._member_sent)
            self.agreed = True
            self.tick(now)

    @property
    def nameservers_until(self) -> float:
        """Return when the lease from a majority of the nameservers ends."""
        return self._find_majority_time() + self.timing.lease_s

    @property
    def lease_until(self) -> float:
        """Return when the lease ends. Without a lease that time is in the past."""
        if self.unleased is not None and self.unleased == self.current.epoch:
            return float("inf")
        return max(self._member_sent + self.timing.lease_s, self.nameservers_until)

    def leased_at(self, now: float) -> float:
        """Return when the lease was last renewed, also if a proposal has ended it since."""
        return max(self._leased_at, min(now, self.lease_until - self.timing.lease_s))

    def _find_majority_time(self) -> float:
        """Return the latest time since which a majority of the nameservers has confirmed."""
        needed = pair.majority(len(self.nameservers))
        sent = self._nameserver_sent
        times = sorted((sent[name] for name in self.nameservers if name in sent), reverse=True)
        return times[needed - 1] if len(times) >= needed else NEVER

    # -- rule 3, 12: a proposal comes into force -------------------------------------------------

    def tick(self, now: float) -> None:
        """Establish a proposal or allow writes, if the time has come.

        Both need a replica that leads, has saved its state and has a lease. The first lease of an
        epoch sets `active_at`, which is later only if an earlier master's lease may still last.
        From then on a proposal is established. Once that is saved, writes are allowed until the
        lease ends, except during the pause for a switchover and while a new record is made
        (`held`).
        """
        self._writable_until = NEVER
        self._leased_at = self.leased_at(now)
        if not self.leads or self.unsaved is not None or now >= self.lease_until:
            return
        if self.active_at is None:
            self.active_at = now + self._choose_wait_s()
        if now < self.active_at:
            return
        proposed = self.state.proposed
        if proposed is not None:
            entry = EpochStart(proposed.epoch, proposed.start)
            epochs = pair.with_epoch(self.state.epochs, entry)
            self._change_state(established=proposed, proposed=None, epochs=epochs)
        elif now >= self.paused_until and not self.held:
            self._writable_until = self.lease_until

    def _choose_wait_s(self) -> float:
        """Return how long a new master waits for its predecessor's lease to expire (rule 12).

        It does not wait if the predecessor has agreed, or an operator has declared its host off.
        """
        if not self.current.wait or self.agreed or self.unleased is not None:
            return 0.0
        return self.timing.wait_s

    # -- rule 5, 6: writing ----------------------------------------------------------------------

    def may_write(self, now: float) -> Refused | None:
        """Return None if an append is allowed now, and else the refusal (rule 5)."""
        if now < self._writable_until:
            return None
        self.tick(now)
        return None if now < self._writable_until else self.refusal(now)

    def may_ack_with_one_copy(self, now: float) -> bool:
        """Return whether one copy suffices and the lease is valid, even in a pause (rule 6)."""
        active_at = self.active_at
        return (
            self.is_master
            and self.state.established.min == 1
            and now < self.lease_until
            and active_at is not None
            and now >= active_at
        )

    def counted(self, store_id: StoreId) -> bool:
        """Return whether this store's acks count in the current epoch (rule 6)."""
        state = self.state
        return (
            store_id != state.store_id and store_id in state.established.members and self.is_master
        )

    def refusal(self, now: float) -> Refused:
        """Return why nothing may be written now, with a code on which clients retry."""
        state = self.state
        code = ResponseCode.SERVICE_NOT_AVAILABLE
        if state.fenced:
            return Refused(code, "this broker is fenced by an operator: broker-trio pair rejoin")
        if not self.leads:
            role = pair.state_name(self.state_now(now))
            text = f"this broker is {role}, not the master (epoch {state.promised})"
            return Refused(ResponseCode.NO_PERMISSION, text)
        if state.proposed is not None or self.unsaved is not None:
            return Refused(code, f"epoch {self.current.epoch} is proposed but not yet in effect")
        if self.held:
            return Refused(code, "an epoch record of the pair is being created")
        if now < self.paused_until:
            return Refused(code, f"paused for a switchover, {self.paused_until - now:.1f} s left")
        return Refused(code, self._explain_missing_lease())

    def _explain_missing_lease(self) -> str:
        other = self.current.other(self.store_id)
        need = pair.majority(len(self.nameservers))
        either = f"nor the other member ({other[:8]}) " if other else ""
        return (
            f"no lease: neither {need} of {len(self.nameservers)} nameservers {either}"
            f"confirmed epoch {self.current.epoch} within {self.timing.lease_s:g} s"
        )

    # -- making a record --------------------------------------------------------------------------

    def propose(self, request: EpochRequest, *, log_end: int) -> EpochRecord:
        """Make the next epoch record of this store. The log must be on disk up to `log_end`.

        A repeated request returns the pending proposal. Raises `Refused`, and changes nothing, if
        this store may not make such a record.
        """
        self._check_request(request)
        record = self._build_record(request, log_end)
        proposed = self.state.proposed
        if proposed is not None and _is_same_proposal(proposed, record, request.above):
            return proposed
        self._change_state(proposed=record, promised=record.epoch)
        self._reset_epoch_state()
        self.must_renew = False
        return record

    def _check_request(self, request: EpochRequest) -> None:
        established = self.state.established
        if self.state.fenced:
            raise refuse("it is fenced: broker-trio pair rejoin first")
        # Rule 19: a counter that has leapt shows a forced record, even if this store never got it.
        has_leapt = self.has_learner and pair.is_declared_lost(
            self.store_id, established=established.epoch, newest=Epoch(request.above, "")
        )
        if (self.is_declared_lost or has_leapt) and request.purpose != "force":
            raise refuse(pair.DECLARED_LOST)
        match request.purpose:
            case "first" if self.state.promised != NO_EPOCH:
                raise refuse(f"it is in a pair already, epoch {self.state.promised}")
            case "promote" | "restart" | "handover" if not self.is_member:
                raise refuse(
                    f"it is not a member of epoch {established.epoch}, which it established last"
                )
            case "degrade" | "drop" | "restore":
                self._check_membership_change(request)
            case "force" if request.risk is None:
                raise refuse("a forced epoch record must name who accepts the loss, and why")

    def _check_membership_change(self, request: EpochRequest) -> None:
        """Raise `Refused` unless this master may change its members now.

        While a proposal is pending, only a request for the same members and copies is allowed, so
        that a repeated command finishes it.
        """
        proposed = self.state.proposed
        if not self.leads or self.unsaved is not None:
            raise refuse("it is not the master")
        wanted = self._choose_membership(request)
        if proposed is not None and wanted != EpochMembers(proposed.members, proposed.min):
            raise refuse(f"epoch {proposed.epoch} is proposed but not in effect: finish it first")
        established = self.state.established
        may_restore = self.may_restore(request.follower, copies=request.min)
        if request.purpose == "restore" and proposed is None and not may_restore:
            raise refuse(f"epoch {established.epoch} has two members already: degrade first")
        if request.purpose == "restore" and request.follower in {"", self.store_id}:
            raise refuse("no slave is attached that could be counted as in sync")

    def may_restore(self, follower: StoreId, *, copies: int) -> bool:
        """Return whether a restore would add a member, or make the same two synchronous."""
        established = self.state.established
        if len(established.members) == 1:
            return True
        return follower in established.members and copies > established.min

    def _choose_membership(self, request: EpochRequest) -> EpochMembers:
        match request.purpose:
            case "first":
                return EpochMembers((self.store_id,), request.min)
            case "degrade" | "force":
                return EpochMembers((self.store_id,), min_copies=1)
            case "drop":
                return EpochMembers((self.store_id,), self.state.established.min)
            case "restore":
                return EpochMembers((self.store_id, request.follower), request.min)
        established = self.state.established
        return EpochMembers(established.members, established.min)

    def _next_epoch(self, request: EpochRequest) -> Epoch:
        """Return an epoch of this store that is higher than every one it knows of."""
        state = self.state
        counters = [request.above, state.promised.counter, state.established.epoch.counter]
        # A store that got a new id still has the epochs of its log.
        counters += [entry.epoch.counter for entry in state.epochs[-1:]]
        if state.proposed is not None:
            counters.append(state.proposed.epoch.counter)
        # Rule 19: two other replicas can put epochs in force that no nameserver has seen. One of
        # those would supersede a forced record, and with it all that was acknowledged since.
        leap = pair.EPOCH_LEAP if self.has_learner and request.purpose == "force" else 0
        return Epoch(max(counters) + leap + 1, state.store_id)

    def _must_await_old_lease(self, purpose: EpochPurpose) -> bool:
        """Return whether an earlier master may still acknowledge sends without us (rule 12)."""
        if purpose == "force":
            return True
        established = self.state.established
        changes_master = established.master not in {"", self.store_id}
        return changes_master and established.min == 1 and purpose in {"promote", "handover"}

    def _build_record(self, request: EpochRequest, log_end: int) -> EpochRecord:
        purpose = request.purpose
        membership = self._choose_membership(request)
        epoch = self._next_epoch(request)
        # The floor is the oldest epoch whose members surely hold every acknowledged message. A
        # replica that has established nothing since then may lack some.
        raises_floor = membership.min_copies == 1 or purpose in {"first", "drop", "restore"}
        return EpochRecord(
            epoch=epoch,
            members=membership.members,
            min=membership.min_copies,
            floor=epoch if raises_floor else self.state.established.floor,
            prev=self._previous_epoch(),  # Others refuse the record if this is below their floor.
            start=log_end,
            wait=self._must_await_old_lease(purpose),
            is_switchover=purpose == "handover",
            risk=request.risk if purpose == "force" else None,
        )

    def _previous_epoch(self) -> Epoch:
        """Return the established epoch, never a proposed one (rule 3)."""
        return self.state.established.epoch

    def may_announce(self) -> bool:
        """Return whether the current epoch record may be announced: it is ours, and on disk."""
        return self.leads and self.unsaved is None

    def may_announce_to_nameservers(self) -> bool:
        """Return whether nameservers may get the record: a switchover must be agreed (rule 14)."""
        record = self.current
        if record.is_switchover and self.state.proposed is not None and not self.agreed:
            return False
        return self.may_announce()

    def may_announce_to_replicas(self) -> bool:
        """Return whether replicas may get the record: a new member only once it is in force.

        That is rule 18. A learner that established a proposal would count itself as a member, even
        if this master abandoned the proposal and acknowledged sends with the third replica.
        """
        state = self.state
        slave = state.current.other(state.store_id)
        adds_member = bool(slave) and slave not in state.established.members
        return self.may_announce() and not (self.has_learner and adds_member)

    # -- actions ----------------------------------------------------------------------------------

    def pause(self, now: float, seconds: float = PAUSE_S_MAX) -> None:
        """Stop writing for a switchover. Raises `Refused` if this is not the master."""
        if not self.is_master:
            role = pair.state_name(self.state_now(now))
            raise refuse(f"it is {role}: only the master can be paused")
        self.paused_until = now + min(seconds, PAUSE_S_MAX)
        self._writable_until = NEVER

    def resume(self) -> None:
        """End a pause early."""
        self.paused_until = NEVER

    def hold(self, *, held: bool) -> None:
        """Stop or allow writes. They stop while the log is fsynced for a new epoch record."""
        self.held = held
        self._writable_until = NEVER

    def revert(self) -> None:
        """Discard the decisions that could not be saved.

        No peer has seen them. A master continues only in a new epoch, as after a restart (rule 8).
        """
        self.state = self.kept
        self.must_renew = self._is_restarted_master()
        self._writable_until = NEVER
        self._reset_epoch_state()

    def fence(self, *, fenced: bool) -> None:
        """Forbid this replica to be the master, or allow it again."""
        if fenced != self.state.fenced:
            self._change_state(fenced=fenced)
            self._reset_epoch_state()

    def write_without_lease(self) -> None:
        """Write without a lease: with `--fenced HOST` the operator rules out a second master."""
        self.unleased = self.current.epoch

    # -- helpers ----------------------------------------------------------------------------------

    def _is_restarted_master(self) -> bool:
        """Return whether this is a restarted master, which needs a new epoch (rule 8)."""
        state = self.state
        return state.proposed is None and state.established.master == state.store_id

    def _change_state(self, **fields: object) -> None:
        self.state = msgspec.structs.replace(self.state, **fields)
        self._writable_until = NEVER

    def _reset_epoch_state(self) -> None:
        """Reset the lease, the pause and all else that is valid for one epoch only."""
        self._nameserver_sent.clear()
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
        if (
            state.established.epoch == NO_EPOCH
            and state.proposed is None
            and self.following is None
        ):
            return PairState.NEW
        if state.proposed is not None:
            return PairState.PROPOSING
        if state.established.master == state.store_id and state.established.epoch == state.promised:
            return self._state_as_master(now)
        # A replica that follows a master is a learner unless the record names it as a member. A
        # member is catching up until it has established that record on disk.
        if self.following is not None:
            if not pair.is_member(state.store_id, self.following):
                return PairState.LEARNER
            is_established = self.kept.established.epoch == state.promised
            return PairState.SLAVE if is_established else PairState.CATCHING_UP
        return PairState.DETACHED

    def _state_as_master(self, now: float) -> PairState:
        if self.unsaved is not None:
            return PairState.PROPOSING
        if self.must_renew:
            return PairState.RESTARTED
        if now >= self.lease_until:
            return PairState.NO_LEASE
        return PairState.PAUSED if now < self.paused_until else PairState.MASTER


def _is_same_proposal(proposed: EpochRecord, wanted: EpochRecord, above: int) -> bool:
    """Return whether a repeated command may finish this proposal instead of making another."""
    return (
        proposed.epoch.counter >= above
        and proposed.members == wanted.members
        and proposed.min == wanted.min
        and proposed.is_switchover == wanted.is_switchover
        and proposed.forced == wanted.forced
        and proposed.prev == wanted.prev
    )


def refuse(why: str) -> Refused:
    """Return the refusal of an action that changed nothing."""
    return Refused(ResponseCode.ILLEGAL_OPERATION, f"this replica cannot do that: {why}")
