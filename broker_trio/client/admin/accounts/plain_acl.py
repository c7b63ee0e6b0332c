"""Translates the `plain_acl.yml` of RocketMQ 4 into our accounts, for `broker-trio account import`.

topicPerms, groupPerms                 Custom entries
defaultTopicPerm, defaultGroupPerm     Default entries for Topic:* and Group:*
admin: true                            an account of type Super
globalWhiteRemoteAddresses             the account `anonymous`, for these addresses

Whatever RocketMQ 4 accepts is read as it reads it, and a note names each part that is weak, has no
effect there, or cannot be kept here. No right becomes wider than it was.
"""

import re
from collections.abc import Iterator
from ipaddress import ip_address, summarize_address_range
from typing import Final

import msgspec

from broker_trio.client.admin.accounts.documents import entry_key, entry_text
from broker_trio.client.errors import InvalidArgument
from broker_trio.model.access.account import ANONYMOUS, Account, check_account
from broker_trio.model.access.policy import SOURCES_MAX, PolicyEntry, read_entry
from broker_trio.model.access.secret import SECRET_CHARS_ADVISED, Secret
from broker_trio.model.parse.words import read_boolean

_RANGE: Final = re.compile(r"((?:\d+\.){1,3})(?:\*|(\d+)-(\d+))((?:\.[^.]+)*)")
_RANGE_V6: Final = re.compile(r"([0-9a-fA-F:]*:)(?:\*|([0-9a-fA-F]+)-([0-9a-fA-F]+)(:\*)?)")
_CHOICE: Final = re.compile(r"([^{}]+)\{([^{}]+)\}")
_ANY: Final = {"*": "0.0.0.0/0", "*.*.*.*": "0.0.0.0/0", "*:*:*:*:*:*:*:*": "::/0"}
_PERMISSIONS: Final = ("PUB", "SUB", "PUB|SUB", "SUB|PUB", "DENY")


class _PlainAccount(msgspec.Struct, rename="camel"):
    access_key: str
    secret_key: str
    white_remote_address: str = ""
    admin: str | bool = False
    default_topic_perm: str = "DENY"
    default_group_perm: str = "DENY"
    topic_perms: list[str] = []
    group_perms: list[str] = []


class _PlainAcl(msgspec.Struct, rename="camel"):
    global_white_remote_addresses: list[str] = []
    accounts: list[dict[str, object]] = []


def read_plain_acl(tree: object) -> tuple[list[Account], list[str]]:
    """The accounts of the file's YAML tree, and notes on what is weak or differs from RocketMQ 4.

    Raises `InvalidArgument`.
    """
    notes: list[str] = []
    try:
        acl = msgspec.convert(_drop_empty_values(tree), _PlainAcl, strict=False)
        accounts = _accounts(acl.accounts, notes)
        patterns = acl.global_white_remote_addresses
        white = {one for pattern in patterns for one in _networks(pattern.strip(), notes)}
        if len(white) > SOURCES_MAX:
            notes.append(f"the white list is NOT imported: it has over {SOURCES_MAX} networks")
        elif white:
            accounts.append(Account(ANONYMOUS, entries=(read_entry("*", ["All"], white),)))
    except (ValueError, msgspec.ValidationError) as error:
        raise InvalidArgument(str(error)) from error
    if not accounts:
        problem = "it has neither accounts nor globalWhiteRemoteAddresses"
        raise InvalidArgument("; ".join(notes) or problem)
    return accounts, notes


def join_white_lists(present: Account | None, imported: Account) -> Account:
    """The account `anonymous` with a further white list. Raises `InvalidArgument`."""
    if present is None:
        return imported
    (white,) = imported.entries
    entries = {entry_key(one): one for one in present.entries}
    old = entries.get(entry_key(white), white)
    if (old.decision, old.actions) != (white.decision, white.actions):
        raise InvalidArgument(
            f"{ANONYMOUS} has `{entry_text(old)}`, but the white list needs that resource's only "
            "entry: remove the entry or the white list"
        )
    # An entry without addresses admits every client already.
    sources = {*old.source_ips, *white.source_ips} if old.source_ips else set()
    if len(sources) > SOURCES_MAX:
        raise InvalidArgument(
            f"the white lists have {len(sources)} networks together, limit {SOURCES_MAX}: "
            "write fewer and wider ones"
        )
    entries[entry_key(white)] = read_entry(white.resource, white.actions, sources)
    return msgspec.structs.replace(present, entries=tuple(entries.values()))


def _drop_empty_values(tree: object) -> object:
    """The tree without keys and items that have no value, which such files often hold."""
    if isinstance(tree, dict):
        return {key: _drop_empty_values(value) for key, value in tree.items() if _has_value(value)}
    if isinstance(tree, list):
        return [_drop_empty_values(one) for one in tree if _has_value(one)]
    return tree


