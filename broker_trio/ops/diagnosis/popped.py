"""Finds out for `group why` what holds up the queues that a group pops.

`group why` tells an operator why a consumer group gets no messages. With pop, members share the
messages of all queues, so no member can be blamed for a queue. The evidence is a queue's
reservations. A reservation is either in flight, or waiting for its retry. `facts.reservations`
has the oldest one of some queues.

judge.py calls `popped_queues` and `idle_poppers`. They yield `GroupCause`s, each with a kind, a
level, a sentence, lines of evidence and the next command.
"""

from collections.abc import Iterator

from broker_trio.model.plurals import counted
from broker_trio.model.route import MessageQueue
from broker_trio.ops.diagnosis.causes import GroupCause, command, queue_text, some
from broker_trio.ops.diagnosis.facts import GroupFacts
from broker_trio.ops.diagnosis.stalls import LATE_S
from broker_trio.ops.text import span_text


def popped_queues(facts: GroupFacts) -> Iterator[GroupCause]:
    """Report reservations that are old or at a limit, and pending retries."""
    if facts.lite is not None:
        return
    yield from _reservation_limit(facts)
    yield from _explain_old_reservations(facts)
    waiting = {
        queue: count for queue, progress in facts.offsets.items() if (count := progress.waiting)
    }
    if waiting and facts.is_consuming:
        text = f"handlers have failed: {counted(sum(waiting.values()), 'message')} to be retried"
        evidence = some(
            _reservation_text(facts, queue) for queue in waiting if queue in facts.reservations
        )
        yield GroupCause("retries", "warn", text, evidence, _lag_command(facts))


def idle_poppers(facts: GroupFacts) -> Iterator[GroupCause]:
    """Report popped queues in which a message has long been ready, though members are online."""
    idle = [queue for queue in facts.stalled_s if facts.offsets[queue].is_popped]
    if idle:
        text = "members are online and pop nothing: their pops fail, or all their handlers hang"
        evidence = some(
            f"{queue_text(queue)} has had a message ready for {span_text(facts.stalled_s[queue])}"
            for queue in idle
        )
        advice = command("client", "consumers", facts.group)
        yield GroupCause("stuck_member", "fail", text, evidence, advice)


def _lag_command(facts: GroupFacts) -> str:
    return command("group", "lag", facts.group, "--queues")


def _reservation_text(facts: GroupFacts, queue: MessageQueue) -> str:
    reservation = facts.reservations[queue].leases[0]
    state = "waits after" if reservation.is_waiting else "is in flight at"
    holder = f", held by {reservation.holder}" if reservation.holder else ""
    return (
        f"offset {reservation.offset} of {queue_text(queue)} {state} "
        f"attempt {reservation.attempt}{holder}, "
        f"and is due again in {span_text(reservation.due_in_ms / 1_000)}"
    )


def _reservation_limit(facts: GroupFacts) -> Iterator[GroupCause]:
    limits = {
        f"{queue.topic} at {queue.broker_name} is at {found.limit}"
        for queue, found in facts.reservations.items()
        if found.limit
    }
    if limits:
        text = "too many popped messages are not acknowledged, so only redeliveries go on"
        yield GroupCause("lease_limit", "fail", text, some(sorted(limits)), _lag_command(facts))


def _explain_old_reservations(facts: GroupFacts) -> Iterator[GroupCause]:
    """Report queues whose oldest reservation has been there for too long.

    - In an ordered group, that reservation blocks all later messages. After `stuck_s` this is a
      failure, provided that the group has a consumer.
    - Otherwise it is a warning after `LATE_S`, if the message is still in flight at its first
      attempt, which suggests a handler that hangs.
    """
    is_ordered = any(config.consume_message_orderly for config in facts.configs.values())
    held = []
    for queue, found in facts.reservations.items():
        progress = facts.offsets[queue]
        reservation = found.leases[0]
        age_s = (progress.stalled_ms or 0) / 1_000
        if is_ordered and age_s >= facts.stuck_s and facts.is_consuming:
            skip = command(
                *("offset", "reset", facts.group, queue.topic, "--broker", queue.broker_name),
                *("--queue", queue.queue_id, "--to-offset", reservation.offset + 1),
            )
            text = f"a message has blocked an ordered queue for at least {span_text(age_s)}"
            evidence = (_reservation_text(facts, queue), f"to skip it: {skip}")
            yield GroupCause("blocked_queue", "fail", text, evidence, _lag_command(facts))
        elif age_s >= LATE_S and not reservation.is_waiting and reservation.attempt == 1:
            held.append(_reservation_text(facts, queue))
    if held:
        text = f"a message has been in flight for more than {span_text(LATE_S)}: a handler hangs"
        advice = command("client", "consumers", facts.group)
        yield GroupCause("stuck_member", "warn", text, some(held), advice)
