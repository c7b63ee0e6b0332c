"""Remembers when each pair's master last requested its lease, and the health that it reported.

A slave reads this before an automatic failover (T2 of docs/internals/failover-rules.md). The
nameserver only reports ages on its own clock, and the slave compares them with its own timeouts.
Nothing is saved, so the report also says how long this nameserver has been running. This module
does no I/O.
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
        """Record a lease request (PAIR_CONFIRM) of the store `master`."""
        if name not in self._names and len(self._names) >= NAMES_MAX:
            del self._names[next(iter(self._names))]
        masters = self._names.setdefault(name, {})
        masters[master] = LastConfirmRequest(now, vitals, connection)
        if len(masters) > MASTERS_MAX:
            del masters[min(masters, key=lambda one: masters[one].at)]

    def closed(self, connection: int, now: float) -> None:
        """Record that a connection has closed, if a master's last lease request came over it."""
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
