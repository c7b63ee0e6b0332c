"""Remembers when each master of a pair last asked for its lease, and how well it was then.

A slave reads this before it takes over (T2 of docs/internals/failover-rules.md). The nameserver
only reports ages on its own clock; the slave judges them by its own settings. Nothing is saved, so
the report also says for how long this nameserver has listened. This module does no I/O.
"""

from dataclasses import dataclass
from typing import Final, final

from broker_trio.model.pair import HeardMaster, Hearing, StoreId, Vitals
from broker_trio.namesrv.pairs.epoch_table import NAMES_MAX

MASTERS_MAX: Final = 4  # of one broker name; the one that asked longest ago is dropped


@dataclass
class LastConfirmRequest:
    """Holds the last PAIR_CONFIRM of one store."""

    at: float
    vitals: Vitals
    connection: int
    closed_at: float | None = None


@final
class HeardMasters:
    """Holds the last requests by broker name and store."""

    def __init__(self, now: float) -> None:
        self._since = now
        self._names: dict[str, dict[StoreId, LastConfirmRequest]] = {}

    def asked(
        self, name: str, master: StoreId, vitals: Vitals, connection: int, now: float
    ) -> None:
        """Note a request."""
        if name not in self._names and len(self._names) >= NAMES_MAX:
            del self._names[next(iter(self._names))]
        masters = self._names.setdefault(name, {})
        masters[master] = LastConfirmRequest(now, vitals, connection)
        if len(masters) > MASTERS_MAX:
            del masters[min(masters, key=lambda one: masters[one].at)]

    def closed(self, connection: int, now: float) -> None:
        """Note the end of any connection."""
        for masters in self._names.values():
            for last in masters.values():
                if last.connection == connection:
                    last.closed_at = now

    def report(self, name: str, now: float) -> Hearing:
        """Return what this nameserver has heard of a pair."""

        def age_ms(at: float | None) -> int:
            return -1 if at is None else int((now - at) * 1_000)

        masters = {
            master: HeardMaster(age_ms(last.at), age_ms(last.closed_at), last.vitals)
            for master, last in self._names.get(name, {}).items()
        }
        return Hearing(age_ms(self._since), masters)
