"""Decides which epoch records of pairs a nameserver accepts and confirms, by the failover rules.

    start ──file──▶ knows ──────────────────────────▶ accepts (rule 1), confirms, shows the master
      └──no file──▶ forgot ──wait──▶ relearn from others ──▶ knows

A nameserver holds one epoch record for each broker name, and confirms only that record's epoch. A
master that acknowledges sends without its slave needs this confirmation from a majority of the
nameservers: that is its lease.

So a nameserver that has lost its file (`forgot`) confirms nothing until every lease that it may
have granted has expired, and then reads the records of the others (rule 15). A lost file looks the
same as one that never existed, so an operator initialises the nameservers of a new cluster with
`adopt`.

This module does no I/O. While a change is not on disk (`unsaved` is not None), nothing is
confirmed. The rules are in docs/internals/failover-rules.md.
"""

from collections.abc import Iterable, Mapping
from typing import Final

import msgspec

from broker_trio.model import pair
from broker_trio.model.pair import NO_EPOCH_RECORD, Epoch, EpochRecord

NAMES_MAX: Final = 4_096  # broker names with an epoch record
NO_FILE: Final = (
    "this nameserver has no record file: it can neither accept nor confirm epoch records"
)


class Known(msgspec.Struct, frozen=True):
    """The contents of the file: all epoch records."""

    records: dict[str, EpochRecord] = {}


class EpochTable:
    """The epoch records of one nameserver. `others`: how many further nameservers there are."""

    def __init__(self, known: Known | None, *, others: int, wait_until: float) -> None:
        """`known` is None without a file. `wait_until`: when leases given before have run out."""
        self.state = known
        self.kept = known  # what is on disk
        self.others = others
        self.wait_until = wait_until

    @property
    def forgot(self) -> bool:
        return self.state is None

    @property
    def unsaved(self) -> Known | None:
        return None if self.state is self.kept else self.state

    def saved(self, state: Known) -> None:
        """Note that these epoch records are on disk."""
        self.kept = state

    def revert(self) -> None:
        """Go back to the epoch records on disk, because newer ones could not be written."""
        self.state = self.kept

    def record(self, name: str) -> EpochRecord | None:
        """The epoch record of a broker name, on disk or not yet."""
        return None if self.state is None else self.state.records.get(name)

    def master_of(self, name: str) -> str | None:
        """The only store that routes may show as master (rule 13); None without an epoch record."""
        record = self.record(name)
        return None if record is None else record.master

    def take(self, name: str, record: EpochRecord) -> str:
        """Accept an epoch record by rule 1; return "" or the reason why not.

        Its epoch must be higher than the one held. Its master must be sure to have every
        acknowledged message, unless an operator has accepted a loss.
        """
        if self.state is None:
            return NO_FILE
        held = self.state.records.get(name, NO_EPOCH_RECORD)
        if record.epoch == held.epoch:  # The record that is held was sent again.
            return ""
        why = pair.why_not(record, held, held.epoch)
        # A pair's first record adds a broker name, and there may be no room for one more.
        if not why and held is NO_EPOCH_RECORD and len(self.state.records) >= NAMES_MAX:
            why = f"{NAMES_MAX} broker names have records here, limit {NAMES_MAX} (NAMES_MAX)"
        if not why:
            self._replace({**self.state.records, name: record})
        return why

    def confirms(self, name: str, epoch: Epoch) -> bool:
        """Whether the epoch record on disk has this epoch (rule 13)."""
        record = self.record(name)
        return self.unsaved is None and record is not None and record.epoch == epoch

    @property
    def needed(self) -> int:
        """The number of other nameservers that must be read to recover a lost file.

        They must include a member of every possible majority: both others in a cluster of three,
        and three of the four others in a cluster of five.
        """
        count = self.others + 1
        return count - pair.majority(count) + 1

    def relearn(self, responses: Iterable[Mapping[str, EpochRecord]], now: float) -> str:
        """Take the highest record of each name (rule 15); return "" or the reason why not yet.

        `responses`: the epoch records of other nameservers that have a file.
        """
        if self.state is not None:
            return ""
        if now < self.wait_until:
            return f"leases that it may have granted expire in {self.wait_until - now:.1f} s"
        tables = list(responses)
        if len(tables) < self.needed:
            return (
                f"{len(tables)} of {self.needed} other nameservers sent their epoch records: "
                "broker-trio pair adopt, if they are lost"
            )
        found = highest(tables)
        for table in tables:
            for name, record in table.items():
                newest = found[name]
                if newest.epoch > record.epoch and not pair.meets_floor(newest, record):
                    return (
                        f"{name}: epochs {record.epoch} and {newest.epoch} conflict, and this "
                        "nameserver cannot know which one it had accepted"
                    )
        self._replace(found)
        return ""

    def adopt(self, records: Mapping[str, EpochRecord]) -> str:
        """Take an operator's records: in a new cluster, or after too many files were lost."""
        if self.state is not None:
            return "this nameserver did not lose its epoch records: there is nothing to adopt"
        self._replace(dict(records))
        return ""

    def _replace(self, records: dict[str, EpochRecord]) -> None:
        self.state = Known(records)


def highest(tables: Iterable[Mapping[str, EpochRecord]]) -> dict[str, EpochRecord]:
    """For each broker name the epoch record with the highest epoch."""
    found: dict[str, EpochRecord] = {}
    for table in tables:
        for name, record in table.items():
            if name not in found or record.epoch > found[name].epoch:
                found[name] = record
    return found
