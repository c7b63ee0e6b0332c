"""Reads and changes a cluster's accounts, and asks its servers whom they refuse.

`Accounts` is `mq.admin.accounts`.

Every broker and nameserver holds all accounts. A change goes to one of them, a nameserver if
possible, and spreads by itself; `wait_until_spread` waits for that.
"""

from collections.abc import Iterable, Sequence
from typing import Final, Literal, NamedTuple, final

import anyio
import msgspec
from msgspec.structs import replace

from broker_trio.client.admin.accounts.documents import (
    AccountLike,
    check_complete,
    differences,
    entry_key,
    read_accounts,
)
from broker_trio.client.admin.asking import Asked, ask_each
from broker_trio.client.admin.pairs.statuses import registered
from broker_trio.client.admin.problems import DoneInPart
from broker_trio.client.arguments import with_plain_arguments
from broker_trio.client.errors import (
    AccessRefused,
    BrokerRefused,
    ClientError,
    InvalidArgument,
    RemoteProtocolError,
)
from broker_trio.client.routes.calls import Calls
from broker_trio.client.routes.nameservers import Nameservers
from broker_trio.model.access.account import ACCOUNT_STATUSES, ACCOUNT_TYPES, ANONYMOUS, Account
from broker_trio.model.access.policy import read_choice
from broker_trio.model.access.secret import Secret
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.wire.access import users
from broker_trio.wire.access.reports import AccessAnswer, AccessQuery, AccessReport
from broker_trio.wire.access.users import SUBJECT_PREFIX, AclHeader, AclInfo, UserHeader, UserInfo
from broker_trio.wire.bodies.coding.codec import decode_body, encode_body

SPREAD_S: Final = 12.0  # a change takes up to 10 s
POLL_S: Final = 0.25
WRITE_S: Final = 5.0  # a server hands a change to the nameservers before it responds


class NoSuchAccount(ClientError):
    """The cluster has no account of this name."""


class AccountsDisabled(ClientError):
    """No server of the cluster has accounts."""


class AccountChange(msgspec.Struct, frozen=True):
    """What happened to one account. `what` lists the differences, without any secret."""

    account: str
    change: Literal["created", "changed", "deleted"]
    what: list[str]


class AccountsApplied(NamedTuple):
    """The result of `apply`. `others` names the accounts that were not listed, and stay."""

    changes: list[AccountChange]
    others: list[str]


class ReportingProgram(NamedTuple):
    """A nameserver, or a broker with its name if it is registered."""

    address: str
    role: Literal["nameserver", "broker"]
    name: str = ""


