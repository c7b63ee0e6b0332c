"""Defines `Diversion`, by which a send is stored in a system topic instead of its own.

    Scanner ─ diverted_to ─▶ Send.diversions[system topic] ─▶ Diversion.append ─▶ commit log

`Send` checks, admits, counts and answers such a message like any other.
"""

from functools import lru_cache
from typing import Protocol

from broker_trio.store.entry import Appended
from broker_trio.store.log.appender import Appender, Draft


class Diversion(Protocol):
    """Rewrites and appends admitted messages, which still name their own topic and queue.

    It may change the draft. If it raises `Refused`, it has stored nothing.
    """

    def append(self, appender: Appender, draft: Draft, uniq_key: bytes) -> tuple[Appended, bytes]:
        """Append one message, and return it with its recall handle, which may be empty."""
        ...


@lru_cache(4_096)
def real_queue_properties(topic: str, queue_id: int) -> bytes:
    """Return the stored properties that name a diverted message's own topic and queue."""
    return f"REAL_TOPIC\x01{topic}\x02REAL_QID\x01{queue_id}\x02".encode()
