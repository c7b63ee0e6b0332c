"""Decides who has signed a request and whether an account has a right. Does no I/O.

`AccessGate` asks this for each request. A `Need` is one right that a request requires: any of some
actions on a resource, such as Pub on `Topic:orders`. A `Super` account has every right except
`CLUSTER_WORK`, which belongs to the account that the cluster's own servers sign with.
"""

from collections.abc import Sequence
from hmac import compare_digest
from typing import Final, NamedTuple, final

from broker_trio.access.secret_file import SigningFile
from broker_trio.access.table import AccountTable
from broker_trio.model.access.account import CLUSTER_USER, Account
from broker_trio.model.access.policy import Need, deciding
from broker_trio.model.access.secret import Secret
from broker_trio.wire.access.rights import CLUSTER_WORK
from broker_trio.wire.access.signing import SigningKey

DECISIONS_MAX: Final = 10_000
RESOURCE_CHARS_MAX: Final = 300  # A longer resource cannot exist, so its decision is not cached.

Keys = Sequence[tuple[Secret, SigningKey]]
_CLUSTER_ACCOUNT: Final = Account(CLUSTER_USER, type="Super", sees_secrets=True)
_DUMMY: Final = SigningKey(Secret(""))


class ActiveAccount(NamedTuple):
    """An enabled account with the keys of its secret and its old secret."""

    account: Account
    keys: Keys


@final
class RightsJudge:
    """Looks up enabled accounts and checks their rights.

    Keys and decisions are cached until the table changes. Signatures are never cached.
    """

    def __init__(self, table: AccountTable, identity: SigningFile) -> None:
        self._table = table
        self._identity = identity
        self._version = table.version
        self._active: dict[str, ActiveAccount] = {}
        self._decisions: dict[tuple[str, str, Need], bool] = {}

    def active(self, name: str) -> ActiveAccount | None:
        """The account, unless it is unknown or disabled."""
        if self._version != self._table.version:
            self._version = self._table.version
            self._active = {}
            self._decisions = {}
        found = self._active.get(name)
        if found is not None:
            return found
        if name == CLUSTER_USER:
            return ActiveAccount(_CLUSTER_ACCOUNT, self._identity.keys)
        account = self._table.get(name)
        if account is None or account.status != "enable":
            return None
        keys = [(one, SigningKey(one)) for one in (account.secret, account.old_secret) if one]
        found = self._active[name] = ActiveAccount(account, keys)
        return found

    def lacking(self, account: Account, needs: Sequence[Need], host: str) -> Need | None:
        """The first need that is not met. `account` comes from `active`, with no await since."""
        if account.type == "Super":
            return (
                CLUSTER_WORK if account is not _CLUSTER_ACCOUNT and CLUSTER_WORK in needs else None
            )
        for need in needs:
            allowed = self._decisions.get((account.name, host, need))
            if not (self._decide(account, need, host) if allowed is None else allowed):
                return need
        return None

    def _decide(self, account: Account, need: Need, host: str) -> bool:
        entry = deciding(account.entries, need, host) if need.actions else None
        allowed = entry is not None and entry.decision == "Allow"
        if len(self._decisions) >= DECISIONS_MAX:
            self._decisions.clear()
        if len(need.resource) <= RESOURCE_CHARS_MAX:
            self._decisions[account.name, host, need] = allowed
        return allowed


def signed_with(keys: Keys, fields: bytes, body: bytes, signature: bytes) -> Secret | None:
    """Return the secret that made the signature, or None.

    A failure computes at least two signatures, so its timing does not reveal whether the account
    exists.
    """
    for secret, key in keys:
        if compare_digest(key.signature(fields, body), signature):
            return secret
    for _ in range(len(keys), 2):
        compare_digest(_DUMMY.signature(fields, body), signature)
    return None
