"""Defines an account, the reserved names, and the limits of the table of accounts."""

import re
from typing import Final, Literal, get_args

import msgspec

from broker_trio.model.access.policy import PolicyEntry
from broker_trio.model.access.secret import Secret, check_secret

AccountType = Literal["Super", "Normal"]
AccountStatus = Literal["enable", "disable"]
ACCOUNT_TYPES: Final[tuple[AccountType, ...]] = get_args(AccountType)
ACCOUNT_STATUSES: Final[tuple[AccountStatus, ...]] = get_args(AccountStatus)

# The servers of a cluster sign with this name; it is in no table.
CLUSTER_USER: Final = "broker-trio"
ANONYMOUS: Final = "anonymous"  # the account of requests without a signature, if it exists

ACCOUNTS_MAX: Final = 10_000
ENTRIES_MAX: Final = 256  # policy entries per account
TABLE_BYTES_MAX: Final = 8 << 20
NAME_CHARS_MAX: Final = 128
_NAME: Final = re.compile(rf"(?:(?![:,/])[!-~]){{1,{NAME_CHARS_MAX}}}")


class Account(msgspec.Struct, frozen=True):
    """An account with its policy. During a rotation, `old_secret` is accepted too.

    A `Super` account is an administrator and needs no entries. `sees_secrets` lets it read the
    secrets of accounts. `secret` is None for `anonymous`, and where a reader may not see it.
    """

    name: str
    secret: Secret | None = None
    entries: tuple[PolicyEntry, ...] = ()
    type: AccountType = "Normal"
    status: AccountStatus = "enable"
    old_secret: Secret | None = None
    sees_secrets: bool = False


def check_account_name(name: str) -> None:
    """Raise `ValueError`, with a text for the user, for a name that no account may have."""
    if _NAME.fullmatch(name) is None:
        raise ValueError(
            f"{name[:NAME_CHARS_MAX]!r} is not a valid account name: write 1 to {NAME_CHARS_MAX} "
            "printable ASCII characters without space, colon, comma and slash"
        )
    if name == CLUSTER_USER:
        raise ValueError(
            f"the name {CLUSTER_USER} is reserved for the cluster's own servers: choose another"
        )


def check_account(account: Account) -> None:
    """Raise `ValueError`, with a text for the user, for an account that no table may hold."""
    check_account_name(account.name)
    secrets = [one for one in (account.secret, account.old_secret) if one is not None]
    if account.name == ANONYMOUS:
        if secrets or account.type == "Super" or account.sees_secrets:
            raise ValueError(f"{ANONYMOUS} has no secret, sees none, and cannot be Super")
    elif account.secret is None:
        raise ValueError(f"the account {account.name} needs a secret")
    for secret in secrets:
        check_secret(secret)
    if len(account.entries) > ENTRIES_MAX:
        raise ValueError(f"{account.name} has {len(account.entries)} entries, limit {ENTRIES_MAX}")
