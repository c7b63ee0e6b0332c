"""Plans the actions of each pair command from the statuses, and runs its checks, without I/O.

The `target` of a plan is the replica that the operator named.

    statuses of replicas and nameservers ─▶ PairView ─▶ plan_… ─▶ PairPlan: checks, steps, loss

Commands such as `promote`, `degrade` and `switchover` show the plan, and `Pairs.carry_out` runs it.

A *forced* record is one for which an operator has accepted a possible loss (`Risk`). `view.master`
is the replica that is the master and has a lease. In identifiers, `classic` is a slave of an Apache
master.

In an action, "handover" is a switchover, "degrade" lets a master go on without its slave,
and "restore" counts the slave as in sync again.

A command holds no state: its steps ask a replica for a record above every counter seen
(`view.above`), so running it again is always safe. A refused plan has no steps and changes nothing.
"""

from shlex import quote
from typing import Final

import msgspec

from broker_trio.client.admin.pairs.forced_loss import measure_loss
from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.client.admin.pairs.view import (
    RECOVER_MAJORITY,
    PairView,
    above_the_floor,
    against_promoting,
    is_a_member,
    is_lost,
    is_master_shut_off,
    is_the_master,
    kept_of,
    label,
    nameservers_reached,
    not_fenced,
    promote_checks,
    rank,
    role_text,
    who_cannot_connect,
    who_sees_master,
)
from broker_trio.model.apache_promotion import SHUTDOWN_MS, is_stopping, settings_check
from broker_trio.model.apache_promotion import loss as apache_loss
from broker_trio.model.apache_promotion import safety_checks as apache_checks
from broker_trio.model.message import by_kind, pending_text
from broker_trio.model.pair import (
    EPOCH_LEAP,
    LEADING,
    NO_EPOCH,
    DurableState,
    Following,
    MemberStatus,
    PairSafetyCheck,
    PairState,
    Risk,
    majority,
    refusal_of,
    why_other_should_lead,
)
from broker_trio.model.parse.sizes import size_text
from broker_trio.wire.bodies.pair import PairAction, PairActionKind

ACK_S: Final = 5.0  # a slave has attached to a new master, and has acked, within this time
CLOSE_S: Final = 5.0  # a slave notices within this time that Apache's master was told to stop


class PairStep(msgspec.Struct, frozen=True):
    """One step of a plan: the action `order`, which is sent to the replica at `address`.

    The step is done once that replica is in the state `then`.
    """

    text: str
    address: str
    action: PairAction = msgspec.field(name="order")
    then: PairState = PairState.NONE
    members: int = 0  # of the established epoch record at the end; 0 = any

    def is_done(self, status: MemberStatus) -> bool:
        """Return whether the replica with this status has carried out the action."""
        if self.then and status.state != self.then:
            return False
        kept = status.kept
        return not self.members or (
            kept is not None and len(kept.established.members) == self.members
        )


class PairPlan(msgspec.Struct, frozen=True, kw_only=True):
    """The plan of a pair command: its safety checks, steps and possible loss.

    `already` means that nothing is left to do. `next` is the advice after a refusal.
    `clears_within_s` is set if the refusal may end by itself within that time.
    """

    command: str
    broker_name: str
    target: str
    safety_checks: list[PairSafetyCheck] = msgspec.field(name="guards")
    steps: list[PairStep] = []
    loss: str = "nothing"
    notes: list[str] = []
    already: bool = False
    next: str = ""
    clears_within_s: float = 0.0

    @property
    def refused(self) -> bool:
        return not self.already and bool(self.refusal)

    @property
    def refusal(self) -> str:
        """Return what the failed safety checks found, or ""."""
        return refusal_of(self.safety_checks)


