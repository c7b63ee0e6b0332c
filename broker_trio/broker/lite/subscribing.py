"""Handles LITE_SUBSCRIPTION_CTL, by which a client changes its set of lite topics.

A request takes these steps:

    check ─▶ load the names ─▶ check again, move the cursors, change the set ─▶ wait for the log

A *partial* change adds or removes some names. Clients also send their complete set
(wire/lite/headers.py).

In an exclusive group, the subscriber of a name is its `owner`. A new subscription displaces that
client, which gets a notice. A complete set only repeats earlier subscriptions, so it displaces no
client that is still connected: its sender has missed the notice, and gets it again.

The `version` of a subscription is the client's time when it made it, and of two the later one wins.
"""

from shlex import quote
from typing import Any, Final, final

from broker_trio.broker.lite.members import LiteMembers
from broker_trio.broker.lite.ready import ReadyLists
from broker_trio.broker.lite.resets import LiteResets
from broker_trio.broker.lite.subscriptions import LiteClient, LiteGroup, LiteName, LiteSubscriptions
from broker_trio.broker.lite.watermarks import LiteWatermarks
from broker_trio.broker.pop.state import PopState
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.lite import (
    LITE_RESET_EXCLUSIVE,
    LITE_RESET_UNSUBSCRIBE,
    LITE_SET_NAMES_MAX,
    LITE_SUB_WILDCARD,
    check_lite_topic,
    is_wildcard_group,
    lite_client_quota,
)
from broker_trio.remoting.dispatch import Later, Request, Response, Route, Session
from broker_trio.wire.access.rights import SUB, by_handler, on_group, on_topic
from broker_trio.wire.bodies.coding.codec import decode_request
from broker_trio.wire.frames.command import Command
from broker_trio.wire.headers.base import to_ext
from broker_trio.wire.lite.bodies import (
    BY_OFFSET,
    BY_POLICY,
    BY_TIMESTAMP,
    COMPLETE_ADD,
    COMPLETE_REMOVE,
    LITE_ACTIONS,
    OFFSET_OPTION_TYPES,
    PARTIAL_ADD,
    PARTIAL_REMOVE,
    POLICY_MAX,
    POLICY_MIN,
    LiteSubscriptionChange,
    LiteSubscriptionChanges,
    OffsetOption,
)
from broker_trio.wire.lite.headers import NotifyUnsubscribeLiteRequestHeader

CHANGES_MAX: Final = 1_000  # of one request
FROM_FIRST: Final = OffsetOption(BY_POLICY, POLICY_MIN)


