"""Changes transactions: each method appends to the commit log and updates the table in one
task step.

If a method raises `Refused`, its transaction is as before.
"""

from collections.abc import Sequence
from typing import Final, final
from zlib import crc32

import structlog

from broker_trio.broker.config import TransactionsSection
from broker_trio.broker.consume.sessions import PRODUCER_GROUP_MAX
from broker_trio.broker.produce.admission import Admission
from broker_trio.broker.produce.diversion import real_queue_properties
from broker_trio.broker.produce.properties import checked
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.broker.transactions import records
from broker_trio.broker.transactions.history import TransactionFate, TransactionHistory
from broker_trio.broker.transactions.metrics import TransactionStats
from broker_trio.broker.transactions.records import GIVEN_UP, HALVES, OPS, OpenFrom, TransactionKey
from broker_trio.broker.transactions.table import OpenTransaction, OpenTransactions
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.message import PROPERTY_CHECK_IMMUNITY_TIME_IN_SECONDS, MessageExt, SysFlag
from broker_trio.runtime.seams import Clock
from broker_trio.store.entry import Appended
from broker_trio.store.log.appender import Appender, Draft
from broker_trio.store.store import Store
from broker_trio.wire.records.properties import find_property

OP_OFFSETS_MAX: Final = 512  # an op record is written once so many offsets wait for one
UNIQ_KEY_MAX: Final = 255
REPEATS_MAX: Final = 32  # half messages of one key, besides the copies for its checks
_IMMUNITY: Final = PROPERTY_CHECK_IMMUNITY_TIME_IN_SECONDS.encode()

log = structlog.get_logger()


def _may_keep(properties: bytes) -> bool:
    """Whether a commit can use these properties. Else `real_draft` drops the sender's REAL_*."""
    return b"REAL_" not in properties