def plan_promote(view: PairView, target: MemberStatus, *, one_copy: bool = False) -> PairPlan:
    """Plan that `target` replaces a lost master, with the same members and `min`."""
    kept = kept_of(target)
    established = kept.established
    name = view.broker_name
    checks = promote_checks(view, target)
    is_master = established.master == kept.store_id and kept.promised == established.epoch
    # An interrupted command may have left another replica with a higher epoch. That replica follows
    # only after a new record, even if `target` is the master already.
    stuck = any(kept_of(one).promised > kept.promised for one in view.replicas.values())
    steps = []
    # A `target` that leads already needs no new record, as when the command is run twice.
    if stuck or not (is_master and target.state in LEADING):
        text = f"{label(target)} creates an epoch record above {view.above} and announces it"
        steps.append(_step(view, target, "promote", text, PairState.MASTER))
    # The pair needs two copies, so the new master alone could acknowledge nothing. With --one-copy
    # a second step makes it run degraded.
    if one_copy and established.min == 2:
        text = f"{label(target)} acknowledges with one copy until a slave is in sync"
        steps.append(_step(view, target, "degrade", text, PairState.MASTER, members=1))
    notes = [*_warn_of_running_master(view), *_describe_pending_work(target)]
    if established.min == 2 and not one_copy:
        notes.append(
            "sends are refused until a slave is in sync; with --one-copy they are accepted"
        )
    if one_copy:
        notes.append("while the pair is degraded, no other replica can be promoted")
    if established.min == 1 and steps:
        notes.append("the first write comes one lease after a majority of the nameservers agreed")
    return _plan(
        "promote", view, target, checks, steps,
        loss=_loss(view, target), notes=notes, already=not steps,
        next_=_advise_on_refused_promote(view, target, name),
    )  # fmt: skip


def _warn_of_running_master(view: PairView) -> list[str]:
    seen = who_sees_master(view)
    if not seen:
        return []
    return [f"WARNING: this replaces a running master ({seen}); switch over from its host instead"]


def _describe_pending_work(target: MemberStatus) -> list[str]:
    """Say which pending work the new master has, which the stored bytes alone do not show."""
    text = pending_text(by_kind(target.pending))
    return [f"{label(target)} continues the pending work: up to {text}"] if text else []


def _advise_on_refused_promote(view: PairView, target: MemberStatus, name: str) -> str:
    """Return the next command for the case that a safety check refuses the promotion."""
    master = view.master
    # Another replica leads, and its slave or the nameservers reach it: a switchover loses nothing.
    if master is not None and master is not target and not is_master_shut_off(view):
        return f"broker-trio switchover {quote(label(master))} {quote(label(target))}"
    if not nameservers_reached(view).ok:
        return (
            "bring a nameserver back; or, if the other host is certainly off: --fenced HOST; "
            f"or, if the hosts are lost for good: {RECOVER_MAJORITY}"
        )
    # Another replica may pass all safety checks, for example because it holds more.
    for status in view.replicas.values():
        if status is not target and not against_promoting(view, status):
            return f"broker-trio promote {quote(label(status))}"
    return f"broker-trio pair status {quote(name)}; the last resort: --accept-loss"


def _loss(view: PairView, target: MemberStatus) -> str:
    """Describe what a promotion may lose, for the plan that the operator confirms."""
    established = kept_of(target).established
    store_id = kept_of(target).store_id
    if established.master == store_id:
        return "nothing"
    if established.min == 2:
        return "nothing that was acknowledged with two copies"
    higher = _describe_replicas_ahead(view, target)
    if higher:
        return f"what was not copied: {higher}"
    return (
        f"what the master wrote beyond {target.log_end} and did not copy; it does not respond, so "
        "the amount is unknown"
    )


def _describe_replicas_ahead(view: PairView, target: MemberStatus) -> str:
    """Describe which replicas hold more than `target`, and how much."""
    found = []
    for status in view.replicas.values():
        if status is not target and rank(status) > rank(target):
            more = max(status.log_end - target.log_end, 0)
            epoch = kept_of(status).established.epoch
            found.append(f"{label(status)} has {size_text(more)} more, in epoch {epoch.counter}")
    return "; ".join(found)


def plan_force(
    view: PairView, target: MemberStatus, risk: Risk, *, fenced_host: str = ""
) -> PairPlan:
    """Plan a forced epoch record, for `--accept-loss` or, without nameservers, `--fenced HOST`."""
    checks = [not_fenced(target)]
    notes = [
        f"recorded: {risk.operator} accepted it: {risk.reason}",
        *_warn_of_running_master(view),
        *_describe_pending_work(target),
    ]
    if fenced_host:
        checks += [is_a_member(target), above_the_floor(view, target), _majority_is_lost(view)]
        notes.append(f"if {fenced_host} is on after all, two masters write: split brain")
    else:
        checks.append(nameservers_reached(view))
        notes.append("the first write comes one lease after a majority of the nameservers agreed")
    if target.has_third_replica:
        notes.append(
            "each other replica that was ever in sync is declared lost, and keeps its log; to "
            "reuse it, stop it and move its data away"
        )
    text = f"{label(target)} creates a forced epoch record with one copy"
    action = PairAction(
        broker_name=view.broker_name, kind="force", above=view.above, risk=risk,
        unleased=bool(fenced_host),
    )  # fmt: skip
    steps = [PairStep(text, target.address, action, PairState.MASTER, 1)]
    higher = _describe_replicas_ahead(view, target)
    loss = f"everything that {label(target)} lacks" + (f": {higher}" if higher else "")
    loss = measure_loss(view, target) or loss
    kept = kept_of(target)
    stuck = any(kept_of(one).promised > kept.promised for one in view.replicas.values())
    already = not stuck and target.state in LEADING and len(kept.established.members) == 1
    return _plan("promote", view, target, checks, steps, loss=loss, notes=notes, already=already)