@final
class SubscriptionRequests:
    """Handles the subscriptions to lite topics."""

    def __init__(
        self,
        state: PopState,
        subscriptions: LiteSubscriptions,
        members: LiteMembers,
        lists: ReadyLists,
        resets: LiteResets,
        watermarks: LiteWatermarks,
    ) -> None:
        self._state = state
        self._subscriptions = subscriptions
        self._members = members
        self._lists = lists
        self._resets = resets
        self._watermarks = watermarks

    def routes(self) -> tuple[Route[Any], ...]:
        rights = by_handler("`Sub` on each topic and group")
        code = RequestCode.LITE_SUBSCRIPTION_CTL
        return (Route(code, None, self.subscribe, rights, "local", processor="pop"),)

    def subscribe(self, request: Request, _header: None) -> Later:
        """LITE_SUBSCRIPTION_CTL (200071): apply the changes in order, up to a refusal."""
        command = request.command
        body = decode_request(command.body, command.serialize, LiteSubscriptionChanges)
        changes = body.subscription_set
        if not 0 < len(changes) <= CHANGES_MAX:
            text = f"a request must have 1 to {CHANGES_MAX} changes of subscriptions"
            raise Refused(ResponseCode.INVALID_PARAMETER, text)
        _check_name_counts(changes)
        for change in changes:
            request.require(on_topic(SUB, change.topic), on_group(SUB, change.group))
            _check_change(change)

        async def later() -> Response:
            has_moved = False
            for change in changes:
                has_moved |= await self._apply(change, request.session)
            if has_moved:
                await self._resets.wait_durable()
            return Response(remark=self._advise_on_mode(changes[-1]))

        return later

    def _advise_on_mode(self, change: LiteSubscriptionChange) -> str | None:
        group = self._subscriptions.groups.get(change.group)
        if not change.wants_all or group is None or group.binding.is_wildcard:
            return None
        return (
            "this member gets no messages until it adds lite topics; to get all of them, run "
            f"`broker-trio group change {quote(change.group)} --lite-mode wildcard`"
        )

    async def _apply(self, change: LiteSubscriptionChange, session: Session) -> bool:
        """Apply one change of subscriptions, and return whether it has set a cursor.

        `COMPLETE_REMOVE` forgets the client, and `COMPLETE_ADD` replaces its set. Only the partial
        changes can move a cursor: by a start option, or because the group is set to begin a name
        again when it loses or changes its subscriber.
        """
        client = self._subscriptions.client(change.group, change.client_id)
        if change.action == COMPLETE_REMOVE:
            if client is not None and self._group_of(client).binding.parent == change.topic:
                self._members.forget(client)
            return False
        self._check(change)
        names = list(dict.fromkeys(change.lite_topic_set))
        starts = await self._find_starts(change, names)
        # A known client's complete set mostly repeats its names, so only the new ones are loaded.
        is_repeated = change.action == COMPLETE_ADD and client is not None
        known = client.names if client is not None and is_repeated else {}
        await self._state.store.lite.load(change.topic, [one for one in names if one not in known])
        config = self._check(change)  # The group or the role may have changed during the wait.
        client = self._members.join(config, change.client_id, session)
        self._watermarks.note_consumer(change.group, change.topic)
        if change.action == PARTIAL_ADD:
            return self._add_each(config, client, starts, change.version)
        if change.action == PARTIAL_REMOVE:
            return self._remove_each(config, client, names)
        self._replace_set(client, names)
        return False

    def _group_of(self, client: LiteClient) -> LiteGroup:
        return self._subscriptions.groups[client.group]

    def _check(self, change: LiteSubscriptionChange) -> SubscriptionGroupConfig:
        config = self._members.check_access(
            change.group, change.topic, change.client_id, wants_all=bool(change.wants_all)
        )
        self._state.check_leads()
        if change.action == PARTIAL_REMOVE:
            return config
        if is_wildcard_group(config) and change.lite_topic_set:
            raise Refused(
                ResponseCode.INVALID_PARAMETER,
                f"group [{change.group}] gets all lite topics ({LITE_SUB_WILDCARD}=true), "
                "so its clients cannot subscribe to one. They can after "
                f"`broker-trio group change {quote(change.group)} --lite-mode shared`",
            )
        client = self._subscriptions.client(change.group, change.client_id)
        held = {} if client is None else client.names
        wanted = set(change.lite_topic_set)
        count = len(wanted)
        if change.action == PARTIAL_ADD:
            count = len(held) + sum(name not in held for name in wanted)
        self._subscriptions.check_room(held, count, lite_client_quota(config))
        return config

    async def _find_starts(
        self, change: LiteSubscriptionChange, names: list[str]
    ) -> dict[str, OffsetOption | None]:
        """Return each name's start option, in which a time has become an offset."""
        option = change.offset_option if change.action == PARTIAL_ADD else None
        if option is None or option.type != BY_TIMESTAMP:
            return dict.fromkeys(names, option)
        find = self._state.store.lite_reader.offset_by_time
        return {
            name: OffsetOption(BY_OFFSET, await find(change.topic, name, option.value))
            for name in names
        }

    def _add_each(
        self,
        config: SubscriptionGroupConfig,
        client: LiteClient,
        starts: dict[str, OffsetOption | None],
        version: int,
    ) -> bool:
        group = self._group_of(client)
        has_moved = False
        for name, option in starts.items():
            owner = self._find_other_owner(client, name)
            if owner is not None and 0 < version < owner.names[name]:
                _notify_loser(client, name)  # the later subscription has only arrived first
                continue
            if owner is not None and config.attributes.get(LITE_RESET_EXCLUSIVE) == "true":
                has_moved |= self._resets.apply_option(group, name, FROM_FIRST)
            if option is not None:
                has_moved |= self._resets.apply_option(group, name, option)
            self._add(client, name, version, owner)
        return has_moved

    def _remove_each(
        self, config: SubscriptionGroupConfig, client: LiteClient, names: list[str]
    ) -> bool:
        starts_again = config.attributes.get(LITE_RESET_UNSUBSCRIBE) == "true"
        has_moved = False
        for name in names:
            if name not in client.names:
                continue
            if starts_again:
                has_moved |= self._resets.apply_option(self._group_of(client), name, FROM_FIRST)
            self._subscriptions.remove(client, name)
        return has_moved

    def _replace_set(self, client: LiteClient, names: list[str]) -> None:
        wanted = set(names)
        for name in [one for one in client.names if one not in wanted]:
            self._subscriptions.remove(client, name)
        for name in [one for one in names if one not in client.names]:
            owner = self._find_other_owner(client, name)
            if owner is None or owner.session.closed:
                self._add(client, name, 0, owner)
            else:
                _notify_loser(client, name)
        client.has_complete_set = True

    def _find_other_owner(self, client: LiteClient, name: str) -> LiteClient | None:
        group = self._group_of(client)
        if not group.binding.is_exclusive:
            return None
        return next((one for one in group.subscribers.get(name, ()) if one is not client), None)

    def _add(self, client: LiteClient, name: str, version: int, owner: LiteClient | None) -> None:
        if owner is not None:
            self._subscriptions.remove(owner, name)
            _notify_loser(owner, name)
        self._subscriptions.add(client, name, version)
        group = self._group_of(client)
        self._lists.offer(group, LiteName(group.binding.parent, name))
        if LiteName(group.binding.parent, name) in client.ready.fresh:
            self._watermarks.note_rewind(group.name, group.binding.parent, name)
        if self._state.topics.get(group.retry_parent) is not None:
            self._lists.offer(group, LiteName(group.retry_parent, name))


