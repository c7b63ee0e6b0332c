"""Defines `Diversion`, by which a send is stored in a system topic instead of its own.

    Scanner ─ diverted_to ─▶ Send.diversions[system topic] ─▶ Diversion.append ─▶ commit log

`Send` checks, admits, counts and answers such a message like any other.
"""

from collections.abc import Sequence
from functools import lru_cache
from typing import Protocol

from broker_trio.store.entry import Appended
from broker_trio.store.log.appender import AppendedRun, Appender, Draft
from broker_trio.wire.records.burst_records import MessageRun


class Diversion(Protocol):
    """Rewrites and appends admitted messages, which still name their own topic and queue.

    Both methods may change their argument. If they raise `Refused`, they have stored nothing.
    """

    def append(self, appender: Appender, draft: Draft, uniq_key: bytes) -> tuple[Appended, bytes]:
        """Append one message, and return it with its recall handle, which may be empty."""
        ...

    def append_run(
        self, appender: Appender, run: MessageRun, uniq_keys: Sequence[bytes]
    ) -> tuple[AppendedRun, Sequence[bytes]]:
        """Append a burst, and return it with its recall handles, or with none.

        Its properties differ only in UNIQ_KEY, which has the same length in all.
        """
        ...


@lru_cache(4_096)
def real_place(topic: str, queue_id: int) -> bytes:
    """Return the stored properties that name a diverted message's own topic and queue."""
    return f"REAL_TOPIC\x01{topic}\x02REAL_QID\x01{queue_id}\x02".encode()