@final
@with_plain_arguments
class Accounts:
    """The accounts of one cluster. Only administrators may ask about accounts of others."""

    def __init__(self, calls: Calls, nameservers: Nameservers) -> None:
        self._calls = calls
        self._nameservers = nameservers.addresses

    # ---- queries

    async def whoami(self) -> AccessAnswer:
        """This client's account and address, as the cluster sees them."""
        return (await self._find())[1]

    async def test(self, name: str, action: str, resource: str, address: str = "") -> AccessAnswer:
        """Whether an account has a right, and by which entry; from this or another IP address."""
        holder, _ = await self._holder()
        query = AccessQuery(user=name, action=action, resource=resource, address=address)
        found = await self._access(holder, query)
        if not found.type:
            raise NoSuchAccount(f"no account {name}")
        return found

    async def all(self) -> list[Account]:
        """Every account, by name. Secrets are None unless this client may see them."""
        holder, _ = await self._holder()
        return await self._fetch_accounts(holder)

    async def get(self, name: str) -> Account:
        """One account. Raises `NoSuchAccount`."""
        holder, _ = await self._holder()
        user = await self._calls.ask(holder, RequestCode.AUTH_GET_USER, UserHeader(username=name))
        header = AclHeader(subject=SUBJECT_PREFIX + name)
        acl = await self._calls.ask(holder, RequestCode.AUTH_GET_ACL, header)
        for account in _accounts_of(user.body, acl.body):
            return account
        raise NoSuchAccount(f"no account {name}")

    async def with_short_secrets(self) -> list[str]:
        """The accounts whose secrets are shorter than is advised."""
        holder, _ = await self._holder()
        listed = await self._calls.ask(holder, RequestCode.AUTH_LIST_USER)
        infos = users.decode_infos(listed.body, UserInfo)
        return sorted(info.username for info in infos if info.short_password)

    async def reports(self, also: Sequence[str] = ()) -> Asked[ReportingProgram, AccessReport]:
        """Ask each server for its would-be denials, its connections and its keys.

        A would-be denial is a request that the mode `permissive` allows and `enforcing` would
        refuse. `also` adds the addresses of brokers that are not registered.
        """
        servers = {one: ReportingProgram(one, "nameserver") for one in self._nameservers}
        for name, addresses in sorted((await registered(self._calls, self._nameservers)).items()):
            servers |= {one: ReportingProgram(one, "broker", name) for one in sorted(addresses)}
        servers |= {one: ReportingProgram(one, "broker") for one in also if one not in servers}
        return await self._reports(servers.values())

    async def wait_until_spread(self, within_s: float = SPREAD_S) -> list[str]:
        """Wait until all servers that respond have the same accounts.

        Returns the addresses of those that are silent, or still differ after `within_s`.
        """
        deadline = anyio.current_time() + within_s
        asked = await self.reports()
        silent = list[str]()
        while True:
            silent += [one.address for one, why in asked.problems.items() if not is_foreign(why)]
            tables = {
                one: r.fingerprint for one, r in asked.answers.items() if r.mode != "disabled"
            }
            first = next(iter(tables.values()), None)
            behind = [one.address for one, table in tables.items() if table != first]
            if not behind or anyio.current_time() >= deadline:
                return sorted(silent + behind)
            await anyio.sleep(POLL_S)
            asked = await self._reports(tables)

    # ---- changes

    async def apply(
        self, accounts: Iterable[AccountLike], *, exact: bool = False, dry_run: bool = False
    ) -> AccountsApplied:
        """Create these accounts, or update them to match; `exact` deletes all others.

        An account is an `Account`, or a dict as in an inventory. An existing account that is given
        without a secret keeps its current secrets. A dry run notices new secrets only if this
        client may see secrets.

        Raises `InvalidArgument` before anything is changed. After `DoneInPart` or any other error
        some changes may have been applied; repeat the call to finish.
        """
        wanted = {one.name: one for one in read_accounts(accounts)}
        holder, me = await self._holder()
        present = {one.name: one for one in await self._fetch_accounts(holder)}
        for one in wanted.values():
            # An existing account may be listed without secrets. Any other must be valid as it is
            # given, and so must `anonymous`, the account of unsigned requests, which never has a
            # secret.
            keeps_secrets = one.secret is None and one.old_secret is None and one.name in present
            if not keeps_secrets or one.name == ANONYMOUS:
                check_complete(one)
        others = sorted(present.keys() - wanted.keys())
        if exact and me in others:
            raise InvalidArgument(f"that would delete {me}, the account in use: add it to the list")
        changes: list[AccountChange] = []
        # The client's own account comes last, because a change of it may lock the client out.
        for name in sorted([*wanted, *(others if exact else [])], key=lambda name: name == me):
            before = present.get(name)
            after = wanted.get(name)
            try:
                change = await self._change(holder, name, before, after, dry_run=dry_run)
            except ClientError as error:
                if dry_run or not changes:
                    raise
                raise DoneInPart([one.account for one in changes], {name: error}) from error
            if change:
                changes.append(change)
        return AccountsApplied(changes, [] if exact else others)

    async def update(self, before: Account | None, after: Account) -> list[AccountChange]:
        """Change an account from `before`, a result of `get`, to `after`.

        If `before` is None, the account is created. Unlike `apply`, this keeps the entries that
        somebody else has added meanwhile.
        """
        if before is None:
            check_complete(after)
        holder, _ = await self._holder()
        change = await self._change(holder, after.name, before, after, dry_run=False)
        return [] if change is None else [change]

    async def delete(self, name: str) -> None:
        """Delete an account with its rights, if it exists."""
        holder, _ = await self._holder()
        await self._write(holder, RequestCode.AUTH_DELETE_USER, UserHeader(username=name))

    async def _change(
        self, at: str, name: str, before: Account | None, after: Account | None, *, dry_run: bool
    ) -> AccountChange | None:
        """Turn `before` into `after` at the server `at`; return None if nothing differs.

        `before` is None for an account to create, and `after` for one to delete.
        """
        header = UserHeader(username=name)
        if after is None:
            if not dry_run:
                await self._write(at, RequestCode.AUTH_DELETE_USER, header)
            return AccountChange(name, "deleted", [])
        if before is None:
            if not dry_run:
                await self._write(at, RequestCode.AUTH_CREATE_USER, header, _info_of(after))
                await self._write_entries(at, Account(name), after)
            return AccountChange(name, "created", differences(Account(name), after))
        what = differences(before, after)
        if not dry_run:
            await self._write_entries(at, before, after)
            differs = differences(before, replace(after, entries=before.entries))
            # Besides the entries, the account itself is written if its fields differ. It is also
            # written if a secret is given and this client may not see the present one: only the
            # server's response then shows whether the secret is new.
            if differs or (before.secret is None and after.secret is not None):
                code = RequestCode.AUTH_UPDATE_USER
                if await self._write(at, code, header, _info_of(after)) and not differs:
                    what.append("secret")
        return AccountChange(name, "changed", what) if what else None

    async def _write_entries(self, at: str, before: Account, after: Account) -> None:
        """Update the policy. Add before deleting, so that a right that stays is never missing."""
        header = AclHeader(subject=SUBJECT_PREFIX + after.name)
        if new := [one for one in after.entries if one not in before.entries]:
            body = users.encode_info(users.acl_of(after.name, new))
            await self._write(at, RequestCode.AUTH_UPDATE_ACL, header, body)
        kept = set(map(entry_key, after.entries))
        gone = [one for one in before.entries if entry_key(one) not in kept]
        for one in sorted(gone, key=lambda one: one.decision == "Deny"):
            named = replace(header, policy_type=one.type, resource=one.resource)
            await self._write(at, RequestCode.AUTH_DELETE_ACL, named)

    # ---- requests

    async def _write(
        self, at: str, code: RequestCode, header: UserHeader | AclHeader, body: bytes = b""
    ) -> bool:
        """Send a change, and return whether the server changed anything."""
        response = await self._calls.ask(at, code, header, body, longer_s=WRITE_S)
        return str(response.ext.get(users.CHANGED)).lower() != "false"

    async def _fetch_accounts(self, at: str) -> list[Account]:
        listed = await self._calls.ask(at, RequestCode.AUTH_LIST_USER)
        acls = await self._calls.ask(at, RequestCode.AUTH_LIST_ACL)
        return _accounts_of(listed.body, acls.body)

    async def _access(self, at: str, query: AccessQuery) -> AccessAnswer:
        response = await self._calls.ask(
            at, RequestCode.ACCESS, None, lambda serialize: encode_body(query, serialize)
        )
        return decode_body(response.body, response.serialize, AccessAnswer)

    async def _reports(
        self, servers: Iterable[ReportingProgram]
    ) -> Asked[ReportingProgram, AccessReport]:
        async def report(address: str) -> AccessReport:
            response = await self._calls.ask(address, RequestCode.ACCESS_REPORT)
            return decode_body(response.body, response.serialize, AccessReport)

        return await ask_each({one: one.address for one in servers}, report)

    async def _holder(self) -> tuple[str, str]:
        """The address of a server that has the accounts, and this client's account there."""
        address, me = await self._find()
        if me.mode == "disabled":
            raise AccountsDisabled(f'{address} has no accounts: its auth.mode is "disabled"')
        return address, me.user

    async def _find(self) -> tuple[str, AccessAnswer]:
        """The first nameserver that has accounts; a broker if the nameservers are Apache's."""
        try:
            return await self._first_of(self._nameservers)
        except BrokerRefused as refusal:
            if not is_foreign(refusal):
                raise
            brokers = await registered(self._calls, self._nameservers)
            if not brokers:
                raise
        return await self._first_of(sorted(set[str]().union(*brokers.values())))

    async def _first_of(self, addresses: Sequence[str]) -> tuple[str, AccessAnswer]:
        asked = Asked[str, AccessAnswer]({}, {})
        for address in addresses:
            try:
                me = asked.answers[address] = await self._access(address, AccessQuery())
            except AccessRefused:
                raise
            except ClientError as problem:
                asked.problems[address] = problem
            else:
                if me.mode != "disabled":
                    return address, me
        asked.require_any()
        return next(iter(asked.answers.items()))


