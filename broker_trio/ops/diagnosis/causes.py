"""The result of `group why`: why a group gets no messages, with evidence and the next command.

An operator runs `group why` for one consumer group, and `doctor` does the same for lagging ones.
The checks in judge.py and its neighbours each yield `GroupCause`s, which become a `Diagnosis`.
"""

import shlex
from collections.abc import Iterable, Mapping
from typing import Any, Final, Literal, NamedTuple

from broker_trio.model.plurals import counted
from broker_trio.model.route import MessageQueue
from broker_trio.ops.views.balances import balance_to_json
from broker_trio.wire.balance import Balance

EVIDENCE_MAX: Final = 8  # lines of one cause

CauseKind = Literal[
    "no_master", "blocking_damage",
    "paused", "missing_right", "unknown_topic", "not_a_parent", "plain_consumer",
    "nobody_online", "shared_client_id", "subscriptions_differ",
    "not_receiving", "lease_limit", "blocked_queue",
    "stuck_member", "unassigned_queue", "dead_letters", "deleted_unread", "damaged_messages",
    "unreadable_queue", "filter_matches_nothing", "started_behind", "retries", "too_slow",
    "idle_members", "empty_topic", "not_due", "no_subscriber", "suspended",
    "expired_unread", "no_lite_topic", "uncommitted", "left_topic", "no_queue_known",
    "unexplained",
]  # fmt: skip
"""The `kind` of a cause in JSON. Causes of one level are shown in this order, root causes first.

Most names explain themselves. The others mean:

    blocking_damage   damaged messages ahead of the group wait for a repair
    not_a_parent      the group is set up for lite topics, but its topic has none
    plain_consumer    an ordinary consumer has joined a group for lite topics
    not_receiving     members subscribe, but have never asked for messages
    lease_limit       too many popped messages are not acknowledged
    started_behind    the group began after the topic's older messages, and so skipped them
    not_due           the topic has only delayed messages, timers or open transactions so far
    no_subscriber     lite topics have messages, but no member subscribes to them
    suspended         members have suspended lite topics for a while
    expired_unread    lite topics expired with unread messages
    no_lite_topic     messages were sent to a parent of lite topics without naming one
    uncommitted       members have fetched messages, and may commit at their next checkpoint
    left_topic        the group has offsets in a topic to which no member subscribes
    no_queue_known    members choose their own queues, and have not committed yet
"""


class BlockingMessage(NamedTuple):
    """The message that blocks an ordered queue. A reset to the next offset skips it."""

    message_id: str
    offset_message_id: str
    topic: str
    broker: str
    queue: int
    offset: int


class GroupCause(NamedTuple):
    """One reason. `fail`: messages do not arrive. `warn`: some do not, or late. `info`: a hint."""

    kind: CauseKind
    level: Literal["info", "warn", "fail"]
    text: str
    evidence: tuple[str, ...]
    advice: str  # the command to run next
    blocking: BlockingMessage | None = None


class Diagnosis(NamedTuple):
    """The causes of one group, the worst first.

    `unchecked`: what could not be checked, and why. `holders`: the client id that holds each queue.
    `evidence`: what shows that the group consumes, if anything does. `balances`: for each topic,
    its messages counted by their state in the group, such as waiting, done or dead. `missed`: the
    brokers that could not be asked, with the reason. Any of them may have its retries or messages,
    so `lag` and `members` are then only lower bounds. No broker knows the lag if `is_broadcast`.
    """

    group: str
    lag: int
    members: int
    causes: tuple[GroupCause, ...]
    unchecked: tuple[str, ...]
    holders: dict[MessageQueue, str]
    evidence: str = ""
    balances: tuple[Balance, ...] = ()
    missed: Mapping[str, str] = {}
    is_broadcast: bool = False

    @property
    def level(self) -> Literal["ok", "info", "warn", "fail"]:
        return self.causes[0].level if self.causes else "ok"

    @property
    def problem_count(self) -> int:
        return sum(cause.level != "info" for cause in self.causes)

    @property
    def healthy(self) -> bool:
        """Whether there is evidence that the group consumes, and no problem or missed broker."""
        return bool(self.evidence) and not self.problem_count and not self.missed

    @property
    def summary(self) -> str:
        """The verdict in one sentence."""
        if self.problem_count:
            verdict = f"has {counted(self.problem_count, 'problem')}"
        elif self.missed:
            verdict = f"has no known problem, but {', '.join(self.missed)} could not be asked"
        elif not self.evidence:
            verdict = "has no known problem, but nothing shows yet that it consumes"
        elif self.unchecked:
            verdict = "is healthy, as far as it could be checked"
        else:
            verdict = "is healthy"
        skipped = sum(sum(balance.skipped.values()) for balance in self.balances)
        if self.healthy and skipped:
            verdict += f", but has skipped {counted(skipped, 'message')}"
        sentence = f"group {self.group} {verdict}"
        figures = self._describe_figures()
        return f"{sentence}: {figures}" if figures else sentence

    def _describe_figures(self) -> str:
        """The members and the lag, as far as they were observed."""
        bound = "at least " if self.missed else ""
        figures = []
        if self.members or not self.missed:
            figures.append(f"{bound}{counted(self.members, 'member')} online")
        if (self.lag or not self.missed) and not self.is_broadcast:
            figures.append(f"a lag of {bound}{counted(self.lag, 'message')}")
        return ", ".join(figures)


def diagnosis_to_json(diagnosis: Diagnosis) -> dict[str, Any]:
    """A diagnosis as JSON. A figure that was not observed in full is null."""
    return {
        "group": diagnosis.group,
        "healthy": diagnosis.healthy,
        "summary": diagnosis.summary,
        "evidence": diagnosis.evidence or None,
        "members": None if diagnosis.missed else diagnosis.members,
        "lag": None if diagnosis.missed or diagnosis.is_broadcast else diagnosis.lag,
        "balances": [balance_to_json(balance) for balance in diagnosis.balances],
        "causes": [_cause_to_json(cause) for cause in diagnosis.causes],
        "unchecked": list(diagnosis.unchecked),
        "holders": [
            {"topic": q.topic, "broker": q.broker_name, "queue": q.queue_id, "client_id": holder}
            for q, holder in diagnosis.holders.items()
        ],
    }


def _cause_to_json(cause: GroupCause) -> dict[str, Any]:
    fields = cause._asdict()
    blocking = fields.pop("blocking")
    return fields if blocking is None else {**fields, "blocking": blocking._asdict()}


def some(lines: Iterable[str]) -> tuple[str, ...]:
    """The first lines of evidence, and the number of the others."""
    every = tuple(lines)
    more = len(every) - EVIDENCE_MAX
    return (*every[:EVIDENCE_MAX], f"and {more} more") if more > 0 else every


def command(*words: object) -> str:
    """A command for a shell. Names in it come from clients, so they are quoted."""
    return shlex.join(["broker-trio", *map(str, words)])


def queue_text(queue: MessageQueue) -> str:
    return f"queue {queue.queue_id} of {queue.topic} at {queue.broker_name}"
