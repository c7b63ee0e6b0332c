"""Finds out for `group why` what holds up a consumer group that consumes lite topics.

Each lite topic can stall on its own, and there may be very many. So `gather_lite` fetches a sample
of those most likely stuck, and `lite_topics` yields the causes that it shows.

`group why` tells an operator why a group gets no messages. gather.py calls `gather_lite`, and
judge.py calls `lite_topics`. A `GroupCause` has a kind, a level, a sentence, lines of evidence and
the next command. A sample's state is one of those in ops/views/lite.py, such as "ready" (a message
could be popped) or "in_flight". *Recent* means within the time after which a queue counts as stuck.
"""

from collections.abc import Iterator
from typing import Final, Literal

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.problems import listed
from broker_trio.model.lite import is_lite_parent
from broker_trio.model.plurals import counted
from broker_trio.ops.diagnosis.accounted import level_of_loss
from broker_trio.ops.diagnosis.causes import GroupCause, command, some
from broker_trio.ops.diagnosis.facts import GroupFacts, LiteFacts, LiteSample
from broker_trio.ops.text import age_text, span_text
from broker_trio.ops.views.lite import LiteTopicState, state_of, state_text
from broker_trio.wire.bodies.heartbeat import CONSUME_POP

SAMPLES_MAX: Final = 50  # for each sort order
LITE_CONSUMERS: Final = "only lite consumers are served: in Python subscribe_lite or lite_handler"


async def gather_lite(cluster: Cluster, group: str, lite: LiteFacts) -> None:
    """Fill `lite` with the lite topics that are most likely stuck. Raises `ClientError`."""
    admin = cluster.admin
    configs = await admin.topics.configs(lite.parent)
    lite.plain_on = [name for name, config in configs.items() if not is_lite_parent(config)]
    if lite.plain_on:
        return
    pages = [
        await admin.lite.page(lite.parent, group=group, count=SAMPLES_MAX, order="lease"),
        await admin.lite.page(
            lite.parent, group=group, count=SAMPLES_MAX, order="age", started_only=True
        ),
        await admin.lite.page(lite.parent, group=group, count=SAMPLES_MAX, order="backlog"),
    ]
    lite.subscriptions = pages[0].subscriptions
    rows = {(row.name, row.broker): row for page in pages for row in page.rows}
    lite.samples = [
        LiteSample(row.name, row.backlog, row.progress)
        for row in rows.values()
        if row.progress is not None
    ]


def lite_topics(facts: GroupFacts) -> Iterator[GroupCause]:
    lite = facts.lite
    if lite is None:
        return
    if lite.plain_on:
        text = f"the group is bound to {lite.parent}, which is no parent of lite topics"
        evidence = (f"its message.type is not LITE on {listed(lite.plain_on)}",)
        advice = command("topic", "create", lite.parent, "--lite")
        yield GroupCause("not_a_parent", "fail", text, evidence, advice)
    yield from _explain_missing_lite_topic(facts, lite)
    yield from _explain_expired_messages(facts, lite)
    if facts.online is not None and facts.online.consume_type != CONSUME_POP:
        yield _explain_plain_consumer(facts, lite)
    elif facts.is_consuming:
        yield from _explain_unsubscribed_topics(facts, lite)
        yield from _explain_held_messages(facts, lite)
        yield from _explain_resting_topics(facts, lite)
        yield from _explain_unpopped_topics(facts, lite)


def _explain_plain_consumer(facts: GroupFacts, lite: LiteFacts) -> GroupCause:
    text = f"a plain consumer has joined, and is refused: the group is bound to {lite.parent}"
    evidence = ("its heartbeat says that it pulls, and lite consumers pop", LITE_CONSUMERS)
    advice = command("client", "consumers", facts.group)
    return GroupCause("plain_consumer", "fail", text, evidence, advice)


def _select_samples(lite: LiteFacts, state: LiteTopicState) -> list[LiteSample]:
    return [one for one in lite.samples if state_of(one.backlog, one.progress) == state]


def _is_old(facts: GroupFacts, sample: LiteSample) -> bool:
    stored_ms = sample.progress.oldest_unread_ms
    return bool(stored_ms) and not facts.is_recent(facts.now_ms - stored_ms)


def _list_command(facts: GroupFacts, lite: LiteFacts) -> str:
    return command("topic", "lite", lite.parent, "--group", facts.group, "--backlog")


def _backlog_text(facts: GroupFacts, sample: LiteSample) -> str:
    text = f"{sample.name} has {counted(sample.backlog, 'unread message')}"
    if oldest_ms := sample.progress.oldest_unread_ms:
        text += f", the oldest stored {age_text(oldest_ms, facts.now_ms)}"
    return text


def _reservation_text(sample: LiteSample) -> str:
    state = state_text(sample.backlog, sample.progress)
    return f"{sample.name}, with {counted(sample.backlog, 'unread message')}: {state}"


