"""Refuses changes that would lose messages, unless the caller accepts the loss.

    fewer read queues, no read permission    ─┐                  ┌─ none, or accepted ─▶ the change
    a topic or a group deleted                ├─▶ count ─▶ Loss ─┤
    a group disabled, forbidden, moved ahead  ┘                  └─ else ─▶ LossRefused

Brokers that do not respond count as a loss, because they may have messages.
"""

from collections.abc import Iterable

import msgspec

from broker_trio.client.admin.problems import listed
from broker_trio.client.errors import ClientError
from broker_trio.model.message import pending_text
from broker_trio.model.route import Perm
from broker_trio.model.topic import TopicConfig


class Loss(msgspec.Struct, frozen=True, kw_only=True):
    """The messages that consumers could not read any more after a change.

    - `messages`, `queues`: how many messages, and in how many queues.
    - `members`: online consumers of a group that would be deleted.
    - `unread`: by group, how many of the messages it has not consumed.
    - `unreadable`: queues that would accept messages which no consumer can read.
    - `pending`: by kind, the delayed messages, timers and transactions that are not delivered yet.
    - `uncounted`: brokers that did not respond, with the reason.
    """

    messages: int = 0
    queues: int = 0
    members: int = 0
    unread: dict[str, int] = {}
    unreadable: int = 0
    uncounted: dict[str, str] = {}
    pending: dict[str, int] = {}

    @property
    def is_nothing(self) -> bool:
        """Whether the change loses no message."""
        return not any((self.messages, self.members, self.unreadable, self.uncounted, self.pending))

    def with_pending(self, other: "Loss") -> "Loss":
        """This loss, with the pending work of the other and the brokers that did not count it."""
        uncounted = {**other.uncounted, **self.uncounted}
        return msgspec.structs.replace(self, pending=other.pending, uncounted=uncounted)

    def text(self, held: str) -> str:
        """The loss in words. `held` describes its messages and members, if it has any."""
        parts = [held] if self.messages or self.members else []
        waiting = [f"{group} ({count})" for group, count in self.unread.items() if count]
        if waiting:
            parts.append(f"not consumed yet by {listed(waiting)}")
        elif self.messages and self.unread:
            parts.append(f"consumed by {listed(self.unread)}")
        if self.pending:
            parts.append(f"not delivered yet: {pending_text(self.pending)}")
        if self.unreadable:
            parts.append(
                f"{self.unreadable} queues would accept messages that no consumer can read"
            )
        parts += [f"not counted: {name} ({why})" for name, why in self.uncounted.items()]
        return "; ".join(parts)


class LossRefused(ClientError):
    """The change would lose messages, so that nothing was changed. `loss` has the counts.

    `accept_loss=True` makes the change anyway.
    """

    def __init__(self, text: str, loss: Loss) -> None:
        super().__init__(text)
        self.loss = loss


def refuse(loss: Loss, held: str, instead: str = "") -> None:
    """Raises `LossRefused` if anything would be lost. `instead` suggests a change without loss."""
    if not loss.is_nothing:
        text = loss.text(held)
        raise LossRefused(f"{text}; {instead}" if instead else text, loss)


# -- a topic's queues ----------------------------------------------------------------------------


def hidden_queues(before: TopicConfig, after: TopicConfig) -> range:
    """The ids of queues that can be read before the change and not after it."""
    return range(_count_readable_queues(after), _count_readable_queues(before))


def closed_queues(before: TopicConfig, after: TopicConfig) -> range:
    """The ids of those hidden queues that do not accept messages after the change either."""
    writable = after.write_queue_nums if after.perm & Perm.WRITE else 0
    return range(max(_count_readable_queues(after), writable), _count_readable_queues(before))


def unreadable_queues(before: TopicConfig, after: TopicConfig) -> int:
    """How many more queues would accept messages that no consumer can read.

    A topic without read permission has none: that was asked for explicitly.
    """
    return len(set(_list_write_only_queues(after)).difference(_list_write_only_queues(before)))


def _count_readable_queues(config: TopicConfig) -> int:
    return config.read_queue_nums if config.perm & Perm.READ else 0


def _list_write_only_queues(config: TopicConfig) -> Iterable[int]:
    both = Perm.READ | Perm.WRITE
    if config.perm & both != both:
        return ()
    return range(config.read_queue_nums, config.write_queue_nums)
