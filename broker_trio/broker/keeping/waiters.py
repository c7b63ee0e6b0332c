"""Tells retention who waits for the messages of an old segment, and moves those that can move."""

from collections.abc import Mapping
from shlex import quote
from typing import Final, final

import structlog
import trio

from broker_trio.broker.balance.unread import ANY_TOPIC, UnreadFinder
from broker_trio.broker.groups.peer_starts import PeerStarts
from broker_trio.broker.keeping.given_up import GivenUpTransactions
from broker_trio.broker.keeping.laps import CopyLaps
from broker_trio.broker.keeping.letters import WaitingLetters
from broker_trio.broker.role import BrokerRole
from broker_trio.broker.transactions.history import TransactionHistory
from broker_trio.broker.transactions.records import GIVEN_UP, key_of
from broker_trio.model.errors import Refused
from broker_trio.model.message import MessageExt
from broker_trio.model.names import DLQ_PREFIX
from broker_trio.runtime.seams import Clock
from broker_trio.store.queues.consume_queue import ConsumeQueue
from broker_trio.store.store import Store
from broker_trio.store.user import MessageWaiter, UnreadBy

# Retention watches the disk's space between two rounds of moves, so a round is kept short.
LETTERS_A_ROUND: Final = 5_000
TRANSACTIONS_A_ROUND: Final = 200
VISIBLE_S: Final = 5.0  # the longest wait until a pair has confirmed the log
AGAIN_S: Final = 10.0  # after a round that has moved nothing

log = structlog.get_logger()


def describe_group(reader: UnreadBy) -> MessageWaiter:
    group, topic = reader
    if topic == ANY_TOPIC:
        reason = f"group [{group}] has not started, and waits for the messages since its creation"
        command = f"start its consumers, or broker-trio group delete {quote(group)}"
    else:
        reason = f"group [{group}] has not consumed the oldest messages of topic [{topic}]"
        command = f"broker-trio group why {quote(group)}"
    return MessageWaiter(group, topic, reason, command)