def plan_recovery(view: PairView, target: MemberStatus, risk: Risk, *, lost_host: str) -> PairPlan:
    """Plan that the only surviving replica leads, although most nameservers are lost too.

    Lost hosts may have made epochs that nobody here has seen. So the new counter is higher by
    `EPOCH_LEAP`, and a host that returns can neither take over nor make the survivor truncate its
    log.
    """
    established = kept_of(target).established
    checks = [not_fenced(target), _is_only_survivor(view, target), _majority_is_lost(view)]
    action = PairAction(
        broker_name=view.broker_name,
        kind="force",
        above=view.above + EPOCH_LEAP,
        risk=risk,
        unleased=True,
    )
    text = f"{label(target)} leads with one copy and no lease, and declares the other store lost"
    steps = [PairStep(text, target.address, action, PairState.MASTER, members=1)]
    notes = [
        *_warn_of_running_master(view),
        *_describe_pending_work(target),
        f"if {lost_host} and most nameservers are only cut off, two masters write: split brain",
    ]
    has_leapt = established.epoch.counter - established.prev.counter > EPOCH_LEAP
    already = has_leapt and target.state in LEADING
    loss = _describe_survivors_loss(view, target)
    return _plan("promote", view, target, checks, steps, loss=loss, notes=notes, already=already)


def _is_only_survivor(view: PairView, target: MemberStatus) -> PairSafetyCheck:
    name = "it is the only surviving copy"
    for other in view.replicas.values():
        if (
            other is not target
            and kept_of(other).established.epoch != NO_EPOCH
            and not is_lost(other)
        ):
            return PairSafetyCheck(name, False, f"{label(other)} responds, so it is not lost")
    if kept_of(target).established.epoch == NO_EPOCH and not target.log_end:
        return PairSafetyCheck(name, False, f"{label(target)} has a new, empty store")
    return PairSafetyCheck(name, True, f"the log of {label(target)} ends at {target.log_end}")


def _describe_survivors_loss(view: PairView, target: MemberStatus) -> str:
    """Describe what a recovery may lose. The lost majority may have acted without `target`."""
    kept = kept_of(target)
    for check in (is_a_member(target), above_the_floor(view, target)):
        if not check.ok:
            return f"everything that it did not copy, an unknown amount: {check.fact}"
    if kept.established.master == kept.store_id:
        return f"nothing, unless the lost hosts had failed over unseen by {label(target)}"
    if kept.established.min == 1:
        return f"what the asynchronous slave {label(target)} had not copied, an unknown amount"
    return f"nothing, unless the lost master had run degraded unseen by {label(target)}"


def _majority_is_lost(view: PairView) -> PairSafetyCheck:
    """Require that `--fenced` is needed, since a majority of the nameservers is the safer way."""
    is_lost = view.knowing < majority(view.nameserver_count)
    fact = f"{view.knowing} of {view.nameserver_count} nameservers responded"
    if not is_lost:
        fact = f"--fenced is not needed: {fact}, which is a majority"
    return PairSafetyCheck("no majority of the nameservers responds", is_lost, fact)


def plan_degrade(view: PairView, target: MemberStatus) -> PairPlan:
    """Plan that a master whose slave is gone runs degraded, acknowledging with one copy."""
    kept = kept_of(target)
    proposes = _proposes(kept, members=1)
    checks = [not_fenced(target), is_the_master(target, *proposes), nameservers_reached(view)]
    already = (
        target.state in LEADING and len(kept.established.members) == 1 and kept.established.min == 1
    )
    text = f"{label(target)} acknowledges with one copy until a slave is in sync"
    steps = [_step(view, target, "degrade", text, PairState.MASTER, members=1)]
    notes = [
        "if it fails before a slave is in sync, promoting the other replica needs --accept-loss"
    ]
    if target.follower and target.is_follower_caught_up:
        notes.append("a slave has caught up: it will count as in sync again automatically")
    return _plan("degrade", view, target, checks, steps, notes=notes, already=already)


