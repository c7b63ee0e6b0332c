"""Decides which order a replica gives itself, by docs/internals/failover-rules.md. Does no I/O.

    Situation ─▶ intent ─▶ Intent(order, cause, obstacle)     without an obstacle it is carried out
              └▶ against_announcing                           asked before each sending of a record

These rules only choose the moment. The failover rules make every order harmless to acknowledged
messages, so a mistake here costs time or a needless change of master. Each `against_…` function
returns the first obstacle in words for the operator, or "".
"""

from typing import Final, NamedTuple

from broker_trio.model.pair import (
    NO_RECORD,
    AutomaticVerb,
    Cause,
    DurableState,
    HeardOwner,
    MemberStatus,
    Record,
    is_member,
    majority,
)

BEAT_S: Final = 0.25  # an owner asks for its lease, and each replica for the other's status
CLOSED_S: Final = 2 * BEAT_S  # an owner that only dropped its connection has asked again by then
LOST_S: Final = 1.0
SLAVE_SILENT_S: Final = 2.0
IN_SYNC_S: Final = 10.0
BARRED_S: Final = 60.0


class TakeoverSettings(NamedTuple):
    """Holds the settings of the rules. A `lag_max_messages` below 0 means that none is set."""

    after_s: float = 3.0
    goes_on_alone: bool = True
    lag_max_messages: int = -1
    slave_silent_s: float = SLAVE_SILENT_S


class Situation(NamedTuple):
    """Holds all that one replica knows at one moment. Statuses are at most a second old."""

    settings: TakeoverSettings
    state: DurableState
    witness_count: int
    leads: bool = False  # its own record is the newest that it knows, even a proposed one
    is_changing: bool = False  # it saves a record, renews one after a start, or hands over
    is_stopping: bool = False
    is_confirmed: bool = False  # by a majority of the nameservers, within the last second
    log_end: int = 0
    disk_silent_s: float = 0.0
    paused_s: float = 0.0
    barred_s: float = 0.0
    outranked_s: float = 0.0  # for so long another program has held a higher epoch in vain

    witnesses: tuple[MemberStatus, ...] = ()
    peer: MemberStatus | None = None
    peer_is_auto: bool = True
    peer_refuses: bool = False  # its host refused a new connection
    owner_lost_s: float = 0.0
    slave_silent_s: float = 0.0
    slave_left: Cause | None = None  # why it is known that waiting for the slave is useless
    send_waits: bool = False


class Intent(NamedTuple):
    """Names the order that a replica would give itself next, and what keeps it from that now."""

    verb: AutomaticVerb
    cause: Cause
    obstacle: str


def intent(now: Situation) -> Intent:
    """Return the next order of this replica."""
    proposed = now.state.proposed
    if not now.leads or (proposed is not None and proposed.handover):
        lasting = against_any_order(now) or _left_behind(now) or _barred(now)
        return Intent("takeover", _owner_fault(now), lasting or against_takeover(now))
    if now.outranked_s >= LOST_S and not is_takeover(now.state):
        return Intent("renew", "unfinished_order", against_any_order(now))
    if proposed is not None:
        obstacle = against_announcing(now) or f"epoch {proposed.epoch} waits for its lease"
        verb: AutomaticVerb = "takeover" if is_takeover(now.state) else "renew"
        return Intent(verb, "unfinished_order", obstacle)
    cause: Cause = now.slave_left or ("slave_gone" if now.peer is None else "slave_stalled")
    return Intent("degrade", cause, against_going_alone(now) or _slave_is_awaited(now))


def is_takeover(state: DurableState) -> bool:
    """Return whether a proposal of this store would change the owner."""
    return state.settled.owner != state.store_id


def against_any_order(now: Situation) -> str:
    """T9, and a pair is automatic only if both of its replicas are."""
    obstacles = {
        "the other replica is not known to run with takeover = auto": not now.peer_is_auto,
        "it is fenced": now.state.fenced,
        f"automatic failover is paused for another {now.paused_s:.0f} s": now.paused_s > 0,
        "its own disk hangs": now.disk_silent_s >= now.settings.after_s,
        "a change of the pair is under way": now.is_changing,
    }
    return next((text for text, stands in obstacles.items() if stands), "")


# -- taking over ---------------------------------------------------------------------------------


def against_takeover(now: Situation) -> str:
    """T1 and T3: this store holds all that was acknowledged, and the owner is gone."""
    state, settled = now.state, now.state.settled
    is_async = settled.min == 1 and is_takeover(state)
    if now.is_stopping:
        return "it is stopping"
    if not is_member(state.store_id, settled):
        return "it is not an in-sync member"
    if is_async and now.settings.lag_max_messages < 0:
        return "the pair is asynchronous, and replication.takeover_lag_max_messages is not set"
    if obstacle := _left_behind(now):
        return obstacle
    if works(now.peer, now.settings) or (now.owner_lost_s < LOST_S and not now.peer_refuses):
        return "the master is healthy"
    return against_records(now) or against_hearing(now) or (against_lag(now) if is_async else "")