@final
class TransactionWriter:
    """Implements `Diversion` for half messages, and stores what becomes of them."""

    def __init__(
        self,
        store: Store,
        admission: Admission,
        topics: BrokerTopics,
        clock: Clock,
        config: TransactionsSection,
        host: bytes,
    ) -> None:
        self._store = store
        self._admission = admission
        self._topics = topics
        self._clock = clock
        self._config = config
        self._host = host
        self._history = TransactionHistory(store)
        self.stats = TransactionStats()
        self.table = OpenTransactions()
        self.unmarked: list[int] = []  # closed half messages that no op record names yet
        self.is_loaded = False  # until then the table has only the newest half messages

    def forget(self) -> None:
        """Drop what is in memory, because another master may change the log."""
        self.table = OpenTransactions()
        self.unmarked = []
        self.is_loaded = False

    def adopt(self, loaded: OpenTransactions, unreadable: Sequence[int]) -> None:
        """Take the table of the commit log, and add the half messages stored during its load."""
        for one in self.table.by_offset.values():
            loaded.supersede(one)
        for offset in unreadable:
            log.error("transaction.unreadable", queue_offset=offset)
        self.stats.given_up += len(unreadable)
        self.table = loaded
        self.unmarked = list(unreadable)
        self.is_loaded = True

    async def verify(self, one: OpenTransaction) -> None:
        """Close a loaded transaction if it has ended without an op record. Raises `OSError`."""
        closed = one.unverified
        if closed is None:
            return
        half = await self._history.queued(HALVES, one.queue_offset)
        fate = None if half is None else await self._history.fate(half, closed.has)
        if one.unverified is None or not self.table.is_open(one):
            return  # another task was faster, or the producer has sent the message again
        one.unverified = None
        if fate is None:
            self.lose(one)
        elif fate is not TransactionFate.OPEN:
            self.close(one)

    # -- half messages ----------------------------------------------------------------------------

    def append(self, appender: Appender, draft: Draft, uniq_key: bytes) -> tuple[Appended, bytes]:
        """Store a half message."""
        topic = draft.topic
        queue_id = draft.queue_id
        group, immune_s = self._accept(draft.properties, uniq_key)
        key = self._key(uniq_key, topic, group, draft.body)
        own = records.with_id(draft.properties, uniq_key)
        draft.properties = checked(own + real_queue_properties(topic, queue_id))
        draft.topic = HALVES
        draft.queue_id = 0
        appended = appender.append(draft)
        draft.topic = topic
        draft.queue_id = queue_id
        draft.properties = own
        self._open(key, appended, immune_s, draft if _may_keep(own) else None)
        return appended, b""

    def _accept(self, properties: bytes, uniq_key: bytes) -> tuple[str, int | None]:
        """Return the producer group and the immunity of a new half message, or refuse it."""
        group = find_property(properties, b"PGROUP") or b""
        if not 0 < len(group) <= PRODUCER_GROUP_MAX or len(uniq_key) > UNIQ_KEY_MAX:
            raise Refused(
                ResponseCode.MESSAGE_ILLEGAL,
                f"a transactional message needs a PGROUP of 1 to {PRODUCER_GROUP_MAX} bytes and a "
                f"UNIQ_KEY of at most {UNIQ_KEY_MAX}; these have {len(group)} and {len(uniq_key)}",
            )
        undecided = len(self.table.by_key)
        limit = self._config.undecided_max
        if undecided >= limit:
            raise Refused(
                ResponseCode.SYSTEM_BUSY,
                f"[OVERLOAD]{undecided} transactions are undecided, limit {limit} "
                "(transactions.undecided_max): broker-trio transaction list",
            )
        immune_s = None
        if _IMMUNITY in properties:
            immune_s = records.number(find_property(properties, _IMMUNITY))
        return group.decode(), immune_s

    def _key(self, uniq_key: bytes, topic: str, group: str, body: bytes) -> TransactionKey:
        key = TransactionKey(uniq_key.decode(), topic, group, crc32(body))
        known = self.table.by_key.get(key)
        if known is not None and len(known.queue_offsets()) - known.checks >= REPEATS_MAX:
            raise Refused(
                ResponseCode.MESSAGE_ILLEGAL,
                f"transaction {key.uniq_key!r} is undecided, and was sent {REPEATS_MAX} times",
            )
        return key

    def _open(
        self, key: TransactionKey, half: Appended, immune_s: int | None, draft: Draft | None
    ) -> None:
        ops_from = self._store.queues.next_offset(OPS, 0)
        now_ms = self._clock.wall_ms()
        offset = half.queue_offset
        at = half.physical_offset
        self.table.add(OpenTransaction(key, offset, at, ops_from, now_ms, immune_s, draft))

    def renew(self, half: MessageExt, checks: int) -> None:
        """Store a copy of a half message, which opens its transaction again if it was given up."""
        appended = self._append(records.copy_draft(half, HALVES, checks))
        self._open(records.key_of(half), appended, None, None)

    # -- ends -------------------------------------------------------------------------------------

    def commit(self, one: OpenTransaction, draft: Draft, half_offset: int) -> None:
        """Store the message in its own queue."""
        if len(self.unmarked) >= OP_OFFSETS_MAX:
            self.mark()
        draft.sys_flag |= SysFlag.TRANSACTION_COMMIT
        draft.prepared_transaction_offset = half_offset
        self._deliver(draft)
        self.close(one)
        self.stats.decided(one, self._clock.wall_ms()).commits += 1

    def roll_back(self, one: OpenTransaction) -> None:
        """Store the op record at once, because nothing else records this decision."""
        self.mark(one.queue_offsets())
        self.table.remove(one)
        self.stats.decided(one, self._clock.wall_ms()).rollbacks += 1

    def roll_back_all(self, ones: Sequence[OpenTransaction]) -> None:
        """Roll back with few op records. After `Refused`, the earlier ones stay rolled back."""
        for at in range(0, len(ones), OP_OFFSETS_MAX):
            part = ones[at : at + OP_OFFSETS_MAX]
            self.mark([offset for one in part for offset in one.queue_offsets()])
            for one in part:
                self.table.remove(one)

    def give_up(self, one: OpenTransaction, half: MessageExt) -> None:
        """Move a half message to the topic of those that are no longer checked."""
        self._deliver(records.copy_draft(half, GIVEN_UP, one.checks))
        self.close(one)
        self.stats.given_up += 1

    def lose(self, one: OpenTransaction) -> None:
        """Give up a transaction whose half message cannot be read."""
        log.error("transaction.unreadable", id=one.key.uniq_key, position=one.physical_offset)
        self.close(one)
        self.stats.given_up += 1

    def close(self, one: OpenTransaction) -> None:
        """Remove a transaction from the table, and leave its offsets to the next op record."""
        self.unmarked += one.queue_offsets()
        self.table.remove(one)

    def mark(self, more: Sequence[int] = ()) -> None:
        """Store op records for the closed half messages, and for `more` in the last of them."""
        now_ms = self._clock.wall_ms()
        while self.unmarked or more:
            part = self.unmarked[:OP_OFFSETS_MAX]
            if len(part) == len(self.unmarked):
                part = [*part, *more]
                more = ()
            self._append(records.op_draft(part, self.open_from(), now_ms, self._host))
            del self.unmarked[:OP_OFFSETS_MAX]

    def open_from(self) -> OpenFrom:
        """Return where a broker that has the log up to its present end must begin to read."""
        assert self.is_loaded, "older transactions would be forgotten"
        end = self._store.queues.next_offset
        return self.table.open_from() or OpenFrom(end(HALVES, 0), end(OPS, 0))

    def _deliver(self, draft: Draft) -> None:
        self._append(draft)
        self._make_readable(draft.topic, draft.queue_id)

    def _make_readable(self, topic: str, queue_id: int) -> None:
        try:
            self._topics.make_readable(topic, queue_id)
        except Refused as refusal:
            log.warning("transaction.no_topic", topic=topic, reason=refusal.remark)

    def _append(self, draft: Draft) -> Appended:
        checked(draft.properties)
        return self._admission.admit(None, 1, len(draft.body), 0).append(draft)