def plan_restore(view: PairView, target: MemberStatus) -> PairPlan:
    """Plan that a slave which caught up counts as in sync again. Masters also do this unasked."""
    kept = kept_of(target)
    proposes = _proposes(kept, members=2)
    checks = [not_fenced(target), is_the_master(target, *proposes), nameservers_reached(view)]
    awaits_slave = bool(target.follower) and not refusal_of(checks)
    checks.append(_slave_has_caught_up(view, target))
    already = target.state in LEADING and len(kept.established.members) == 2
    action = PairAction(
        broker_name=view.broker_name, kind="restore", above=view.above, follower=target.follower
    )
    text = f"{label(target)} counts {view.name_store(target.follower)} as in sync again"
    steps = [PairStep(text, target.address, action, PairState.MASTER, 2)]
    plan = _plan("restore", view, target, checks, steps, already=already)
    return _add_wait(plan, ACK_S) if awaits_slave else plan


def _slave_has_caught_up(view: PairView, master: MemberStatus) -> PairSafetyCheck:
    """Require an attached slave that lacks little, or else sends would wait for it."""
    if not master.follower:
        fact = f"no slave is attached to {label(master)}"
    elif master.is_follower_caught_up:
        fact = f"the slave {view.name_store(master.follower)} is attached"
    else:
        fact = (
            f"the slave {view.name_store(master.follower)} has not caught up with {label(master)}"
        )
    return PairSafetyCheck(
        "a slave has caught up", bool(master.follower) and master.is_follower_caught_up, fact
    )


def _proposes(kept: DurableState, *, members: int) -> tuple[PairState, ...]:
    """Return PROPOSING as an allowed state if the same command was interrupted before."""
    proposed = kept.proposed
    mine = proposed is not None and kept.established.master == kept.store_id
    if proposed is not None and mine and len(proposed.members) == members:
        return (PairState.PROPOSING,)
    return ()


def plan_switchover(view: PairView, source: MemberStatus, target: MemberStatus) -> PairPlan:
    """Plan that a healthy master pauses, and its slave takes over exactly at its log end."""
    to = kept_of(target)
    may_step_in = source.has_third_replica and source.mode == "sync" and source.failover is not None
    if may_step_in and target.state is PairState.LEARNER:
        return _plan_switchover_to_learner(view, source, target)
    # `unfinished` is the record that the slave made in an interrupted switchover. That switchover
    # `resumes` if the master has written nothing since. Otherwise the record is outdated, and the
    # advice is to cancel it by promoting the master again.
    unfinished = to.proposed if to.proposed is not None and to.proposed.is_switchover else None
    resumes = unfinished is not None and unfinished.start == source.log_end
    checks = [not_fenced(target), _master_may_write(source), is_a_member(target)]
    # The master runs, but neither its slave nor most nameservers can connect to it.
    if is_master_shut_off(view):
        name = "the slave can connect to the master"
        checks.append(PairSafetyCheck(name, False, who_cannot_connect(view)))
    if not resumes:
        checks += _check_room(view, source, target)
    # If only the next two checks fail, the slave may be about to catch up, as just after another
    # switchover. The plan is then marked as worth waiting for.
    awaits_slave = not refusal_of(checks)
    checks += [
        _slave_replicates(source, target, resumes=resumes),
        _slave_is_in_sync(source, target, resumes=resumes),
    ]
    already = target.state in LEADING and to.established.master == to.store_id
    steps = _list_switchover_steps(view, source, target)
    next_ = f"broker-trio pair status {quote(view.broker_name)}"
    if unfinished is not None and not resumes:
        next_ = f"broker-trio promote {quote(label(source))}, then switchover again"
    elif is_master_shut_off(view):
        next_ = verdict(view).instruction.command or next_
    plan = _plan("switchover", view, target, checks, steps, already=already, next_=next_)
    return _add_wait(plan, ACK_S) if awaits_slave else plan


