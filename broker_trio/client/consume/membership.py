"""Holds the state that the parts of one subscription share: options, messages, locks, log.

Subscription ─┬─ QueuePuller    one for each queue: pulls it              ┐
              ├─ MemberOffsets  offsets to begin at and to commit         │
              ├─ LockKeeper     of ordered queues                         ├── one Membership
              ├─ Returns        failed messages, sent back to a broker    │
              └─ Assignment     the queues of this member                 ┘

Each subscription has one `Membership`. Its parts also wake each other through it: one calls
`changed`, and those in `wait` check their state again.
"""

from typing import Final, final

import anyio

from broker_trio.client.consume.error_log import ConsumerLog
from broker_trio.client.consume.group_calls import GroupCalls
from broker_trio.client.consume.options import ConsumerOptions
from broker_trio.client.consume.queues.inbox import Inbox
from broker_trio.client.consume.queues.locks import LockTable
from broker_trio.client.consume.queues.process_queue import ProcessQueue
from broker_trio.client.errors import BrokerRefused
from broker_trio.client.events import Event
from broker_trio.client.routes.session import ClientSession
from broker_trio.model.codes import ResponseCode
from broker_trio.model.route import MASTER_ID, MessageQueue

BACKOFF_FIRST_S: Final = 0.2
BACKOFF_MAX_S: Final = 3.0


@final
class Backoff:
    """Exponential backoff between attempts, with ±12.5 % of jitter so that clients spread out."""

    def __init__(self, session: ClientSession, most_s: float = BACKOFF_MAX_S) -> None:
        self._entropy = session.entropy
        self._most_s = most_s
        self.failures = 0

    async def pause(self) -> None:
        """Sleep, longer after each failure in a row."""
        bare_s = min(BACKOFF_FIRST_S * 2.0 ** min(self.failures, 20), self._most_s)
        self.failures += 1
        await anyio.sleep(bare_s * (0.875 + 0.25 * self._entropy.random()))

    def reset(self) -> None:
        self.failures = 0


@final
class Membership:
    """One client as a member of one group."""

    def __init__(self, session: ClientSession, options: ConsumerOptions) -> None:
        self.session = session
        self.options = options
        self.calls = GroupCalls(
            session.calls, options.group, session.client_id, handover=options.hands_over
        )
        self.inbox = Inbox(options.prefetch)
        self.locks = LockTable()
        self.log = ConsumerLog(options.group)
        self.refusals: dict[str, str] = {}  # by topic: why a broker refuses this kind of consumer
        self._news = anyio.Event()

    @property
    def group(self) -> str:
        return self.options.group

    def emit(self, event: Event) -> None:
        self.log.event(event, anyio.current_time())
        self.session.events.emit(event)

    def note_read_error(self, topic: str, error: Exception) -> None:
        """Remember a permanent refusal, such as that of a plain consumer in a lite group."""
        if not isinstance(error, BrokerRefused):
            return
        is_missing = error.code == ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST
        if error.code == ResponseCode.INVALID_PARAMETER or (is_missing and self.options.is_lite):
            self.refusals[topic] = error.remark

    # ---- waiting

    def changed(self) -> None:
        """Wake the tasks in `wait`: messages came or were settled, or a queue was given up."""
        if self._news.statistics().tasks_waiting:
            self._news.set()
            self._news = anyio.Event()

    async def wait(self, until: float | None = None) -> None:
        """Wait for the next change, at the latest until this time of the event loop's clock."""
        if until is None:
            await self._news.wait()
            return
        with anyio.CancelScope(deadline=until):
            await self._news.wait()

    async def settled(self, held: ProcessQueue, within_s: float) -> None:
        """Wait until no handler has a message of this queue, at most `within_s`."""
        with anyio.move_on_after(within_s):
            while held.handed:
                await self._news.wait()

    # ---- addresses

    async def address(self, queue: MessageQueue) -> str:
        """The address of the queue's master or, without one, of a slave, which accepts offsets.

        Raises `NoRoute` or `Unreachable`.
        """
        data = self.session.routes.brokers.get(queue.broker_name)
        read = data is not None and data.master is None
        return await self.session.broker_address(queue.broker_name, read=read)

    async def read_address(
        self, queue: MessageQueue, broker_id: int = MASTER_ID, failures: int = 0
    ) -> str:
        """Choose the replica to pull from: `broker_id` first, then the next after each failure."""
        data = self.session.routes.brokers.get(queue.broker_name)
        if data is None or not data.broker_addrs:
            return await self.session.broker_address(queue.broker_name, read=True)
        ids = sorted(data.broker_addrs, key=lambda known: (known != broker_id, known))
        return data.broker_addrs[ids[failures % len(ids)]]
