"""Checks that a client may consume a parent's lite topics, and tracks it as a group's member.

Pops and subscription requests both call `check_access`. A client that sends neither for
`FORGOTTEN_AFTER_S` is dropped, with its subscriptions.

Every refusal names its cause and the remedy, since clients show the remark to their users.
"""

from shlex import quote
from typing import Final, final

from broker_trio.broker.consume.reading import ConsumerReader
from broker_trio.broker.consume.sessions import CLIENT_ID_MAX
from broker_trio.broker.lite.ready import ReadyLists
from broker_trio.broker.lite.subscriptions import LiteClient, LiteSubscriptions, read_binding
from broker_trio.broker.pop.state import PopState
from broker_trio.broker.tables.groups import BrokerGroups
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.lite import LITE_BIND_TOPIC, bound_parent, is_lite_parent
from broker_trio.remoting.dispatch import Session

FORGOTTEN_AFTER_S: Final = 180.0  # as at Apache's broker; Java sends its set every 30 s


@final
class LiteMembers:
    """Admits and forgets the clients of lite groups."""

    def __init__(
        self,
        state: PopState,
        subscriptions: LiteSubscriptions,
        lists: ReadyLists,
        reader: ConsumerReader,
        groups: BrokerGroups,
    ) -> None:
        self._state = state
        self._subscriptions = subscriptions
        self._lists = lists
        self._reader = reader
        self._groups = groups

    def check_access(
        self, group: str, parent: str, client_id: str, *, wants_all: bool = False
    ) -> SubscriptionGroupConfig:
        """Return the group if it may consume the parent here and now. Raises `Refused`."""
        self._state.role.check_master()
        if not 0 < len(client_id) <= CLIENT_ID_MAX or not client_id.isprintable():
            text = f"clientId must have 1 to {CLIENT_ID_MAX} printable characters"
            raise Refused(ResponseCode.INVALID_PARAMETER, text)
        config = self._groups.get(group)
        bound = None if config is None else bound_parent(config)
        if bound != parent:
            raise _refuse_binding(
                group, parent, bound, exists=config is not None, wants_all=wants_all
            )
        config = self._reader.check(group, parent, None, is_lite=True)
        if not is_lite_parent(self._state.topics.require(parent)):
            raise Refused(
                ResponseCode.INVALID_PARAMETER,
                f"topic [{parent}] has no lite topics: it needs the attribute message.type=LITE, "
                f"which `broker-trio topic create {quote(parent)} --lite` sets",
            )
        return config

    def join(self, config: SubscriptionGroupConfig, client_id: str, session: Session) -> LiteClient:
        """Return the client of a checked group, which is added if it is new. Raises `Refused`."""
        name = config.group_name
        client = self._subscriptions.client(name, client_id)
        if client is None:
            binding = read_binding(config)
            assert binding is not None, "check_access has refused plain groups"
            is_first = name not in self._subscriptions.groups
            client = self._subscriptions.join(name, binding, client_id, session)
            if is_first and binding.is_wildcard:
                self._lists.poll_again(self._subscriptions.groups[name])
        self.note_request(client, session)
        return client

    def note_request(self, client: LiteClient, session: Session) -> None:
        client.session = session
        client.seen_at = self._state.clock.monotonic()
        client.last_access_ms = self._state.clock.wall_ms()

    def forget_silent(self) -> None:
        oldest = self._state.clock.monotonic() - FORGOTTEN_AFTER_S
        for group in list(self._subscriptions.groups.values()):
            for client in [one for one in group.clients.values() if one.seen_at < oldest]:
                self.forget(client)

    def forget_rebound(self) -> None:
        """Forget the clients of groups that were deleted, or whose binding has changed."""
        for group in list(self._subscriptions.groups.values()):
            if read_binding(self._groups.get(group.name)) != group.binding:
                for client in list(group.clients.values()):
                    self.forget(client)

    def forget(self, client: LiteClient) -> None:
        self._subscriptions.leave(client)
        self._state.waiting.end_polls(client.group, client.ready.line, client.client_id)


def _refuse_binding(
    group: str, parent: str, bound: str | None, *, exists: bool, wants_all: bool
) -> Refused:
    name = group if bound is None else "NAME"
    command = f"broker-trio group create {quote(name)} --lite-parent {quote(parent)}"
    if wants_all:
        command += " --lite-mode wildcard"
    attribute = f"{LITE_BIND_TOPIC}={parent}, by `{command}`"
    if not exists:
        text = f"lite group [{group}] does not exist: create it with the attribute {attribute}"
        return Refused(ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST, text)
    if bound is None:
        text = f"group [{group}] is no lite group: give it the attribute {attribute}"
    else:
        text = (
            f"group [{group}] is bound to the parent topic [{bound}], not to [{parent}]: "
            f"use another group, with the attribute {attribute}"
        )
    return Refused(ResponseCode.INVALID_PARAMETER, text)