def _left_behind(now: Situation) -> str:
    kept = None if now.peer is None else now.peer.kept
    if kept is not None and _bars(kept.settled, now.state):
        return "the other replica has acknowledged messages without it"
    return ""


def works(status: MemberStatus | None, settings: TakeoverSettings) -> bool:
    """Return whether a replica says that it leads, with a young lease and a disk that answers."""
    if status is None or status.takeover is None or status.takeover.vitals is None:
        return False
    return status.takeover.vitals.silent_ms < settings.after_s * 1_000


def _bars(held: Record, state: DurableState) -> bool:
    """Return whether a record shows that this store may lack acknowledged messages."""
    if held.owner == state.store_id and not held.forced:
        return held.epoch > state.promised  # the store has forgotten it, so this is an old disk
    return state.settled.epoch < held.floor


def against_records(now: Situation) -> str:
    """T1: a majority of all nameservers would accept the record."""
    needed = majority(now.witness_count)
    records = [one.record or NO_RECORD for one in now.witnesses if not one.forgot]
    if len(records) < needed:
        return f"{len(records)} of {now.witness_count} nameservers respond, {needed} are needed"
    if sum(not _bars(record, now.state) for record in records) < needed:
        return "it may lack acknowledged messages"
    return ""


def against_hearing(now: Situation) -> str:
    """T3: a majority of all nameservers does not hear the owner."""
    needed = majority(now.witness_count)
    count = sum(hears(one, now) is False for one in now.witnesses)
    if count < needed:
        return (
            f"{count} of {now.witness_count} nameservers have lost contact with the master, "
            f"{needed} are needed"
        )
    return ""


def hears(witness: MemberStatus, now: Situation) -> bool | None:
    """T2: return whether a nameserver hears another owner, or None if it has no opinion."""
    after_ms = now.settings.after_s * 1_000
    if witness.forgot or witness.hearing is None or witness.hearing.up_ms < after_ms:
        return None
    return any(
        one.silent_ms < after_ms and not (now.peer_refuses and one.closed_ms >= CLOSED_S * 1_000)
        for one in _others(witness, now)
    )


def _others(witness: MemberStatus, now: Situation) -> list[HeardOwner]:
    owners = {} if witness.hearing is None else witness.hearing.owners
    return [heard for store_id, heard in owners.items() if store_id != now.state.store_id]


def against_lag(now: Situation) -> str:
    """T1 of an asynchronous pair: the lag that the owner reported last is within the limit."""
    reports = [heard for one in now.witnesses for heard in _others(one, now)]
    last = min(reports, key=lambda heard: heard.asked_ms, default=None)
    if last is None or not 0 <= last.vitals.slave_end <= now.log_end:
        return "it is unknown how many messages it lacks"
    lacks, limit = last.vitals.slave_lacks, now.settings.lag_max_messages
    if lacks > limit:
        return f"it lacks {lacks} messages, limit {limit} (replication.takeover_lag_max_messages)"
    return ""


def _barred(now: Situation) -> str:
    """T7: a message that crashes each master must not make the two take turns at full speed."""
    if now.barred_s <= 0:
        return ""
    return f"the last failover blocks another for {now.barred_s:.0f} s, or until both are in sync"


def _owner_fault(now: Situation) -> Cause:
    if now.peer is None:
        return "master_dead" if now.peer_refuses else "master_silent"
    return "master_idle" if has_disk(now.peer, LOST_S) else "master_disk"


def has_disk(status: MemberStatus, within_s: float) -> bool:
    """Return whether a replica's disk has answered lately, or the replica cannot say."""
    return status.takeover is None or status.takeover.disk_ms < within_s * 1_000


# -- going on alone ------------------------------------------------------------------------------


def against_going_alone(now: Situation) -> str:
    """T5: what forbids one copy even if the slave is gone and a send waits."""
    if now.state.settled.min == 1:
        return "it acknowledges with one copy already"
    if not now.settings.goes_on_alone:
        return 'replication.alone is "refuse"'
    if not now.is_confirmed:
        return "no majority of the nameservers is in contact with it"
    return against_any_order(now)


def _slave_is_awaited(now: Situation) -> str:
    if now.slave_left is None and now.slave_silent_s < now.settings.slave_silent_s:
        return "the slave acknowledges"
    return "" if now.send_waits else "no send waits"


# -- unfinished orders ---------------------------------------------------------------------------


def against_announcing(now: Situation) -> str:
    """T6: a proposal may have lain for long, so its reasons must still hold when it is sent."""
    state, peer = now.state, now.peer
    if is_takeover(state):
        return against_any_order(now) or against_takeover(now)
    if not now.peer_is_auto:
        return ""
    if peer is not None and peer.kept is not None:
        theirs = peer.kept
        is_newer = not is_takeover(theirs) and theirs.settled.epoch > state.settled.epoch
        owns = works(peer, now.settings) and (theirs.proposed is None or is_newer)
        return "the other replica is the master" if owns else ""
    if len(now.witnesses) < majority(now.witness_count):
        return "neither the other replica nor a majority of the nameservers responds"
    heard = any(hears(one, now) for one in now.witnesses)
    return "a nameserver sees the other replica as the master" if heard else ""