def _has_value(value: object) -> bool:
    return (value.strip() if isinstance(value, str) else value) not in (None, "", "null", "~")


def _accounts(documents: list[dict[str, object]], notes: list[str]) -> list[Account]:
    accounts: dict[str, Account] = {}
    known = {field.encode_name for field in msgspec.structs.fields(_PlainAccount)}
    for document in documents:
        plain = msgspec.convert(document, _PlainAccount, strict=False)
        name = plain.access_key
        if name in accounts:
            notes.append(f"{name} is listed again; as in RocketMQ 4, the first one counts")
            continue
        notes += [f"{name} has the unknown key {key}" for key in sorted(document.keys() - known)]
        account = _account(plain, notes)
        try:
            check_account(account)
        except ValueError as error:
            notes.append(f"{name} is NOT imported: {error}")
        else:
            accounts[name] = account
    return list(accounts.values())


def _account(plain: _PlainAccount, notes: list[str]) -> Account:
    name = plain.access_key
    is_admin = read_boolean(plain.admin)
    own = list[str]()
    entries = (
        *_entries("Topic", plain.default_topic_perm, plain.topic_perms, own),
        *_entries("Group", plain.default_group_perm, plain.group_perms, own),
    )
    if len(plain.secret_key) < SECRET_CHARS_ADVISED:
        own.append(f"has a weak secret: change it for {SECRET_CHARS_ADVISED} characters or more")
    if plain.white_remote_address:
        own.append(f"needs its secret and its rights also from {plain.white_remote_address}")
    if is_admin:
        own.append("is an administrator: it has every right, and needs TLS")
    notes += [f"{name} {note}" for note in own]
    return Account(name, Secret(plain.secret_key), entries, "Super" if is_admin else "Normal")


def _entries(kind: str, default: str, lines: list[str], notes: list[str]) -> Iterator[PolicyEntry]:
    """Yield the entries for an account's topics or groups, from lines such as `orders=PUB`.

    In RocketMQ 4 a named permission replaces the default, while here both would apply. So the rest
    of the default is denied: with the default PUB|SUB, `orders=PUB` allows Pub and denies Sub.
    `orders=DENY` denies all actions.
    """
    if by_default := _actions(default, notes):
        yield read_entry(f"{kind}:*", by_default, policy_type="Default")
    perms = {name.strip(): perm for name, _, perm in (line.partition("=") for line in lines)}
    for name, perm in perms.items():
        if not perm:
            raise ValueError(f"{name!r} needs a permission, such as orders=PUB")
        if "*" in name:
            notes.append(f"gets nothing by {name}={perm}: RocketMQ 4 has no patterns")
            continue
        resource = f"{kind}:{name}"
        actions = _actions(perm, notes)
        yield read_entry(resource, actions or ["All"], decision="Allow" if actions else "Deny")
        if actions and by_default - actions:
            yield read_entry(resource, by_default - actions, (), "Deny", "Default")


def _actions(perm: str, notes: list[str]) -> set[str]:
    if perm.strip() not in _PERMISSIONS:
        notes.append(f"has the permission {perm!r}, which RocketMQ 4 reads as DENY")
        return set()
    return set(perm.strip().split("|")) - {"DENY"}


def _networks(pattern: str, notes: list[str]) -> list[str]:
    """The networks of `10.1.*.*`, `10.1.2.1-20`, `10.1.2.{1,7}` or `10.1.2.1,10.1.2.7`."""
    if pattern in _ANY:
        return [_ANY[pattern]]
    if match := _CHOICE.fullmatch(pattern):
        prefix, choices = match.groups()
        return [prefix + choice.strip() for choice in choices.split(",") if choice.strip()]
    if match := _RANGE.fullmatch(pattern):
        prefix, low, high, suffix = match.groups()  # a `*` has neither `low` nor `high`
        later_octets = 3 - prefix.count(".")
        first = prefix + (low or "0") + ".0" * later_octets
        last = prefix + (high or "255") + ".255" * later_octets
        if suffix.strip(".*"):
            notes.append(f"{pattern} admits all of {first} to {last}, as it does in RocketMQ 4")
    elif match := _RANGE_V6.fullmatch(pattern):
        prefix, low, high, suffix = match.groups()
        first = prefix + (low or "0") + (":0" if suffix else "")
        last = prefix + (high or "ffff") + (":ffff" if suffix else "")
    else:
        return [one for one in pattern.split(",") if one.strip()]
    return [str(one) for one in summarize_address_range(ip_address(first), ip_address(last))]