def _explain_missing_lite_topic(facts: GroupFacts, lite: LiteFacts) -> Iterator[GroupCause]:
    """Report messages that are in the parent topic but in none of its lite topics."""
    balance = facts.balances.get(lite.parent)
    if balance is None or not balance.unknown:
        return
    if balance.estimated - {"dead", "done"}:  # Doubt about dead letters does not affect this count.
        return
    count = counted(balance.unknown, "message")
    text = f"{lite.parent} has had {count} without a lite topic, which no lite group gets"
    evidence = (
        "such sends are refused, so they are from before the topic became a parent, or replayed",
        "the count can include messages that retention deleted before this broker had its index",
        "a plain group can read them",
    )
    advice = command("message", "peek", lite.parent)
    yield GroupCause("no_lite_topic", "warn", text, evidence, advice)


def _explain_expired_messages(facts: GroupFacts, lite: LiteFacts) -> Iterator[GroupCause]:
    balance = facts.balances.get(lite.parent)
    if balance is None or not balance.skipped.get("expired"):
        return
    lost = counted(balance.skipped["expired"], "message")
    text = f"lite topics of {lite.parent} expired with {lost} that the group had not read"
    evidence = ("a lite topic is deleted, read or not, once it has had no send for its expiration",)
    level = level_of_loss(facts, balance.lost_at_ms or facts.now_ms)
    yield GroupCause("expired_unread", level, text, evidence, command("topic", "lite"))


def _explain_unsubscribed_topics(facts: GroupFacts, lite: LiteFacts) -> Iterator[GroupCause]:
    """Report lite topics that have messages but no subscriber.

    Many groups want only some names. So once a group has consumed anything, names to which it has
    never subscribed are only a hint.
    """
    advice = _list_command(facts, lite)
    # The group has an offset in these, so it once subscribed. In the next case it has no offset.
    if left := _select_samples(lite, "no_subscriber"):
        text = "nobody subscribes any longer to lite topics in which messages wait"
        evidence = some(_backlog_text(facts, sample) for sample in left)
        yield GroupCause("no_subscriber", "warn", text, evidence, advice)
    if unknown := _select_samples(lite, "never_subscribed"):
        text = "lite topics have messages, and the group has never subscribed to their names"
        has_consumed = any(balance.counts()["done"] for balance in facts.topic_balances)
        level: Literal["info", "warn"] = "info" if has_consumed else "warn"
        evidence = (
            f"its members have {counted(lite.subscriptions, 'subscription')}; case counts in names",
            *([] if lite.subscriptions else [LITE_CONSUMERS]),
            *some(_backlog_text(facts, sample) for sample in unknown),
        )
        # A group that subscribes to nothing and has consumed nothing may expect all lite topics.
        if not lite.subscriptions and not has_consumed:
            to_all = command("group", "change", facts.group, "--lite-mode", "wildcard")
            evidence = (*evidence, f"if the group is to get all lite topics: {to_all}")
        yield GroupCause("no_subscriber", level, text, evidence, advice)


def _explain_held_messages(facts: GroupFacts, lite: LiteFacts) -> Iterator[GroupCause]:
    """Report lite topics that are blocked by a message that has been in flight for too long.

    `held_ms` is None if the broker does not know for how long. The lite topic is then reported if
    its oldest unread message is not recent, and the group has acknowledged nothing recently.
    """
    lines = []
    for sample in _select_samples(lite, "in_flight"):
        progress = sample.progress
        holder = (progress.lease and progress.lease.holder) or "a member"
        if progress.held_ms is None:
            if _is_old(facts, sample) and lite.parent not in facts.advancing_topics:
                lines.append(f"{_reservation_text(sample)}, held by {holder}")
        elif not facts.is_recent(progress.held_ms):
            held = span_text(progress.held_ms / 1_000)
            lines.append(f"{_reservation_text(sample)}, held by {holder} for {held}")
    if lines:
        text = "a member holds a message without an ack, and its lite topic gives no other one"
        advice = command("client", "consumers", facts.group)
        yield GroupCause("blocked_queue", "fail", text, some(lines), advice)


def _explain_resting_topics(facts: GroupFacts, lite: LiteFacts) -> Iterator[GroupCause]:
    """Report lite topics that wait for a retry, or that a member has suspended."""
    advice = _list_command(facts, lite)
    if failed := _select_samples(lite, "retrying"):
        text = "handlers have failed, and these lite topics give nothing until their retries"
        yield GroupCause("retries", "warn", text, some(map(_reservation_text, failed)), advice)
    if suspended := _select_samples(lite, "suspended"):
        text = "members have suspended lite topics, which give nothing until that time is over"
        yield GroupCause("suspended", "warn", text, some(map(_reservation_text, suspended)), advice)


def _explain_unpopped_topics(facts: GroupFacts, lite: LiteFacts) -> Iterator[GroupCause]:
    """Report old messages that nobody pops, unless the group is busy with other messages."""
    if any(facts.is_recent(balance.delivered_ago_ms) for balance in facts.topic_balances):
        return
    waiting = [sample for sample in _select_samples(lite, "ready") if _is_old(facts, sample)]
    if waiting:
        text = "members subscribe and pop nothing: their pops fail, or all their handlers hang"
        evidence = some(_backlog_text(facts, sample) for sample in waiting)
        advice = command("client", "consumers", facts.group)
        yield GroupCause("stuck_member", "fail", text, evidence, advice)
