"""Holds all accounts of a cluster in a table that merges with others in any order. Does no I/O.

Each row has a timestamp. A deletion is a row as well (a tombstone), so that an older table cannot
bring back what was deleted.
"""

from collections.abc import Iterable, Mapping
from functools import reduce
from hashlib import sha256
from operator import xor
from typing import Final, final

import msgspec

from broker_trio.model.access.account import ACCOUNTS_MAX, TABLE_BYTES_MAX, Account, check_account
from broker_trio.model.access.policy import PolicyEntry, read_entry
from broker_trio.model.errors import TooLarge
from broker_trio.wire.access.rows import BUCKETS, AccountRow, RowKey, RowValue, make_row

DAY_MS: Final = 86_400_000
DELETIONS_KEPT_MS: Final = 400 * DAY_MS
MERGED_BYTES_MAX: Final = 4 * TABLE_BYTES_MAX  # tables that are each within the limit must merge


@final
class AccountTable:
    """All accounts of a cluster, as rows that merge in any order.

    `version` grows with each change. `size` is the bytes of all rows.
    """

    def __init__(self) -> None:
        self.buckets: list[dict[RowKey, AccountRow]] = [{} for _ in range(BUCKETS)]
        self.digests = [0] * BUCKETS
        self.version = self.size = 0
        self._accounts: dict[str, Account] = {}  # without their entries
        self._entries: dict[str, dict[RowKey, PolicyEntry]] = {}
        self._highest_ms = self._forgotten_ms = 0

    @property
    def count(self) -> int:
        return len(self._accounts)

    @property
    def fingerprint(self) -> int:
        """32 bits that are equal for equal tables."""
        return reduce(xor, self.digests) & 0xFFFFFFFF

    def names(self) -> list[str]:
        return sorted(self._accounts)

    def get(self, name: str) -> Account | None:
        """The account with its entries."""
        account = self._accounts.get(name)
        entries = self._entries.get(name, {})
        if account is None:
            return None
        return msgspec.structs.replace(account, entries=tuple(map(entries.get, sorted(entries))))

    def put(self, account: Account, now_ms: int) -> bool:
        """Create or replace an account and all its entries. Return whether anything changed.

        Raises `ValueError`, with a text for the user, and changes nothing then.
        """
        if account.name not in self._accounts and self.count >= ACCOUNTS_MAX:
            raise ValueError(f"there are {self.count} accounts, limit {ACCOUNTS_MAX}")
        dropped = dict.fromkeys(self._entries.get(account.name, ()))
        rows = self._changes(dropped | _values_of(account), now_ms)
        added = sum(len(row.data) for row in rows if self._value(row.key) is None)
        if added and self.size + added > TABLE_BYTES_MAX:
            raise ValueError(f"the accounts take {self.size} bytes, limit {TABLE_BYTES_MAX}")
        return self.merge(rows)

    def delete(self, name: str, now_ms: int) -> bool:
        """Delete the account and its entries; whether there were any."""
        keys = [(name, "", ""), *self._entries.get(name, ())]
        return self.merge(self._changes(dict.fromkeys(keys), now_ms))

    def seed(self, account: Account) -> None:
        """Add an initial account.

        Its rows have the timestamp 0, so they are equal on all servers, and any change wins.
        """
        self.merge(make_row(key, value, 0, 0) for key, value in _values_of(account).items())

    def merge(self, rows: Iterable[AccountRow]) -> bool:
        """Adopt the rows that supersede ours, and return whether any did. Raises `TooLarge`."""
        before = self.version
        for row in rows:
            known = self._row(row.key)
            if known is not None:
                if row <= known:
                    continue
                self._remove(known)
            elif self.size > MERGED_BYTES_MAX:
                raise TooLarge(f"the accounts take {self.size} bytes, limit {MERGED_BYTES_MAX}")
            if not self._is_forgotten(row):
                self._add(row)
        return self.version != before

    def forget_deletions(self, now_ms: int) -> None:
        """Drop old deletions. All servers do so at midnight UTC, so their tables stay equal."""
        until_ms = now_ms - now_ms % DAY_MS - DELETIONS_KEPT_MS
        if until_ms != self._forgotten_ms:
            self._forgotten_ms = until_ms
            for row in filter(self._is_forgotten, self.rows()):
                self._remove(row)

    def rows(self, buckets: Iterable[int] = range(BUCKETS)) -> list[AccountRow]:
        return [row for index in buckets for row in self.buckets[index].values()]

    def _is_forgotten(self, row: AccountRow) -> bool:
        return row.value is None and row.stamp_ms < self._forgotten_ms

    def _row(self, key: RowKey) -> AccountRow | None:
        return self.buckets[_bucket_of(key)].get(key)

    def _value(self, key: RowKey) -> RowValue:
        row = self._row(key)
        return None if row is None else row.value

    def _changes(self, wanted: Mapping[RowKey, RowValue], now_ms: int) -> list[AccountRow]:
        stamp_ms = max(now_ms, self._highest_ms + 1)
        rows = []
        for key, value in wanted.items():
            if value != self._value(key):
                known = self._row(key)
                born_ms = stamp_ms
                if isinstance(value, Account) and known is not None and known.value is not None:
                    born_ms = known.born_ms
                rows.append(make_row(key, value, born_ms, stamp_ms))
        return rows

    def _add(self, row: AccountRow) -> None:
        self._toggle(row)[row.key] = row
        self.size += len(row.data)
        self._highest_ms = max(self._highest_ms, row.born_ms, row.stamp_ms)
        if isinstance(row.value, Account):
            self._accounts[row.key[0]] = row.value
        elif row.value is not None:
            self._entries.setdefault(row.key[0], {})[row.key] = row.value

    def _remove(self, row: AccountRow) -> None:
        name = row.key[0]
        del self._toggle(row)[row.key]
        self.size -= len(row.data)
        if isinstance(row.value, Account):
            del self._accounts[name]
        elif row.value is not None:
            del self._entries[name][row.key]
            if not self._entries[name]:
                del self._entries[name]

    def _toggle(self, row: AccountRow) -> dict[RowKey, AccountRow]:
        """Put the row into the digest of its bucket, or take it out; returns that bucket."""
        index = _bucket_of(row.key)
        self.digests[index] ^= int.from_bytes(sha256(row.data).digest()[:8])
        self.version += 1
        return self.buckets[index]


def _bucket_of(key: RowKey) -> int:
    """Return a row's bucket. An account's rows share one, so no Allow arrives before its Deny."""
    return sha256(key[0].encode()).digest()[0] % BUCKETS


def _values_of(account: Account) -> dict[RowKey, RowValue]:
    """The checked values of an account's rows; of two entries with one key the later counts."""
    checked = (read_entry(*msgspec.structs.astuple(entry)) for entry in account.entries)
    entries = {(account.name, entry.type, entry.resource): entry for entry in checked}
    check_account(msgspec.structs.replace(account, entries=tuple(entries.values())))
    values: dict[RowKey, RowValue] = dict(entries.items())
    values[account.name, "", ""] = msgspec.structs.replace(account, entries=())
    return values
