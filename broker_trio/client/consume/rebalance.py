"""Shares a topic's queues among the members of a group, by functions that each member calls itself.

    members  [c1, c2, c3]                        average      c1: 0 1   c2: 2 3   c3: 4
    queues   [0, 1, 2, 3, 4]   ── strategy ──▶   circle       c1: 0 3   c2: 1 4   c3: 2
                                                 rendezvous   each queue's highest hash wins

No coordinator hands out queues: the members agree because they sort the same lists and calculate
alike. So all members of a group must use the same strategy. `average` is the default of RocketMQ's
clients, which can therefore share a group with ours. `rendezvous` is ours alone, and moves the
fewest queues when a member joins or leaves.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import NamedTuple
from zlib import crc32

from broker_trio.model.route import MessageQueue

Strategy = Callable[[str, Sequence[MessageQueue], Sequence[str]], list[MessageQueue]]
"""(own client id, all queues sorted, all client ids sorted) to the member's own queues."""


def average(me: str, queues: Sequence[MessageQueue], members: Sequence[str]) -> list[MessageQueue]:
    """Give each member a range of adjacent queues. Five queues for three members: 2, 2 and 1."""
    index = members.index(me)
    size, more = divmod(len(queues), len(members))
    begin = index * size + min(index, more)
    return list(queues[begin : begin + size + (index < more)])


def circle(me: str, queues: Sequence[MessageQueue], members: Sequence[str]) -> list[MessageQueue]:
    """The members take one queue each in turn."""
    return list(queues[members.index(me) :: len(members)])


def rendezvous(
    me: str, queues: Sequence[MessageQueue], members: Sequence[str]
) -> list[MessageQueue]:
    """Each queue goes to the member with the highest hash for it."""
    return [
        queue for queue in queues if max(members, key=lambda member: _weight(member, queue)) == me
    ]


def _weight(member: str, queue: MessageQueue) -> tuple[int, str]:
    text = f"{queue.topic}\0{queue.broker_name}\0{queue.queue_id}\0{member}"
    mixed = crc32(text.encode()) * 0x9E3779B97F4A7C15  # neighbouring names have neighbouring CRCs
    return (mixed ^ mixed >> 29) * 0xBF58476D1CE4E5B9 >> 32 & 0xFFFFFFFF, member


def fixed(queues_of: Mapping[str, Iterable[MessageQueue]]) -> Strategy:
    """A strategy from a table of client id to queues. Queues that do not exist are left out."""
    mine = {member: frozenset(queues) for member, queues in queues_of.items()}

    def strategy(
        me: str, queues: Sequence[MessageQueue], _members: Sequence[str]
    ) -> list[MessageQueue]:
        wanted = mine.get(me, frozenset())
        return [queue for queue in queues if queue in wanted]

    return strategy


def share_of(
    strategy: Strategy, me: str, queues: Iterable[MessageQueue], members: Iterable[str]
) -> list[MessageQueue]:
    """The queues of one topic that member `me` reads; none while the brokers do not list it."""
    listed = sorted(set(members))
    if me not in listed:
        return []
    return strategy(me, sorted(set(queues)), listed)


class AssignmentChange(NamedTuple):
    """The difference between two assignments, sorted."""

    added: list[MessageQueue]
    dropped: list[MessageQueue]


def change(held: Iterable[MessageQueue], wanted: Iterable[MessageQueue]) -> AssignmentChange:
    """The queues to take up and to give up."""
    before = set(held)
    after = set(wanted)
    return AssignmentChange(sorted(after - before), sorted(before - after))