@final
class Waiters:
    """Joins groups, dead letters and given-up transactions. Its methods raise `OSError`."""

    def __init__(
        self,
        *,
        store: Store,
        role: BrokerRole,
        unread: UnreadFinder,
        letters: WaitingLetters,
        given_up: GivenUpTransactions,
        peers: PeerStarts,
        clock: Clock,
    ) -> None:
        self._store = store
        self._role = role
        self._unread = unread
        self._letters = letters
        self._given_up = given_up
        self._peers = peers
        self._clock = clock
        self._history = TransactionHistory(store)
        self._laps = CopyLaps()
        self._moves_at = 0.0  # by the monotonic clock
        self._stuck_letters: ConsumeQueue | None = None

    async def find(self, end: int) -> MessageWaiter | None:
        """Return who waits for a message before this offset; one that `can_move` comes last."""
        # Retention asks each second while the disk is full, so the last answer is checked first.
        if (stuck := await self._find_stuck_letters(end)) is not None:
            return stuck
        if (reader := await self._unread.find(end)) is not None:
            if reader.topic == ANY_TOPIC:
                self._peers.ask_about_unstarted(reader.group)
            return describe_group(reader)
        waiter = None
        read_topics = self._unread.list_read_letter_topics()
        for position, queue in await self._letters.list_before(end):
            waiter = self._describe_letters(position, queue, read_topics)
            if not waiter.can_move:
                self._stuck_letters = queue
                return waiter
        for half in await self._given_up.list_before(end, 1):
            waiter = self._describe_transaction(half)
        return waiter

    async def _find_stuck_letters(self, end: int) -> MessageWaiter | None:
        queue = self._stuck_letters
        if queue is not None and self._store.queues.get(queue.topic, queue.queue_id) is queue:
            position = await self._letters.find_first(queue)
            if position is not None and position < end:
                read_topics = self._unread.list_read_letter_topics()
                waiter = self._describe_letters(position, queue, read_topics)
                if not waiter.can_move:
                    return waiter
        self._stuck_letters = None
        return None

    async def list_unmovable(self, end: int) -> list[MessageWaiter]:
        """Return all who keep the log before this offset, those that keep most of it first."""
        found = [(at, describe_group(one)) for at, one in await self._unread.list_before(end)]
        unstarted = [waiter.group for _, waiter in found if waiter.topic == ANY_TOPIC]
        if unstarted:
            self._peers.ask_about_unstarted(unstarted[0])
        read_topics = self._unread.list_read_letter_topics()
        for position, queue in await self._letters.list_before(end):
            found.append((position, self._describe_letters(position, queue, read_topics)))
        halves = await self._given_up.list_before(end, 1)
        found += [(half.physical_offset, self._describe_transaction(half)) for half in halves]
        return [waiter for _, waiter in sorted(found) if not waiter.can_move]

    def _describe_letters(
        self, position: int, queue: ConsumeQueue, read_topics: set[str]
    ) -> MessageWaiter:
        group = queue.topic.removeprefix(DLQ_PREFIX)
        return MessageWaiter(
            group,
            queue.topic,
            f"group [{group}] has dead letters that were neither sent back nor dismissed",
            f"broker-trio dlq peek {quote(group)}",
            can_move=queue.topic not in read_topics and self._may_move(position),
        )

    def _describe_transaction(self, half: MessageExt) -> MessageWaiter:
        group = key_of(half).group
        return MessageWaiter(
            group,
            GIVEN_UP,
            f"producer group [{group}] has given-up transactions that nobody has decided",
            "broker-trio transaction list",
            can_move=self._may_move(half.physical_offset),
        )

    def _may_move(self, position: int) -> bool:
        is_due = self._role.is_master() and self._clock.monotonic() >= self._moves_at
        return is_due and self._laps.allows(position, self._store.log.max_offset)

    async def move_forward(self, end: int) -> None:
        """Copy one round of the dead letters and transactions before this offset.

        If nothing can be copied, they count as unmovable for a while, and so are named to producers
        and operators.
        """
        problem = "they are unreadable, or were changed meanwhile"
        moved = 0
        try:
            # What is stored but not yet visible may be a copy, a dismissal or a decision.
            await self._wait_until_visible()
            moved = await self._move_letters(end) + await self._move_transactions(end)
            await self._wait_until_visible()
        except (Refused, OSError) as error:
            problem = str(error)
        except trio.TooSlowError:
            problem = "the commit log is not confirmed"
        if moved:
            log.info("retention.copied_forward", messages=moved)
        else:
            self._moves_at = self._clock.monotonic() + AGAIN_S
            log.warning("retention.not_copied_forward", problem=problem)

    async def _wait_until_visible(self) -> None:
        with trio.fail_after(VISIBLE_S):
            await self._history.visible()

    async def _move_letters(self, end: int) -> int:
        moved = 0
        read_topics = self._unread.list_read_letter_topics()
        for position, queue in await self._letters.list_before(end):
            if moved < LETTERS_A_ROUND and queue.topic not in read_topics:
                log_end = self._store.log.max_offset
                moved += await self._letters.move(queue, end, LETTERS_A_ROUND - moved)
                self._laps.note_copies(position, range(log_end, self._store.log.max_offset))
        return moved

    async def _move_transactions(self, end: int) -> int:
        moved = 0
        for half in await self._given_up.list_before(end, TRANSACTIONS_A_ROUND):
            await self._wait_until_visible()
            log_end = self._store.log.max_offset
            if await self._given_up.move(half):
                self._laps.note_copies(half.physical_offset, range(log_end, log_end + half.size))
                moved += 1
        return moved

    def note_expired(self, expired: Mapping[ConsumeQueue, range]) -> None:
        """Move the offsets that a master's deletion has left behind."""
        self._letters.count_out_moved(expired)
        if self._store.retention.config.when_disk_full == "refuse":
            self._unread.pass_unwanted(expired)
