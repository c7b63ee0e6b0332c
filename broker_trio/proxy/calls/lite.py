"""Handles SyncLiteSubscription, and checks that a consumer is of the kind that its group serves.

With this gRPC call, a *lite consumer* adds to, removes from or replaces the set of lite topics that
it subscribes to. Its group must be bound to their parent, and such a group serves no plain
consumer.
"""

import shlex
from typing import Final, final

from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.lite import bound_parent
from broker_trio.proxy.calls.access import CallSender
from broker_trio.proxy.calls.context import CallContext, deadline_of, succeed
from broker_trio.proxy.calls.messages import read_lite_topic
from broker_trio.proxy.cluster.clients import KnownClient
from broker_trio.proxy.cluster.facts import GroupAndTopic
from broker_trio.proxy.cluster.lite_sets import LiteClientKey
from broker_trio.proxy.grpc.call import GrpcCall
from broker_trio.proxy.grpc.schema import Proto, pb
from broker_trio.proxy.status import CallRefused, StatusCode
from broker_trio.wire.lite.bodies import (
    BY_OFFSET,
    BY_POLICY,
    BY_TAIL_N,
    BY_TIMESTAMP,
    COMPLETE_ADD,
    COMPLETE_REMOVE,
    LITE_ACTIONS,
    PARTIAL_ADD,
    OffsetOption,
)

START_TYPES: Final = {
    "policy": BY_POLICY,
    "offset": BY_OFFSET,
    "tail_n": BY_TAIL_N,
    "timestamp": BY_TIMESTAMP,
}
"""By the field of gRPC's `OffsetOption`."""


@final
class LiteCalls:
    """The call by which lite consumers change their sets."""

    def __init__(self, context: CallContext) -> None:
        self._context = context

    async def sync(self, call: GrpcCall, sender: CallSender, request: Proto) -> None:
        """Change the client's set, here and at the masters.

        COMPLETE_ADD replaces the set, and COMPLETE_REMOVE drops it. The two partial actions add or
        remove only the lite topics named. PARTIAL_ADD may say where the group starts to read them.
        """
        context = self._context
        deadline = deadline_of(call)
        names = context.authorize_consumer(sender, request.group, request.topic)
        if not 0 <= request.action < len(LITE_ACTIONS):
            raise CallRefused(StatusCode.BAD_REQUEST, f"the action {request.action} is unknown")
        action = LITE_ACTIONS[request.action]
        lite_topics = {read_lite_topic(name) for name in request.lite_topic_set}
        client = context.clients.seen(sender.user, sender.client_id, call, names.group)
        client.is_lite = True
        topic = await context.facts.topics.get(names.topic, deadline)
        check_consumer_kind(client, names, await context.facts.groups.get(names, deadline))

        sets = context.lite_sets
        key = LiteClientKey(names.group, client.id)
        known = sets.find(key)
        # `more` counts the lite topics that are new to the set, for which the proxy needs room.
        if action not in (PARTIAL_ADD, COMPLETE_ADD):
            more = 0
        else:
            more = len(lite_topics if known is None else lite_topics - known.names)
        lite_set = sets.find_or_create(key, names.topic, call.tenant, more)
        if action == COMPLETE_ADD:
            await sets.replace(lite_set, topic, lite_topics, call.began)
        elif action == COMPLETE_REMOVE:
            await sets.remove(lite_set, topic)
        else:
            start = _read_start(request.offset_option) if action == PARTIAL_ADD else None
            await sets.change(lite_set, topic, action, sorted(lite_topics), start, deadline)
        succeed(call, pb.SyncLiteSubscriptionResponse())


def _read_start(option: Proto) -> OffsetOption | None:
    field = option.WhichOneof("offset_type")
    return None if field is None else OffsetOption(START_TYPES[field], getattr(option, field))


def check_consumer_kind(
    client: KnownClient, names: GroupAndTopic, config: SubscriptionGroupConfig
) -> None:
    """Raise `CallRefused` unless a lite consumer meets a group that is bound to its parent, or a
    plain consumer a plain group. A client whose kind this worker does not know passes as either.
    """
    parent = bound_parent(config)
    if parent is None and not client.is_lite:
        return
    create = shlex.join(["broker-trio", "group", "create", "NAME", "--lite-parent", names.topic])
    if parent is None:
        text = f"group {names.group} is bound to no parent, and a lite consumer needs one: {create}"
    elif client.is_lite is False:
        text = f"group {names.group} serves only lite consumers of {parent}: use another group"
    elif parent != names.topic:
        text = f"group {names.group} is bound to {parent}, not to {names.topic}: {create}"
    else:
        return
    raise CallRefused(StatusCode.BAD_REQUEST, text)