def _plan_switchover_to_learner(
    view: PairView, source: MemberStatus, target: MemberStatus
) -> PairPlan:
    """Plan that the learner first takes the slave's place, and then takes over."""
    problem = source.learner_problem
    fact = f"no learner is ready: {problem}" if problem else f"{label(target)} keeps up"
    checks = [
        not_fenced(target),
        _master_may_write(source),
        nameservers_reached(view),
        *_check_room(view, source, target),
        PairSafetyCheck("the learner can step in", not problem, fact),
    ]
    learner = kept_of(target).store_id
    action = PairAction(
        broker_name=view.broker_name, kind="replace", above=view.above, follower=learner
    )
    text = f"{label(target)} takes the place of the slave, which becomes the learner"
    steps = [PairStep(text, source.address, action), *_list_switchover_steps(view, source, target)]
    return _plan("switchover", view, target, checks, steps)


def _list_switchover_steps(
    view: PairView, source: MemberStatus, target: MemberStatus
) -> list[PairStep]:
    pause = f"{label(source)} refuses writes for at most 10 s"
    take = f"{label(target)} takes over at the end of {label(source)}, which then follows it"
    return [
        PairStep(pause, source.address, PairAction(broker_name=view.broker_name, kind="pause")),
        _step(view, target, "handover", take, PairState.MASTER),
    ]


def _add_wait(plan: PairPlan, seconds: float) -> PairPlan:
    """Mark a refused plan as worth waiting for."""
    return msgspec.structs.replace(plan, clears_within_s=seconds) if plan.refused else plan


def _check_room(view: PairView, master: MemberStatus, slave: MemberStatus) -> list[PairSafetyCheck]:
    """Refuse a switchover to a slave that its disk makes the worse master.

    Automatic failover would switch back, and groups may skip messages in between.
    """
    reason = why_other_should_lead(slave.disk, master.disk)
    is_paused = any(one.failover is not None and one.failover.paused_ms for one in (master, slave))
    if not reason or not view.is_automatic or is_paused:
        return []
    fact = (
        f"{label(slave)} should not lead: {reason}; make room there, or insist after "
        f"broker-trio pair pause {quote(view.broker_name)} --for 10m"
    )
    return [PairSafetyCheck("the slave has room", False, fact)]


def _master_may_write(master: MemberStatus) -> PairSafetyCheck:
    ok = master.state in LEADING
    fact = role_text(master) if ok else f"{role_text(master)}, and accepts no sends"
    return PairSafetyCheck("the master may write", ok, fact)


def _slave_replicates(
    master: MemberStatus, slave: MemberStatus, *, resumes: bool
) -> PairSafetyCheck:
    """Require a slave in the master's epoch, unless an interrupted switchover `resumes`."""
    name = "the slave replicates from it"
    if resumes:
        return PairSafetyCheck(name, True, "an interrupted switchover is resumed")
    epoch = kept_of(slave).established.epoch
    ok = slave.state == PairState.SLAVE and epoch == kept_of(master).established.epoch
    fact = f"{role_text(slave)} in epoch {epoch.counter}"
    if not ok:
        current = kept_of(master).established.epoch
        fact += f", and not yet a slave of {label(master)} in epoch {current.counter}"
    return PairSafetyCheck(name, ok, fact)


def _slave_is_in_sync(
    master: MemberStatus, slave: MemberStatus, *, resumes: bool
) -> PairSafetyCheck:
    """Require a slave that lacks little, because sends pause until it has copied the rest."""
    ok = master.is_follower_caught_up or resumes
    lag = max(master.log_end - slave.durable_end, 0)
    if ok:
        fact = f"{label(slave)} lacks {size_text(lag)}"
    elif lag:
        fact = f"{label(slave)} is not in sync: it lacks {size_text(lag)}"
    else:
        fact = f"{label(master)} has no replication ack from {label(slave)} in this epoch"
    return PairSafetyCheck("the slave is in sync", ok, fact)


def plan_fence(view: PairView, target: MemberStatus, *, fenced: bool) -> PairPlan:
    """Plan to set or lift a fence. A fence only restricts a replica, so there are no checks."""
    rejoin = f"broker-trio pair rejoin {quote(label(target))}"
    notes = [f"until {rejoin}, even across restarts"] if fenced else []
    if fenced and target is view.master:
        notes.append(
            f"it is the master: {view.broker_name} accepts no sends until another replica is "
            "promoted"
        )
    kind: PairActionKind = "fence" if fenced else "rejoin"
    text = (
        f"{label(target)} cannot be master until it rejoins"
        if fenced
        else "it may become master again"
    )
    action = PairAction(broker_name=view.broker_name, kind=kind)
    then = PairState.FENCED if fenced else PairState.NONE
    steps = [PairStep(text, target.address, action, then)]
    already = kept_of(target).fenced is fenced
    return _plan(kind, view, target, [], steps, notes=notes, already=already)


