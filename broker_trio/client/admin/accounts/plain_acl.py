"""Translates the accounts in the `plain_acl.yml` of RocketMQ 4.

topicPerms, groupPerms                 Custom entries
defaultTopicPerm, defaultGroupPerm     Default entries for Topic:* and Group:*
admin: true                            an account of type Super
globalWhiteRemoteAddresses             the account `anonymous`, for these addresses
"""

import re
from collections.abc import Iterator
from ipaddress import IPv4Address, summarize_address_range
from typing import Final

import msgspec

from broker_trio.client.errors import InvalidArgument
from broker_trio.model.access.account import ANONYMOUS, Account
from broker_trio.model.access.policy import PolicyEntry, read_choice, read_entry
from broker_trio.model.access.secret import Secret

_RANGE: Final = re.compile(r"((?:\d+\.){0,3})(?:\*|(\d+)-(\d+))(?:\.\*)*")
_CHOICE: Final = re.compile(r"([^{}]+)\{([^{}]+)\}")


class _PlainAccount(msgspec.Struct, rename="camel", forbid_unknown_fields=True):
    access_key: str
    secret_key: str
    white_remote_address: str = ""
    admin: bool = False
    default_topic_perm: str = "DENY"
    default_group_perm: str = "DENY"
    topic_perms: list[str] = []
    group_perms: list[str] = []


class _PlainAcl(msgspec.Struct, rename="camel"):
    global_white_remote_addresses: list[str] = []
    accounts: list[_PlainAccount] = []


def read_plain_acl(tree: object) -> tuple[list[Account], list[str]]:
    """The accounts of the file's YAML tree, and notes on what will differ from RocketMQ 4.

    Raises `InvalidArgument`.
    """
    try:
        acl = msgspec.convert(_without_empty(tree), _PlainAcl, strict=False)
        accounts = [_account(one) for one in acl.accounts]
        if white := [one for text in acl.global_white_remote_addresses for one in _networks(text)]:
            accounts.append(Account(ANONYMOUS, entries=(read_entry("*", ["All"], white),)))
    except (ValueError, msgspec.ValidationError) as error:
        raise InvalidArgument(str(error)) from error
    if not accounts:
        raise InvalidArgument("it has neither accounts nor globalWhiteRemoteAddresses")
    return accounts, [note for one in acl.accounts for note in _notes(one)]


def _without_empty(tree: object) -> object:
    """The tree without keys that have no value, which such files often hold."""
    if isinstance(tree, dict):
        empty = (None, "", "null", "~")
        return {key: _without_empty(value) for key, value in tree.items() if value not in empty}
    return [_without_empty(one) for one in tree] if isinstance(tree, list) else tree


def _notes(plain: _PlainAccount) -> Iterator[str]:
    name = plain.access_key
    if plain.white_remote_address:
        yield f"{name} needs its secret and its rights also from {plain.white_remote_address}"
    if plain.admin:
        yield f"{name} is an administrator: it has every right, and needs TLS"


def _account(plain: _PlainAccount) -> Account:
    entries = (
        *_entries("Topic", plain.default_topic_perm, plain.topic_perms),
        *_entries("Group", plain.default_group_perm, plain.group_perms),
    )
    secret = Secret(plain.secret_key)
    return Account(plain.access_key, secret, entries, "Super" if plain.admin else "Normal")


def _entries(kind: str, default: str, lines: list[str]) -> Iterator[PolicyEntry]:
    if by_default := _actions(default):
        yield read_entry(f"{kind}:*", by_default, policy_type="Default")
    perms = {name.strip(): perm for name, _, perm in (line.partition("=") for line in lines)}
    for name, perm in perms.items():
        if "*" in name or not perm:  # RocketMQ 4 has no patterns, so a star would widen the right
            raise ValueError(f"{name!r} needs a full name and a permission, such as orders=PUB")
        resource, actions = f"{kind}:{name}", _actions(perm)
        yield read_entry(resource, actions or ["All"], decision="Allow" if actions else "Deny")
        if actions and by_default - actions:  # in RocketMQ 4 a named right replaces the default
            yield read_entry(resource, by_default - actions, (), "Deny", "Default")


def _actions(perm: str) -> set[str]:
    words = {read_choice("permission", word, ("PUB", "SUB", "DENY")) for word in perm.split("|")}
    return set() if "DENY" in words else words


def _networks(pattern: str) -> list[str]:
    """The networks of `10.1.*.*`, `10.1.2.1-20`, `10.1.2.{1,7}` or `10.1.2.1,10.1.2.7`."""
    if found := _CHOICE.fullmatch(pattern):
        return [found[1] + last.strip() for last in found[2].split(",")]
    if found := _RANGE.fullmatch(pattern):
        rest = 3 - found[1].count(".")
        first = IPv4Address(found[1] + (found[2] or "0") + ".0" * rest)
        last = IPv4Address(found[1] + (found[3] or "255") + ".255" * rest)
        return [str(network) for network in summarize_address_range(first, last)]
    return pattern.split(",")
