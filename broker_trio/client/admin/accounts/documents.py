"""Reads, writes and compares accounts in the form in which an inventory lists them.

    {"name": "shop", "secret": "…", "allow": [{"topic": "orders", "actions": ["Pub"]}]}

Such a dict is an *account document*, and each item of its `allow` or `deny` is an entry. The
inventory is Ansible's; `mq.admin.accounts.apply` takes the same form.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any

import msgspec

from broker_trio.client.errors import InvalidArgument
from broker_trio.model.access.account import (
    ACCOUNT_STATUSES,
    ACCOUNT_TYPES,
    Account,
    check_account,
    check_account_name,
)
from broker_trio.model.access.policy import PolicyEntry, read_choice, read_entry
from broker_trio.model.access.secret import Secret

AccountLike = Account | Mapping[str, Any]


class _EntryDocument(msgspec.Struct, forbid_unknown_fields=True):
    actions: list[str]
    topic: str = ""
    group: str = ""
    cluster: str = ""
    resource: str = ""
    source_ips: list[str] = []
    policy: str = "Custom"


class _AccountDocument(msgspec.Struct, forbid_unknown_fields=True):
    name: str
    secret: str | None = None
    old_secret: str | None = None
    type: str = "Normal"
    status: str = "enable"
    sees_secrets: bool = False
    allow: list[_EntryDocument] = []
    deny: list[_EntryDocument] = []


def read_accounts(documents: Iterable[AccountLike]) -> list[Account]:
    """The accounts of a list; they may lack their secrets. Raises `InvalidArgument`."""
    if isinstance(documents, str | Mapping) or not isinstance(documents, Iterable):
        raise InvalidArgument('accounts are a list, as [{"name": "shop", "secret": "…"}]')
    accounts = []
    for number, one in enumerate(documents, 1):
        try:
            accounts.append(one if isinstance(one, Account) else _read_account(one))
        except (ValueError, msgspec.ValidationError) as error:
            name = one.get("name", number) if isinstance(one, Mapping) else number
            raise InvalidArgument(f"account {name!r}: {error}") from error
    for name, count in Counter(account.name for account in accounts).items():
        if count > 1:
            raise InvalidArgument(f"account {name!r} is listed {count} times: keep one")
    return accounts


def check_complete(account: Account) -> None:
    """Raises `InvalidArgument` for an account that cannot be created."""
    try:
        check_account(account)
    except ValueError as error:
        raise InvalidArgument(f"account {account.name!r}: {error}") from error


def _read_account(document: Mapping[str, Any]) -> Account:
    found = msgspec.convert(document, _AccountDocument)
    check_account_name(found.name)
    entries = [_read_entry(one, "Allow") for one in found.allow]
    entries += [_read_entry(one, "Deny") for one in found.deny]
    for (_, resource), count in Counter(map(entry_key, entries)).items():
        if count > 1:
            raise ValueError(f"{resource} has {count} entries: write one, with all its actions")
    return Account(
        found.name,
        None if found.secret is None else Secret(found.secret),
        tuple(entries),
        read_choice("type", found.type, ACCOUNT_TYPES),
        read_choice("status", found.status, ACCOUNT_STATUSES),
        Secret(found.old_secret) if found.old_secret else None,
        found.sees_secrets,
    )


def _read_entry(entry: _EntryDocument, decision: str) -> PolicyEntry:
    names = {"Topic:": entry.topic, "Group:": entry.group, "Cluster:": entry.cluster}
    resources = [kind + name for kind, name in {**names, "": entry.resource}.items() if name]
    if len(resources) != 1:
        raise ValueError("each entry names exactly one of topic, group, cluster and resource")
    return read_entry(resources[0], entry.actions, entry.source_ips, decision, entry.policy)


def document_of(account: Account, *, with_secrets: bool = False) -> dict[str, Any]:
    """The account as `read_accounts` reads it."""
    secrets = {"secret": account.secret, "old_secret": account.old_secret} if with_secrets else {}
    return {
        "name": account.name,
        **{key: secret.reveal() for key, secret in secrets.items() if secret is not None},
        "type": account.type,
        "status": account.status,
        "sees_secrets": account.sees_secrets,
        "allow": [_entry_document(one) for one in account.entries if one.decision == "Allow"],
        "deny": [_entry_document(one) for one in account.entries if one.decision == "Deny"],
    }


def _entry_document(entry: PolicyEntry) -> dict[str, Any]:
    return {
        "resource": entry.resource,
        "actions": list(entry.actions),
        "source_ips": list(entry.source_ips),
        "policy": entry.type,
    }


def entry_key(entry: PolicyEntry) -> tuple[str, str]:
    """Return the key of an entry. An account has at most one entry for each key."""
    return entry.type, entry.resource


def entry_text(entry: PolicyEntry) -> str:
    """Describe an entry, as in `allow Topic:orders Pub Sub from 10.30.4.0/24`."""
    sources = ["from", *entry.source_ips] if entry.source_ips else []
    default = ["by default"] if entry.type == "Default" else []
    return " ".join([entry.decision.lower(), entry.resource, *entry.actions, *sources, *default])


def differences(present: Account, wanted: Account) -> list[str]:
    """The changes from one account to the other. Secrets are compared only if both are known."""
    found = [
        f"{name} {getattr(wanted, name)}"
        for name in ("type", "status", "sees_secrets")
        if getattr(present, name) != getattr(wanted, name)
    ]
    if present.secret is not None and wanted.secret is not None:
        names = ("secret", "old_secret")
        found += [name for name in names if getattr(present, name) != getattr(wanted, name)]
    found += [entry_text(one) for one in wanted.entries if one not in present.entries]
    changed = [one for one in present.entries if one not in wanted.entries]
    gone = [one for one in changed if not any(_widens(new, one) for new in wanted.entries)]
    return found + [f"no longer {entry_text(one)}" for one in gone]


def _widens(new: PolicyEntry, old: PolicyEntry) -> bool:
    """Whether `new` equals `old`, except that it may name more actions."""
    is_alike = msgspec.structs.replace(old, actions=new.actions) == new
    return is_alike and set(old.actions) <= set(new.actions)