def is_foreign(problem: ClientError) -> bool:
    """Whether a server does not know the request: it is Apache's."""
    unknown = ResponseCode.REQUEST_CODE_NOT_SUPPORTED
    return isinstance(problem, BrokerRefused) and problem.code == unknown


def _info_of(account: Account) -> bytes:
    info = UserInfo(
        username=account.name,
        user_type=account.type,
        user_status=account.status,
        sees_secrets=account.sees_secrets,
    )
    if account.secret is not None:
        old = "" if account.old_secret is None else account.old_secret.reveal()
        info = replace(info, password=account.secret.reveal(), old_password=old)
    return users.encode_info(info)


def _accounts_of(infos: bytes, acls: bytes) -> list[Account]:
    try:
        entries = {acl.subject: users.entries_of(acl) for acl in users.decode_infos(acls, AclInfo)}
        return [
            Account(
                info.username,
                Secret(info.password) if info.password else None,
                entries.get(SUBJECT_PREFIX + info.username, ()),
                read_choice("type", info.user_type or "", ACCOUNT_TYPES),
                read_choice("status", info.user_status or "", ACCOUNT_STATUSES),
                Secret(info.old_password) if info.old_password else None,
                bool(info.sees_secrets),
            )
            for info in sorted(users.decode_infos(infos, UserInfo), key=lambda one: one.username)
        ]
    except ValueError as error:
        raise RemoteProtocolError(f"an account that cannot be read: {error}") from error
