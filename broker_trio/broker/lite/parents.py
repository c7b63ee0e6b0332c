"""Manages the lifetime of lite topics: starts their index, expires them, and deletes them.

A parent is a topic with `message.type=LITE`. The store's index of lite topics is started only once
the broker has a parent. When a parent is deleted, all its lite topics are deleted with it.

A lite topic expires `lite.topic.expiration` minutes after its last send, read or not. The master
finds such names in the index, and appends a record that deletes them on every replica. The index
counts their unread messages, and the parent keeps the messages themselves.
"""

from typing import Final, final

import msgspec
import structlog
import trio

from broker_trio.broker.produce.admission import Admission
from broker_trio.broker.role import BrokerRole
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.lite import is_lite_parent, lite_expiration_minutes
from broker_trio.model.topic import TopicConfig
from broker_trio.store.store import Store

MINUTE_MS: Final = 60_000
SEARCH_INTERVAL_S_MAX: Final = 60.0  # a search reads all names of a parent, in a thread
SEARCHES_PER_EXPIRATION: Final = 10
ROUND_S: Final = 5.0
EXPIRED_AT_ONCE: Final = 500

log = structlog.get_logger()


class ExpiredCounts(msgspec.Struct):
    """The lite topics that were deleted, and their messages that some group had not consumed."""

    names: int = 0
    unread: int = 0


@final
class LiteParents:
    """The parents of one broker."""

    def __init__(
        self,
        store: Store,
        admission: Admission,
        role: BrokerRole,
        topics: BrokerTopics,
        expiration_minutes_min: int,
    ) -> None:
        self._store = store
        self._admission = admission
        self._role = role
        self._topics = topics
        self._expiration_minutes_min = expiration_minutes_min
        self._search_at: dict[str, float] = {}  # by parent
        self.expired: dict[str, ExpiredCounts] = {}  # by parent, since this process started
        self._started = trio.Event()
        topics.on_change.append(self._start_for_new_parent)
        topics.on_change.append(self._forget_deleted)

    # -- starting the index -----------------------------------------------------------------------

    def start_index(self) -> None:
        """Once the topics are loaded: start the index if this store has or had a parent."""
        if self._store.lite.has_file or any(map(is_lite_parent, self._topics.table.values())):
            self._start()

    def _start_for_new_parent(self, changed: list[TopicConfig]) -> None:
        if any(map(is_lite_parent, changed)):
            self._start()

    def _start(self) -> None:
        self._store.lite.start(self._list_parents)
        self._started.set()

    def _list_parents(self) -> list[str]:
        return [topic for topic in self._topics.table if self._find_parent(topic) is not None]

    def _find_parent(self, topic: str) -> TopicConfig | None:
        """Return the parent that a topic is, or belongs to.

        The retry topic `%RETRY%group+parent` belongs to `parent`. It has lite topics too, for the
        dead letters that an operator has sent back to the group.
        """
        config = self._topics.get(topic.rpartition("+")[2])
        return config if config is not None and is_lite_parent(config) else None

    # -- deleting ---------------------------------------------------------------------------------

    def delete_lite_topics(self, topic: str) -> bool:
        """Delete the lite topics of a parent that is being deleted. Raises `Refused`.

        Return False if the topic is no parent and has no lite topics.
        """
        store = self._store
        if self._find_parent(topic) is None and store.lite.totals(topic) is None:
            return False
        try:
            with store.retention.reserve():
                appender = self._admission.admit(None, count=1, size=len(topic), refusals=0)
                store.lite_writer.append_parent_deletion(appender, topic)
        except Refused as refusal:
            raise Refused(
                ResponseCode.SERVICE_NOT_AVAILABLE,
                f"the lite topics of {topic} cannot be deleted now, so the topic stays: "
                f"{refusal.remark}",
            ) from refusal
        finally:
            store.write_out()
        return True

    def _forget_deleted(self, changed: list[TopicConfig]) -> None:
        for config in changed:
            if self._topics.get(config.topic_name) is None:
                self.expired.pop(config.topic_name, None)

    # -- expiring ---------------------------------------------------------------------------------

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Expire lite topics until cancelled. Raises `StoreFailed`."""
        task_status.started()
        await self._started.wait()
        while True:
            await trio.sleep(ROUND_S)
            parents = self._store.lite.parents() if self._role.is_master() else []
            self._search_at = {one: self._search_at.get(one, 0.0) for one in parents}
            for parent in parents:
                try:
                    await self._expire_if_due(parent)
                except (Refused, OSError) as error:
                    log.warning("lite.expiry_postponed", topic=parent, reason=str(error))

    async def _expire_if_due(self, parent: str) -> None:
        """Search a parent for lite topics without a recent send, and expire them page by page.

        Nothing happens if its lite topics never expire (None), or if the last search was too
        recent. The result is logged even after a failure, as a warning if messages were unread.
        """
        expiration_ms = self._find_expiration_ms(parent)
        if expiration_ms is None or trio.current_time() < self._search_at[parent]:
            return
        interval_s = min(SEARCH_INTERVAL_S_MAX, expiration_ms / 1_000 / SEARCHES_PER_EXPIRATION)
        self._search_at[parent] = trio.current_time() + interval_s
        store = self._store
        # Use retention's clock, so that setting the system's clock forward expires nothing early.
        sent_before_ms = store.retention.aging.now_ms() - expiration_ms
        counts = self.expired.setdefault(parent, ExpiredCounts())
        before = msgspec.structs.replace(counts)
        after = ""
        try:
            while old := await store.lite_reader.names_after(
                parent, after, EXPIRED_AT_ONCE, sent_before_ms=sent_before_ms
            ):
                names = [topic.name for topic in old]
                await store.lite.load(parent, names)
                if self._find_expiration_ms(parent) != expiration_ms:
                    return  # an operator has changed it meanwhile
                self._expire(parent, names, sent_before_ms, counts)
                after = names[-1]
        finally:
            count = counts.names - before.names
            unread = counts.unread - before.unread
            if count:
                report = log.warning if unread else log.info
                report("lite.expired", topic=parent, lite_topics=count, unread_messages=unread)

    def _find_expiration_ms(self, parent: str) -> int | None:
        config = self._find_parent(parent)
        minutes = -1 if config is None else lite_expiration_minutes(config)
        return None if minutes < 0 else max(minutes, self._expiration_minutes_min) * MINUTE_MS

    def _expire(
        self, parent: str, names: list[str], sent_before_ms: int, counts: ExpiredCounts
    ) -> None:
        """Expire those of the loaded names that have had no send since. Raises `Refused`."""
        store = self._store
        unread_by_name = {}
        for name in names:
            topic = store.lite.find_nowait(parent, name)
            is_in_use = (parent, name) in store.lite.unapplied.messages
            if topic is not None and topic.last_send_ms < sent_before_ms and not is_in_use:
                unread_by_name[name] = topic.unread_count
        self._role.check_master()
        appender = self._admission.admit(None, count=1, size=0, refusals=0)
        try:
            for part in store.lite_writer.split_names(unread_by_name):
                store.lite_writer.append_expiry(appender, parent, part)
                counts.names += len(part)
                counts.unread += sum(unread_by_name[name] for name in part)
        finally:
            store.write_out()
