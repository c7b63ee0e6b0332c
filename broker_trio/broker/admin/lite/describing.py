"""Responds to Apache's requests that describe lite topics, their parents, groups and clients."""

from itertools import islice
from typing import Any, Final, final

import msgspec

from broker_trio.broker.admin.lite.lookup import LiteLookup
from broker_trio.broker.lite.service import BrokerLite
from broker_trio.model.codes import RequestCode
from broker_trio.model.lite import is_wildcard_group, lite_expiration_minutes, lite_queue_name
from broker_trio.remoting.dispatch import Later, Request, Response, Route
from broker_trio.store.lite.state import LiteTopic
from broker_trio.wire.access.rights import GET, GET_CLUSTER, READ, UPDATE, named, on_group, on_topic
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.bodies.offsets import OffsetWrapper
from broker_trio.wire.bodies.topic_config import TopicOffset
from broker_trio.wire.lite import bodies, headers

CLIENT_NAMES_MAX: Final = 10_000
SUBSCRIBERS_MAX: Final = 1_000
TOP_MAX: Final = 100  # each takes a read of the commit log


@final
class LiteDescriptions:
    """The requests of `mqadmin`'s lite commands."""

    def __init__(self, lookup: LiteLookup, lite: BrokerLite, topics_max: int) -> None:
        self._lookup = lookup
        self._lite = lite
        self._topics_max = topics_max

    def routes(self) -> tuple[Route[Any], ...]:
        code = RequestCode
        return (
            Route(code.GET_BROKER_LITE_INFO, None, self.describe_broker, GET_CLUSTER, "reads"),
            Route(code.GET_PARENT_TOPIC_INFO, headers.GetParentTopicInfoRequestHeader,
                  self.describe_parent, named(GET, "topic"), "reads"),
            Route(code.GET_LITE_TOPIC_INFO, headers.GetLiteTopicInfoRequestHeader,
                  self.describe_topic, named(GET, "parentTopic"), "reads",
                  note="`shardingToBroker` says whether this broker has the lite topic"),
            Route(code.GET_LITE_CLIENT_INFO, headers.GetLiteClientInfoRequestHeader,
                  self.describe_client, named(GET, "parentTopic", "group"), "reads"),
            Route(code.GET_LITE_GROUP_INFO, headers.GetLiteGroupInfoRequestHeader,
                  self.describe_group, named(READ, group="group").then("on its parent"), "reads",
                  note=f"`topK` is at most {TOP_MAX}"),
            Route(code.TRIGGER_LITE_DISPATCH, headers.TriggerLiteDispatchRequestHeader,
                  self.dispatch_again, named(UPDATE, group="group"), "local"),
        )  # fmt: skip

    def describe_broker(self, request: Request, _header: None) -> Later:
        """GET_BROKER_LITE_INFO (200074): all parents and their groups, and what they use."""
        lookup = self._lookup

        async def later() -> Response:
            await lookup.index.catch_up()
            subscriptions = self._lite.subscriptions
            parents = lookup.parents()
            info = bodies.BrokerLiteInfo(
                store_type="default",
                max_lmq_num=self._topics_max,
                current_lmq_num=lookup.index.count,
                lite_subscription_count=subscriptions.count,
                order_info_count=self._lite.queue_count,
                cq_table_size=lookup.index.count,
                event_map_size=subscriptions.client_count,
                topic_meta={one.topic_name: lite_expiration_minutes(one) for one in parents},
                group_meta=lookup.groups_by_parent(),
            )
            return _respond(request, info)

        return later

    def describe_parent(
        self, request: Request, header: headers.GetParentTopicInfoRequestHeader
    ) -> Later:
        """GET_PARENT_TOPIC_INFO (200075): its expiration, its groups and its count of names."""
        lookup = self._lookup
        config = lookup.require_parent(header.topic)

        async def later() -> Response:
            count = await lookup.count(header.topic)
            info = bodies.ParentTopicInfo(
                topic=header.topic,
                ttl=lite_expiration_minutes(config),
                groups=lookup.groups_by_parent().get(header.topic, []),
                lmq_num=lookup.index.count,
                lite_topic_count=count,
            )
            return _respond(request, info)

        return later

    def describe_topic(
        self, request: Request, header: headers.GetLiteTopicInfoRequestHeader
    ) -> Later:
        """GET_LITE_TOPIC_INFO (200076): its offsets, and its clients in the groups one may see."""
        parent = header.parent_topic
        self._lookup.require_parent(parent)

        async def later() -> Response:
            topic = await self._lookup.find(parent, header.lite_topic)
            bounds = TopicOffset()
            if topic is not None:
                bounds = TopicOffset(topic.first, topic.end, topic.last_send_ms)
            clients = self._lite.subscriptions.subscribers(parent, header.lite_topic)
            subscribers = [
                bodies.LiteSubscriber(client.client_id, client.group)
                for client in clients[:SUBSCRIBERS_MAX]
                if request.caller is None or request.caller.may(on_group(GET, client.group))
            ]
            info = bodies.LiteTopicInfo(
                parent, header.lite_topic, subscribers, bounds, topic is not None
            )
            return _respond(request, info)

        return later

    def describe_client(
        self, request: Request, header: headers.GetLiteClientInfoRequestHeader
    ) -> Response:
        """GET_LITE_CLIENT_INFO (200077): a client's subscriptions; a count of -1 if unknown."""
        parent = header.parent_topic
        self._lookup.require_parent(parent)
        self._lookup.require_group(header.group, parent)
        info = bodies.LiteClientInfo(parent, header.group, header.client_id, lite_topic_count=-1)
        client = self._lite.subscriptions.client(header.group, header.client_id)
        if client is None:
            return _respond(request, info)
        names = islice(client.names, min(max(header.max_count, 0), CLIENT_NAMES_MAX))
        info = msgspec.structs.replace(
            info,
            last_access_time=client.last_access_ms,
            last_consume_time=client.last_consume_ms,
            lite_topic_count=len(client.names),
            lite_topic_set=[lite_queue_name(parent, name) for name in names],
        )
        return _respond(request, info)

    def describe_group(
        self, request: Request, header: headers.GetLiteGroupInfoRequestHeader
    ) -> Later:
        """GET_LITE_GROUP_INFO (200078): a group's lag in one lite topic, or in all."""
        config, parent = self._lookup.require_group(header.group)
        request.require(on_topic(READ, parent))
        info = bodies.LiteGroupInfo(header.group, parent, header.lite_topic)

        async def later() -> Response:
            if header.lite_topic:
                return _respond(request, await self._add_one_lag(info, header.lite_topic))
            is_wildcard = is_wildcard_group(config)
            return _respond(
                request, await self._add_worst(info, header.top_k, is_wildcard=is_wildcard)
            )

        return later

    async def _add_one_lag(self, info: bodies.LiteGroupInfo, name: str) -> bodies.LiteGroupInfo:
        lookup = self._lookup
        parent = info.parent_topic
        topic = await lookup.find(parent, name)
        if topic is None:
            return msgspec.structs.replace(info, total_lag_count=-1)
        offset = lookup.offset_of(parent, topic, info.group)
        end = topic.end
        lag = await self._read_lag(info, topic)
        offsets = None
        if offset is not None:
            consumed_ms = await lookup.reader.store_time_at(parent, name, offset - 1)
            offsets = OffsetWrapper(end, offset, last_timestamp=max(consumed_ms, 0))
        return msgspec.structs.replace(
            info,
            total_lag_count=lag.lag_count,
            earliest_unconsumed_timestamp=lag.earliest_unconsumed_timestamp,
            lite_topic_offset_wrapper=offsets,
        )

    async def _add_worst(
        self, info: bodies.LiteGroupInfo, top_k: int, *, is_wildcard: bool
    ) -> bodies.LiteGroupInfo:
        """Add the group's total lag, and the `top_k` lite topics in which it lags most.

        The lists need a scan of all names, so consumers that only poll their lag ask for none.
        """
        await self._lookup.index.catch_up()
        balance = self._lite.count_balance(info.group, info.parent_topic)
        info = msgspec.structs.replace(info, total_lag_count=0 if balance is None else balance.lag)
        if top_k <= 0:
            return info
        count = min(top_k, TOP_MAX)
        backlog = await self._lookup.find_worst(
            info.parent_topic, info.group, count, started_only=not is_wildcard
        )
        largest = [await self._read_lag(info, topic) for topic in backlog.largest]
        oldest = [await self._read_lag(info, topic) for topic in backlog.oldest]
        oldest = [lag for lag in oldest if lag.lag_count]
        oldest.sort(key=lambda lag: lag.earliest_unconsumed_timestamp)
        return msgspec.structs.replace(
            info,
            earliest_unconsumed_timestamp=oldest[0].earliest_unconsumed_timestamp if oldest else -1,
            lag_count_top_k=[lag for lag in largest if lag.lag_count],
            lag_timestamp_top_k=oldest[:count],
        )

    async def _read_lag(self, info: bodies.LiteGroupInfo, topic: LiteTopic) -> bodies.LiteLagInfo:
        lookup = self._lookup
        backlog = lookup.backlog_of(info.parent_topic, topic, info.group)
        offset = topic.end - backlog
        unread_ms = await lookup.read_unread_ms(info.parent_topic, topic, info.group)
        return bodies.LiteLagInfo(topic.name, backlog, unread_ms, offset)

    def dispatch_again(
        self, _request: Request, header: headers.TriggerLiteDispatchRequestHeader
    ) -> Response:
        """TRIGGER_LITE_DISPATCH (200079): search again for the group's unread lite topics."""
        self._lookup.require_group(header.group)
        self._lite.poll_again(header.group, header.client_id or None)
        return Response()


def _respond(request: Request, body: msgspec.Struct) -> Response:
    return Response(body=encode_body(body, request.command.serialize))
