"""Handles ACCESS (26202): who the sender is, and which policy entry decides about a right.

`broker-trio whoami` and `broker-trio account test` send this request. Only an administrator may ask
about another account, or for another client address.
"""

from ipaddress import ip_address

from msgspec.structs import replace

from broker_trio.access.gate import sender_of
from broker_trio.access.table import AccountTable
from broker_trio.model.access.account import ANONYMOUS, Account
from broker_trio.model.access.policy import (
    ACTIONS,
    Need,
    allows_anything,
    deciding,
    read_choice,
    read_resource,
)
from broker_trio.model.addresses import host_of
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.remoting.dispatch import Request, Response
from broker_trio.wire.access.reports import AccessAnswer, AccessQuery
from broker_trio.wire.access.rights import ADMINISTRATION, on_topic
from broker_trio.wire.access.users import acl_of
from broker_trio.wire.bodies.coding.codec import decode_request, encode_body


def respond_to_query(table: AccountTable, mode: str, request: Request, _header: None) -> Response:
    """Describe an account, and test one of its rights if the query names one.

    While accounts are disabled, the sender has no name and every right.
    """
    command = request.command
    session = request.session
    query = AccessQuery()
    if command.body:
        query = decode_request(command.body, command.serialize, AccessQuery)
    need = _need_in(query)
    address = query.address or host_of(session.peer_address)
    response = AccessAnswer(mode=mode, address=address, tls=session.is_tls)
    if request.caller is None:  # Accounts are disabled.
        response = replace(response, allowed=True if need else None)
    else:
        sender = sender_of(request)
        is_other = query.user not in {"", sender.claimed}
        if is_other or query.address:
            sender.is_enforced = True  # Even the mode `permissive` refuses a non-administrator.
            sender.require(ADMINISTRATION)
        response = replace(response, user=query.user, old_secret=sender.has_old_secret)
        response = _add_account_and_need(
            table.get(query.user) if is_other else sender.account, need, response
        )
    return Response(body=encode_body(response, command.serialize))


def _need_in(query: AccessQuery) -> Need | None:
    try:
        if query.address:
            ip_address(query.address)
        if not query.action and not query.resource:
            return None
        actions = (read_choice("action", query.action, ACTIONS),)
        resource = read_resource(query.resource)
    except ValueError as error:
        raise Refused(ResponseCode.INVALID_PARAMETER, str(error)) from error
    kind, _, name = resource.partition(":")
    return on_topic(actions, name) if kind == "Topic" else Need(actions, resource)


def _add_account_and_need(
    account: Account | None, need: Need | None, response: AccessAnswer
) -> AccessAnswer:
    """Add the account's details to the response, and whether it has the right `need`, if any.

    `account` is None if it does not exist, or if the sender's own sign-in failed. Then it has no
    right, like a disabled account, and like `anonymous` at an address for which it has no Allow
    entry. An administrator ("Super") has every right. For any other account the best matching
    policy entry decides, and the response shows it. Without such an entry the right is denied.
    """
    if account is not None:
        response = replace(response, user=account.name, type=account.type, status=account.status)
    if need is None:
        return response
    if account is None or account.status != "enable":
        return replace(response, allowed=False)
    if account.name == ANONYMOUS and not allows_anything(account.entries, response.address):
        return replace(response, allowed=False)
    entry = deciding(account.entries, need, response.address)
    if account.type == "Super" or entry is None:
        return replace(response, allowed=account.type == "Super")
    shown = acl_of(account.name, [entry]).policies[0].entries[0]
    return replace(response, allowed=entry.decision == "Allow", entry=shown)