def _check_name_counts(changes: list[LiteSubscriptionChange]) -> None:
    """Refuse a request that names too many lite topics.

    A client's first request has its set twice: as a partial change, and as a complete one.
    """
    counts = [len(change.lite_topic_set) for change in changes]
    if max(counts) > LITE_SET_NAMES_MAX or sum(counts) > 2 * LITE_SET_NAMES_MAX:
        raise Refused(
            ResponseCode.LITE_SUBSCRIPTION_QUOTA_EXCEEDED,
            f"one change may name {LITE_SET_NAMES_MAX} lite topics and one request twice as many, "
            f"not {max(counts)} and {sum(counts)}",
        )


def _check_change(change: LiteSubscriptionChange) -> None:
    if change.action not in LITE_ACTIONS:
        text = f"action {change.action[:40]!r} is none of {', '.join(LITE_ACTIONS)}"
        raise Refused(ResponseCode.INVALID_PARAMETER, text)
    try:
        for name in change.lite_topic_set:
            check_lite_topic(name)
    except ValueError as error:
        raise Refused(ResponseCode.INVALID_PARAMETER, str(error)) from None
    option = change.offset_option
    if option is None:
        return
    is_known = option.type in OFFSET_OPTION_TYPES
    if not is_known or option.value < 0 or (option.type == BY_POLICY and option.value > POLICY_MAX):
        raise Refused(
            ResponseCode.INVALID_PARAMETER,
            f"the start option {option.type[:40]!r} with value {option.value} is illegal: there "
            f"are {', '.join(OFFSET_OPTION_TYPES)}, with a value from 0, for a policy up to 2",
        )


def _notify_loser(client: LiteClient, name: str) -> None:
    """Tell a client that it has lost a name. Its deliveries stop even if it misses the notice."""
    header = NotifyUnsubscribeLiteRequestHeader(
        lite_topic=name, consumer_group=client.group, client_id=client.client_id
    )
    client.session.send_oneway(Command(RequestCode.NOTIFY_UNSUBSCRIBE_LITE, ext=to_ext(header)))
