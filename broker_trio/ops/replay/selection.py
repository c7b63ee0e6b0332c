"""Lists the messages that `topic replay` is to send from backups.

`topic replay` sends a topic's messages from backups to a running cluster again. survey.py adds
those that it finds, destination.py marks those that the topic already has, and run.py sends the
ones that are still *missing*.

The list is a temporary SQLite database, so that memory does not limit it. A message's key is its
*content fingerprint*, a hash of its id and content that is the same for the original and a replayed
copy.

The table `chosen` has these messages, with their `position` (offset) in a broker's commit log. The
table `held` has the timers and half messages for the topic. They are never sent, but those that did
not reach the topic are counted for the report.
"""

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Final, NamedTuple, final

from broker_trio.model.message import MessageExt
from broker_trio.ops.errors import Failure

SCHEMA: Final = """
PRAGMA journal_mode = OFF;
PRAGMA cache_size = -32768;
CREATE TABLE chosen (
    fingerprint PRIMARY KEY, broker, position, queue_id, queue_offset, stored_ms, size, is_missing
) WITHOUT ROWID;
CREATE TABLE held (fingerprint PRIMARY KEY, kind) WITHOUT ROWID;
"""


class ChosenMessages(NamedTuple):
    """What is to be sent from one broker's log."""

    messages: int
    size: int
    span: range


class MessageOrigin(NamedTuple):
    """Where and when a message of the backups was stored."""

    broker: str
    position: int
    queue_id: int
    queue_offset: int
    stored_ms: int


@final
class ReplaySelection:
    """Messages by their fingerprints. Made by `open_selection`."""

    def __init__(self, database: sqlite3.Connection) -> None:
        self._database = database

    def add(self, fingerprint: bytes, broker: str, message: MessageExt) -> bool:
        """Choose a message, and return False if the same one was chosen before."""
        origin = MessageOrigin(
            broker,
            message.physical_offset,
            message.queue_id,
            message.queue_offset,
            message.store_timestamp_ms,
        )
        insert = "INSERT OR IGNORE INTO chosen VALUES (?, ?, ?, ?, ?, ?, ?, 1)"
        return self._database.execute(insert, (fingerprint, *origin, message.size)).rowcount == 1

    def mark_present(self, fingerprint: bytes) -> bool:
        """Note that the topic has this message. Return whether it counted as missing until now."""
        update = "UPDATE chosen SET is_missing = 0 WHERE fingerprint = ? AND is_missing"
        return self._database.execute(update, (fingerprint,)).rowcount == 1

    def find_origin(self, fingerprint: bytes) -> MessageOrigin | None:
        query = """
            SELECT broker, position, queue_id, queue_offset, stored_ms
            FROM chosen WHERE fingerprint = ?
        """
        row = self._database.execute(query, (fingerprint,)).fetchone()
        return None if row is None else MessageOrigin(*row)

    def is_missing(self, fingerprint: bytes, *, broker: str, position: int) -> bool:
        query = """
            SELECT 1 FROM chosen
            WHERE fingerprint = ? AND broker = ? AND position = ? AND is_missing
        """
        return self._database.execute(query, (fingerprint, broker, position)).fetchone() is not None

    def add_held(self, fingerprint: bytes, kind: str) -> None:
        """Note a timer or a half message, which may have reached its topic later."""
        self._database.execute("INSERT OR IGNORE INTO held VALUES (?, ?)", (fingerprint, kind))

    def count_undelivered(self) -> dict[str, int]:
        """Count by kind the held messages that are not among the chosen ones."""
        query = """
            SELECT kind, count(*) FROM held
            WHERE fingerprint NOT IN (SELECT fingerprint FROM chosen) GROUP BY kind
        """
        return dict(self._database.execute(query))

    def count_by_broker(self) -> dict[str, ChosenMessages]:
        query = """
            SELECT broker, count(*), sum(size), min(position), max(position + size)
            FROM chosen WHERE is_missing GROUP BY broker
        """
        return {
            broker: ChosenMessages(messages, size, range(begin, end))
            for broker, messages, size, begin, end in self._database.execute(query)
        }


@contextmanager
def open_selection() -> Iterator[ReplaySelection]:
    """Open an empty selection. SQLite unlinks its file at once, so even kill -9 leaves none."""
    try:
        with closing(sqlite3.connect("")) as database:
            database.executescript(SCHEMA)
            yield ReplaySelection(database)
    except sqlite3.OperationalError as error:
        raise Failure(
            f"cannot keep the list of messages in a temporary file: {error}",
            "set TMPDIR to a directory with 100 bytes free for each message",
        ) from error
