"""Encodes the rows of the table of accounts, and ACCOUNTS (26201), by which tables are merged.

Every server has the table. An *account row* is one account or one entry of its policy. Rows are
hashed into *buckets* with a digest each, so that two servers send each other only the buckets that
differ.

    row      [name, policy type, resource, born_ms, stamp_ms, value]
    value    an account's {secret, old_secret, type, status, sees_secrets} if the resource is empty,
             else an entry's {actions, source_ips, decision}; null once it is deleted

Rows are CBOR. They are encoded once, by the server that writes them, and are then forwarded and
stored as those bytes, so that members of a later version survive.
"""

from typing import Annotated, Any, Final, NamedTuple

import msgspec

from broker_trio.model.access.account import (
    TABLE_BYTES_MAX,
    Account,
    AccountStatus,
    AccountType,
    check_account,
    check_account_name,
)
from broker_trio.model.access.policy import PolicyEntry, read_entry
from broker_trio.model.access.secret import Secret
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.wire import cbor

BUCKETS: Final = 64
ROW_BYTES_MAX: Final = 8 << 10

RowKey = tuple[str, str, str]
RowValue = Account | PolicyEntry | None
_Stamp = Annotated[int, msgspec.Meta(ge=0, le=2**62)]
_Layout = tuple[str, str, str, _Stamp, _Stamp, dict[str, Any] | None]


class AccountRow(NamedTuple):
    """An account without its entries, or one entry. Of two with one key the greater row wins.

    Rows compare by `born_ms`, then by `stamp_ms`. A change of an account keeps `born_ms`, so a
    concurrent deletion wins over it.
    """

    born_ms: int  # when the account was created; for an entry or a deletion, equal to `stamp_ms`
    stamp_ms: int  # when this row was written
    data: bytes  # the encoded row
    key: RowKey
    value: RowValue

    def __repr__(self) -> str:
        return f"AccountRow({self.key}, {self.born_ms}, {self.stamp_ms}, {self.value})"


class _StoredAccount(msgspec.Struct):
    secret: str
    old_secret: str
    type: AccountType
    status: AccountStatus
    sees_secrets: bool


class _StoredEntry(msgspec.Struct):
    actions: tuple[str, ...]
    source_ips: tuple[str, ...]
    decision: str


class TableExchange(msgspec.Struct, frozen=True):
    """The body of ACCOUNTS, both ways. `buckets` has the sender's digests after its merge.

    Every server sends it to each nameserver that it knows, every few seconds and after a change.
    A response's `entries` are all rows of the buckets in `whole`; a request's are those that the
    last response lacked.
    """

    buckets: Annotated[list[int], msgspec.Meta(min_length=BUCKETS, max_length=BUCKETS)]
    is_complete: bool  # the sender has the cluster's table, and is not still waiting for it
    entries: list[bytes] = []
    whole: frozenset[Annotated[int, msgspec.Meta(ge=0, lt=BUCKETS)]] = frozenset()


def make_row(key: RowKey, value: RowValue, born_ms: int, stamp_ms: int) -> AccountRow:
    stored: _StoredAccount | _StoredEntry | None = None
    if isinstance(value, Account):
        secret, old = (one.reveal() if one else "" for one in (value.secret, value.old_secret))
        stored = _StoredAccount(secret, old, value.type, value.status, value.sees_secrets)
    elif value is not None:
        stored = _StoredEntry(value.actions, value.source_ips, value.decision)
    data = cbor.dumps([*key, born_ms, stamp_ms, msgspec.to_builtins(stored)])
    return AccountRow(born_ms, stamp_ms, data, key, value)


def decode_row(data: bytes) -> AccountRow:
    """Decode one row of the table of accounts.

    Raises `RemoteProtocolError`, also for a value that no request could have written.
    """
    if len(data) > ROW_BYTES_MAX:
        raise RemoteProtocolError(f"a row of {len(data)} bytes, limit {ROW_BYTES_MAX}")
    try:
        name, kind, resource, born_ms, stamp_ms, tree = msgspec.convert(cbor.loads(data), _Layout)
        check_account_name(name)
        key = (name, kind, resource)
        value = None if tree is None else _value(key, tree)
    except (msgspec.ValidationError, ValueError) as error:
        raise RemoteProtocolError(f"a row of the accounts: {error}") from None
    return AccountRow(born_ms, stamp_ms, data, key, value)


def _value(key: RowKey, tree: dict[str, Any]) -> Account | PolicyEntry:
    name, kind, resource = key
    if kind or resource:
        stored = msgspec.convert(tree, _StoredEntry)
        entry = read_entry(resource, stored.actions, stored.source_ips, stored.decision, kind)
        if (entry.type, entry.resource) != (kind, resource):
            raise ValueError(f"{kind} {resource} is not in its usual spelling")
        return entry
    one = msgspec.convert(tree, _StoredAccount)
    secret, old = (Secret(text) if text else None for text in (one.secret, one.old_secret))
    account = Account(name, secret, (), one.type, one.status, old, one.sees_secrets)
    check_account(account)
    return account


def encode_exchange(exchange: TableExchange) -> bytes:
    return cbor.dumps(msgspec.to_builtins(exchange, builtin_types=(bytes,)))


def decode_exchange(data: bytes) -> TableExchange:
    """Decode what two servers exchange of their accounts. Raises `RemoteProtocolError`."""
    if len(data) > TABLE_BYTES_MAX:
        raise RemoteProtocolError(f"a body of {len(data)} bytes, limit {TABLE_BYTES_MAX}")
    try:
        return msgspec.convert(cbor.loads(data), TableExchange, builtin_types=(bytes,))
    except msgspec.ValidationError as error:
        raise RemoteProtocolError(f"ACCOUNTS: {error}") from None
