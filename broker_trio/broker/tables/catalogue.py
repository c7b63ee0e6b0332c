"""Declares each table of a broker: how it is saved, replicated, repaired and backed up.

A table is state that the commit log cannot rebuild. No field has a default, so whoever adds a
table decides all four.
"""

from enum import Enum, auto
from typing import Final, NamedTuple

from broker_trio.store.queues.delay_levels import DELAY_LEVELS_PATH
from broker_trio.store.queues.deletions import DELETIONS_PATH


class TableSaving(Enum):
    BEFORE_RESPONSE = auto()  # The response to an operator's change waits for the write.
    IN_BACKGROUND = auto()
    BY_STORE = auto()


class TableRepair(Enum):
    """How long a start that has lost the table waits for the other replica's copy."""

    WAITS = auto()  # The `.bak` lacks an operator's last change, which nothing would bring back.
    WAITS_WITHOUT_BAK = auto()  # The `.bak` only repeats deliveries.
    WAITS_BRIEFLY = auto()  # The broker can do without the table.


class TableBackup(Enum):
    """When a backup reads the table: before or after it fixes the end of its commit log."""

    BEFORE_LOG_END = auto()  # The table counts progress, which must not be ahead of the log.
    AFTER_LOG_END = auto()  # The table must know of every message in the log.


class DeclaredTable(NamedTuple):
    """Says how one table of a broker is saved, replicated, repaired and backed up.

    `streams` are its names in replication. Only a table with a `.bak` can have a `repair`.
    """

    path: str
    saving: TableSaving
    streams: tuple[str, ...]
    repair: TableRepair | None
    backup: TableBackup | None


LOSS_POINTS: Final = DeclaredTable(
    path="broker_trio/loss_points.cbor",
    saving=TableSaving.BEFORE_RESPONSE,
    streams=("losses",),
    repair=None,
    backup=None,  # A restored store records a loss point of its own.
)
TOPICS: Final = DeclaredTable(
    path="config/topics.json",
    saving=TableSaving.BEFORE_RESPONSE,
    streams=("topics",),
    repair=TableRepair.WAITS,
    backup=TableBackup.AFTER_LOG_END,
)
GROUPS: Final = DeclaredTable(
    path="config/subscriptionGroup.json",
    saving=TableSaving.BEFORE_RESPONSE,
    streams=("groups",),
    repair=TableRepair.WAITS,
    backup=TableBackup.AFTER_LOG_END,
)
REQUEST_MODES: Final = DeclaredTable(
    path="config/messageRequestMode.json",
    saving=TableSaving.BEFORE_RESPONSE,
    streams=("modes",),
    repair=TableRepair.WAITS,
    backup=TableBackup.BEFORE_LOG_END,
)
LIVE_SETTINGS: Final = DeclaredTable(
    path="broker_trio/live_settings.cbor",
    saving=TableSaving.BEFORE_RESPONSE,
    streams=("settings",),
    repair=TableRepair.WAITS,
    backup=TableBackup.AFTER_LOG_END,  # A shorter retention would delete what is restored.
)
CONSUMER_OFFSETS: Final = DeclaredTable(
    path="config/consumerOffset.json",
    saving=TableSaving.BEFORE_RESPONSE,
    streams=("tallies", "offsets"),
    repair=TableRepair.WAITS_WITHOUT_BAK,
    backup=TableBackup.BEFORE_LOG_END,
)
DELAY_OFFSETS: Final = DeclaredTable(
    path="config/delayOffset.json",
    saving=TableSaving.IN_BACKGROUND,
    streams=("delays",),
    repair=TableRepair.WAITS_WITHOUT_BAK,
    backup=TableBackup.BEFORE_LOG_END,
)
RETURNED_LETTERS: Final = DeclaredTable(
    path="broker_trio/returned_letters.cbor",
    saving=TableSaving.IN_BACKGROUND,
    streams=("returned",),
    repair=TableRepair.WAITS_BRIEFLY,
    backup=TableBackup.BEFORE_LOG_END,
)
BACKUP_ENDS: Final = DeclaredTable(
    path="broker_trio/backup_ends.cbor",
    saving=TableSaving.IN_BACKGROUND,
    streams=(),  # The backups report to each replica.
    repair=None,
    backup=None,
)
DELETIONS: Final = DeclaredTable(
    path=DELETIONS_PATH,
    saving=TableSaving.BY_STORE,
    streams=("deleted", "deletions"),
    repair=None,  # It is fetched earlier, since the store's recovery needs it.
    backup=TableBackup.AFTER_LOG_END,
)
DELAY_LEVELS: Final = DeclaredTable(
    path=DELAY_LEVELS_PATH,
    saving=TableSaving.BY_STORE,
    streams=(),  # Each replica takes the levels from its own settings.
    repair=None,
    backup=TableBackup.AFTER_LOG_END,
)

TABLES: Final = {
    table.path: table
    for table in (
        LOSS_POINTS,
        TOPICS,
        GROUPS,
        REQUEST_MODES,
        LIVE_SETTINGS,
        CONSUMER_OFFSETS,
        DELAY_OFFSETS,
        RETURNED_LETTERS,
        BACKUP_ENDS,
        DELETIONS,
        DELAY_LEVELS,
    )
}
"""All tables by their path, in the order in which they are saved."""