def plan_classic(
    view: PairView, target: MemberStatus, risk: Risk | None, *, accept_settings: bool = False
) -> PairPlan:
    """Plan that `target` replaces the lost Apache master which it followed.

    `accept_settings`: also if it has less durability or retention.
    """
    following = target.classic
    assert following is not None
    # If the operator has accepted a `risk`, no safety check can refuse. `following.settings`
    # lists the settings in which the two brokers differ.
    checks = [] if risk is not None else apache_checks(target, following)
    if following.settings and risk is None and not accept_settings:
        checks.append(settings_check(following))
    action = PairAction(broker_name=view.broker_name, kind="promote", risk=risk)
    text = f"{label(target)} stops following, accepts writes and registers as the master"
    notes = [*_describe_pending_work(target), *map(str, following.settings)]
    if risk is not None:
        failed = [check for check in apache_checks(target, following) if not check.ok]
        notes += [f"overruled: {check.fact}" for check in failed]
        notes.append(f"logged: {risk.operator} accepted it: {risk.reason}")
    idle = following.promoted or not all(check.ok for check in checks)
    plan = PairPlan(
        command="promote",
        broker_name=view.broker_name,
        target=label(target),
        safety_checks=checks,
        steps=[] if idle else [PairStep(text, target.address, action, PairState.MASTER)],
        loss=apache_loss(target, following),
        notes=notes,
        already=following.promoted,
        next=_advise_on_refused_classic(target, following),
    )
    # A refusal may end by itself. Apache's master may be shutting down: it no longer responds, but
    # still replicates. Or it still responds (`answers`), but may just have been told to stop.
    if is_stopping(following):
        return _add_wait(plan, SHUTDOWN_MS / 1_000)
    return _add_wait(plan, CLOSE_S) if following.answers else plan


def _advise_on_refused_classic(target: MemberStatus, following: Following) -> str:
    if following.answers:
        return (
            f"mqadmin updateBrokerConfig -b {following.master} -k brokerPermission -v 4, wait "
            f"until it is in sync (broker-trio pair status {quote(target.broker_name)}), stop it, "
            "then retry"
        )
    if is_stopping(following):
        return f"broker-trio promote {quote(label(target))}, once Apache's process has exited"
    if all(check.ok for check in apache_checks(target, following)):
        fix = "restart this broker with those keys changed"
        if any(one.instead and one.is_weaker for one in following.settings):
            fix = "keep those topics and groups at Apache"
        return (
            f"start the master again, and {fix}; or accept them: "
            f"broker-trio promote {quote(label(target))} --accept-settings"
        )
    return "start the master again until this slave is in sync; the last resort: --accept-loss"


def _step(
    view: PairView,
    target: MemberStatus,
    kind: PairActionKind,
    text: str,
    then: PairState,
    *,
    members: int = 0,
) -> PairStep:
    action = PairAction(broker_name=view.broker_name, kind=kind, above=view.above)
    return PairStep(text, target.address, action, then, members)


def _plan(
    command: str,
    view: PairView,
    target: MemberStatus,
    checks: list[PairSafetyCheck],
    steps: list[PairStep],
    *,
    loss: str = "nothing",
    notes: list[str] | None = None,
    already: bool = False,
    next_: str = "",
) -> PairPlan:
    """Build a plan. It has no steps if a safety check fails or nothing is left to do."""
    idle = already or not all(check.ok for check in checks)
    # A fenced target must rejoin first, whatever else is wrong. The plans without checks are those
    # that set or lift the fence themselves.
    if checks and kept_of(target).fenced:
        next_ = f"broker-trio pair rejoin {quote(label(target))}"
    return PairPlan(
        command=command,
        broker_name=view.broker_name,
        target=label(target),
        safety_checks=checks,
        steps=[] if idle else steps,
        loss=loss,
        notes=notes or [],
        already=already,
        next=next_ or f"broker-trio pair status {quote(view.broker_name)}",
    )
