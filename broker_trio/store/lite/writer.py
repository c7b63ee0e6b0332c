"""Appends the messages and the other events of lite topics to the commit log, on a master.

Each message gets its name and its lite offset as two inner properties (records.py). The other
events are new cursors, expiries and deletions. A *draft* is a record that is not appended yet.

As for any record, the caller gets the `Appender` from `Admission.admit`, which decides whether the
broker may append. The caller also has the log written to the page cache afterwards.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, final

import msgspec

from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.message import PROPERTIES_SIZE_MAX
from broker_trio.runtime.seams import Clock
from broker_trio.store.config import StoreConfig
from broker_trio.store.entry import Appended
from broker_trio.store.lite.file import index_is_busy
from broker_trio.store.lite.index import LiteIndex
from broker_trio.store.lite.records import (
    CursorChange,
    CursorsMoved,
    GroupForgotten,
    LiteKey,
    LiteMessage,
    NamesExpired,
    ParentDeleted,
    event_draft,
    inner_properties,
    split_by_size,
)
from broker_trio.store.log.appender import AppendedBurst, Appender, Draft
from broker_trio.store.user import StoreUser
from broker_trio.wire.records.burst_records import BurstMessages

EVENT_BYTES_MAX: Final = 16 << 10  # well below the limit of a record's properties


@final
class LiteWriter:
    """Assigns lite offsets, and encodes events."""

    def __init__(
        self, index: LiteIndex, clock: Clock, config: StoreConfig, user: StoreUser
    ) -> None:
        self._index = index
        self._clock = clock
        self._topics_max = config.lite_topics_max
        self._event_bytes = min(EVENT_BYTES_MAX, config.commit_log_segment_bytes // 4)
        self._user = user

    def attach(self, user: StoreUser) -> None:
        """Set whom to ask which offsets groups have popped. Only `Store.attach` calls it."""
        self._user = user

    def append(self, appender: Appender, draft: Draft, name: str) -> Appended:
        """Append a message to a lite topic of the draft's topic, and add its inner properties.

        Raises `Refused`, and `trio.WouldBlock` if the lite topic must be loaded first. Nothing has
        changed then.
        """
        key = (draft.topic, name)
        offset = self._find_next_offset(key)
        properties = _add_inner_properties(draft.properties, key, offset)
        appended = appender.append(msgspec.structs.replace(draft, properties=properties))
        self._index.unapplied.add(appended.physical_offset, LiteMessage(key, offset))
        return appended

    def append_burst(self, appender: Appender, run: BurstMessages, name: str) -> AppendedBurst:
        """Like `append`, for several messages: all at consecutive lite offsets, or none."""
        key = (run.topics[0], name)
        first = self._find_next_offset(key)
        properties = tuple(
            _add_inner_properties(one, key, offset)
            for offset, one in enumerate(run.properties, first)
        )
        appended = appender.append_burst(msgspec.structs.replace(run, properties=properties))
        for offset, position in enumerate(appended.bounds[:-1], first):
            self._index.unapplied.add(position, LiteMessage(key, offset))
        return appended

    def _find_next_offset(self, key: LiteKey) -> int:
        """Return the lite offset for a new message. Raises as `append` does.

        If the lite topic has appended messages that the index has not applied yet (`unapplied`),
        it follows the newest of them. Otherwise it is the lite topic's end in the index. If neither
        knows the name, the message creates it at offset 0, unless the broker has its limit of them.
        """
        index = self._index
        if not index.is_started:
            remark = "this broker has no lite topics: no topic has message.type=LITE"
            raise Refused(ResponseCode.SERVICE_NOT_AVAILABLE, remark)
        if index.unapplied.message_count >= index.limits.appends_waiting:
            raise index_is_busy(f"is {index.unapplied.message_count} messages behind")
        newest = index.unapplied.messages.get(key)
        if newest is not None and index.is_current:
            return newest.offset + 1
        topic = index.find_nowait(*key)
        if topic is not None:
            return self._skip_lost_offsets(key, topic.end)
        if index.count + len(index.unapplied.created) >= self._topics_max:
            raise Refused(
                ResponseCode.LMQ_QUOTA_EXCEEDED,
                f"lite topic {key[1]} of {key[0]} cannot be created: the broker has its limit of "
                f"{self._topics_max} (store.lite_topics_max); raise it, or give parents a "
                "lite.topic.expiration",
            )
        return self._skip_lost_offsets(key, 0)

    def _skip_lost_offsets(self, key: LiteKey, end: int) -> int:
        """Return the next lite offset: `end`, or a later one if lost messages were reserved.

        A group that has reserved a lost message would skip a new one with the same offset.
        """
        follower = self._index.follower
        if follower is None or not follower.table.state.has_read_placeholder:
            return end
        return max(end, self._user.find_reserved_end(*key))

    def cursor_drafts(self, changes: Iterable[CursorChange]) -> list[Draft]:
        """Return the records for these cursors. Each takes effect when the index applies it."""
        now_ms = self._clock.wall_ms()
        parts = split_by_size(changes, self._event_bytes)
        return [event_draft(CursorsMoved(part), now_ms) for part in parts]

    def forget_group_draft(self, group: str, parent: str | None = None) -> Draft:
        """The record that deletes all cursors of a group, in one parent or in all."""
        return event_draft(GroupForgotten(group, parent), self._clock.wall_ms())

    def split_names(self, names: Iterable[str]) -> Iterator[list[str]]:
        """Lists of these names, each of which fits one record."""
        return split_by_size(names, self._event_bytes)

    def append_expiry(self, appender: Appender, parent: str, names: Sequence[str]) -> None:
        """Delete names that fit one record, and have no unapplied message. Raises `Refused`."""
        assert not any((parent, name) in self._index.unapplied.messages for name in names)
        self._append_deletion(appender, NamesExpired(parent, list(names)), names)

    def append_parent_deletion(self, appender: Appender, parent: str) -> None:
        """Delete all lite topics of a parent. Raises `Refused`."""
        self._append_deletion(appender, ParentDeleted(parent), None)

    def _append_deletion(
        self, appender: Appender, event: NamesExpired | ParentDeleted, names: Sequence[str] | None
    ) -> None:
        for hook in self._index.before_expiry:
            hook(event.parent, names)
        appended = appender.append(event_draft(event, self._clock.wall_ms()))
        self._index.unapplied.add(appended.physical_offset, event)


def _add_inner_properties(properties: bytes, key: LiteKey, offset: int) -> bytes:
    if properties and not properties.endswith(b"\x02"):
        properties += b"\x02"
    properties += inner_properties(key, offset)
    if len(properties) > PROPERTIES_SIZE_MAX:
        raise Refused(
            ResponseCode.MESSAGE_ILLEGAL,
            f"with those of its lite topic, the properties have {len(properties)} bytes, "
            f"limit {PROPERTIES_SIZE_MAX}",
        )
    return properties
