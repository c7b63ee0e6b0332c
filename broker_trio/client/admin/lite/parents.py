"""Creates the parents of lite topics and their groups, and lists both and the lite topics.

`LiteAdmin` is `mq.admin.lite`. A lite topic is created by its first message. A *lite group's mode*
says which member gets a lite topic: it is shared, exclusive or wildcard.
"""

from collections.abc import Mapping
from functools import partial
from shlex import quote
from typing import Final, NamedTuple, final

from broker_trio.client.admin.asking import ask_each
from broker_trio.client.admin.brokers import Brokers
from broker_trio.client.admin.groups import Groups
from broker_trio.client.admin.guard import Loss
from broker_trio.client.admin.lite.pages import LitePage, merge_page
from broker_trio.client.admin.partial import report_problems
from broker_trio.client.admin.problems import NoSuchGroup, listed, reasons
from broker_trio.client.admin.topics import Topics
from broker_trio.client.arguments import with_plain_arguments
from broker_trio.client.errors import ClientError, InvalidArgument, NoRoute
from broker_trio.client.routes.calls import Calls
from broker_trio.model import lite
from broker_trio.model.codes import RequestCode
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.names import is_retry
from broker_trio.model.topic import TopicConfig
from broker_trio.wire.bodies.coding.codec import decode_body
from broker_trio.wire.lite.bodies import ParentTopicInfo
from broker_trio.wire.lite.headers import GetParentTopicInfoRequestHeader
from broker_trio.wire.lite.listing import (
    ROWS_MAX,
    ListLiteTopicsRequestHeader,
    LiteOrder,
    LiteTopicList,
)

SCAN_S: Final = 20.0  # added to the timeout of a request that may read all names of a parent


class LiteParent(NamedTuple):
    """A parent at one broker. `lite_topics` is None if that broker has not counted them."""

    topic: str
    broker: str
    expiration_minutes: int
    groups: list[str]
    lite_topics: int | None


def parent_attributes(expiration_minutes: int | None) -> str:
    """The attributes that make a topic a parent. Raises `InvalidArgument`."""
    attributes = f"+message.type={lite.LITE_TYPE}"
    if expiration_minutes is None:
        return attributes
    if expiration_minutes != -1 and not 1 <= expiration_minutes <= lite.LITE_EXPIRATION_MINUTES_MAX:
        raise InvalidArgument(
            f"lite topics expire after 1 to {lite.LITE_EXPIRATION_MINUTES_MAX} minutes, or never "
            f"with -1, but not after {expiration_minutes}"
        )
    return f"{attributes},+{lite.LITE_EXPIRATION}={expiration_minutes}"


@final
@with_plain_arguments
class LiteAdmin:
    """The lite topics of one cluster."""

    def __init__(self, calls: Calls, brokers: Brokers, topics: Topics, groups: Groups) -> None:
        self._calls = calls
        self._brokers = brokers
        self._topics = topics
        self._groups = groups

    async def create_parent(
        self,
        topic: str,
        *,
        queues: int | None = None,
        expiration_minutes: int | None = None,
        accept_loss: bool | Loss = False,
    ) -> dict[str, TopicConfig]:
        """Create a parent on every master, or change it. Raises the errors of `Topics.create`.

        A lite topic is deleted, read or not, `expiration_minutes` after its last send; -1 is never.
        So a shorter time than before needs `accept_loss` while the parent has unread messages.
        """
        changes = {} if queues is None else {"read_queue_nums": queues, "write_queue_nums": queues}
        attributes = parent_attributes(expiration_minutes)
        return await self._topics.create(
            topic, changes, attributes=attributes, accept_loss=accept_loss
        )

    async def create_group(
        self,
        group: str,
        parent: str,
        *,
        mode: lite.LiteMode | None = None,
        retries: int | None = None,
        ordered: bool | None = None,
        cluster: str = "",
        broker: str = "",
        attributes: Mapping[str, str] = {},
    ) -> dict[str, SubscriptionGroupConfig]:
        """Create a group that consumes the lite topics of `parent`, or change its settings.

        A new one is `ordered`, because only then do Java's and Node's listeners get a batch in
        order. `attributes` is as for `Groups.create`. Raises its errors, and those of
        `check_binding`.
        """
        # `present` is None for a group that is new or not yet bound to this parent.
        present = await self.check_binding(group, parent)
        if ordered is None:
            ordered = present is None or present.consume_message_orderly
        changes: dict[str, int | bool] = {"consume_message_orderly": ordered}
        if retries is not None:
            changes["retry_max_times"] = retries
        signed = {**attributes, f"+{lite.LITE_BIND_TOPIC}": parent}
        # The group exists and keeps its mode. The mode is sent all the same, so that a broker which
        # lacks the group creates it like the others.
        if mode is None and present is not None:
            mode = lite.lite_mode(present)
        if mode is not None:
            signed |= _mode_attributes(mode)
        return await self._groups.create(group, changes, cluster, broker, attributes=signed)

    async def plan_mode(self, group: str, mode: lite.LiteMode) -> dict[str, str]:
        """Return the `attributes` for `groups.change` that give a lite group this mode.

        Raises `NoSuchGroup`, and `InvalidArgument` for a group that is bound to no parent.
        """
        configs = await self._groups.configs(group)
        if not any(lite.bound_parent(config) for config in configs.values()):
            raise InvalidArgument(
                f"group {group} consumes no lite topics: bind it with "
                f"`broker-trio group create {quote(group)} --lite-parent TOPIC --lite-mode {mode}`"
            )
        return _mode_attributes(mode)

    async def check_binding(self, group: str, parent: str) -> SubscriptionGroupConfig | None:
        """Return the group's settings if it is bound to this parent already.

        Raises `NoRoute` or `InvalidArgument` if it cannot be bound: a group that has consumed
        something else would be refused there, and lose its backlog.
        """
        try:
            configs = await self._topics.configs(parent)
        except NoRoute as error:
            # The parent may exist after all: a nameserver was silent, or the topic is listed and
            # only its brokers are away. Then the advice to create it would be wrong.
            if not error.certain or parent in await self._topics.names():
                raise
            raise InvalidArgument(
                f"topic {parent} does not exist: "
                f"create the parent with `broker-trio topic create {quote(parent)} --lite`"
            ) from error
        if plain := [name for name, config in configs.items() if not lite.is_lite_parent(config)]:
            raise InvalidArgument(
                f"topic {parent} is no parent of lite topics on {listed(plain)}: "
                f"make it one with `broker-trio topic create {quote(parent)} --lite`"
            )
        try:
            present = await self._groups.configs(group)
        except NoSuchGroup:
            return None
        for config in present.values():
            if lite.bound_parent(config) == parent:
                return config
        # The group exists without this binding. It may get it only if it consumes no topic.
        consumed = [topic for topic in await self._groups.topics_of(group) if not is_retry(topic)]
        if consumed:
            raise InvalidArgument(
                f"group {group} exists and consumes {listed(consumed)} in another way, so it "
                f"cannot become a lite group of {parent}: choose another name, or delete that "
                "group first"
            )
        return None

    async def parents(self) -> tuple[list[LiteParent], dict[str, str]]:
        """Every parent at every master, and by broker name what could not be read."""
        tables = await self._topics.tables()
        configs = {
            (topic, broker): config
            for broker, table in tables.answers.items()
            for topic, config in table.items()
            if lite.is_lite_parent(config)
        }
        addresses, _ = await self._brokers.expected(needs_master=True)

        async def describe(key: tuple[str, str]) -> ParentTopicInfo:
            topic, broker = key
            if broker not in addresses:
                raise ClientError(f"broker {broker} has no master now")
            header = GetParentTopicInfoRequestHeader(topic=topic)
            code = RequestCode.GET_PARENT_TOPIC_INFO
            response = await self._calls.ask(addresses[broker], code, header)
            return decode_body(response.body, response.serialize, ParentTopicInfo)

        described = await ask_each({key: key for key in configs}, describe)
        parents = []
        for (topic, broker), config in sorted(configs.items()):
            info = described.answers.get((topic, broker))
            groups = [] if info is None else sorted(info.groups)
            count = None if info is None else info.lite_topic_count
            minutes = lite.lite_expiration_minutes(config)
            parents.append(LiteParent(topic, broker, minutes, groups, count))
        problems = {broker: problem for (_, broker), problem in described.problems.items()}
        report_problems(problems)
        return parents, reasons(tables.problems | problems)

    async def page(
        self,
        parent: str,
        *,
        group: str | None = None,
        count: int = 100,
        order: LiteOrder = "name",
        name: str = "",
        after: str = "",
        contains: str = "",
        unread_only: bool = False,
        started_only: bool = False,
    ) -> LitePage:
        """Up to `count` lite topics with their backlog, from all masters of the parent.

        With a `group`, each row has its progress. That is also needed for `unread_only`,
        `started_only`, and every order but that by name. Raises `NoRoute`, `InvalidArgument`, and
        `BrokerRefused` if the topic is no parent or the group is not bound to it.
        """
        if not 0 <= count < ROWS_MAX:
            raise InvalidArgument(f"a page has at most {ROWS_MAX - 1} lite topics, not {count}")
        request = ListLiteTopicsRequestHeader(
            topic=parent,
            group=group,
            count=count + 1 if count else 0,  # the last one shows whether a next page exists
            order=order,
            name=name,
            after=after,
            contains=contains,
            unread_only=unread_only,
            started_only=started_only,
        )
        list_at = partial(self._list_at, request)
        asked = await self._brokers.read_each(list_at, parent, needs_master=True)
        return merge_page(request, asked.answers, count, reasons(asked.problems))

    async def _list_at(self, request: ListLiteTopicsRequestHeader, address: str) -> LiteTopicList:
        is_scan = request.order in {"backlog", "age"} or request.contains or request.unread_only
        response = await self._calls.ask(
            address, RequestCode.LIST_LITE_TOPICS, request, longer_s=SCAN_S if is_scan else 0.0
        )
        return decode_body(response.body, response.serialize, LiteTopicList)


def binding_attributes(parent: str, mode: lite.LiteMode) -> dict[str, str]:
    """Return the attribute changes that make a group consume this parent's lite topics."""
    return {f"+{lite.LITE_BIND_TOPIC}": parent, **_mode_attributes(mode)}


def _mode_attributes(mode: lite.LiteMode) -> dict[str, str]:
    """Return the attribute changes that give a group this mode.

    Apache reads any value of the wildcard attribute as true, so the other modes remove it.
    """
    model = lite.LITE_EXCLUSIVE if mode == "exclusive" else lite.LITE_SHARED
    attributes = {f"+{lite.LITE_SUB_MODEL}": model}
    if mode == "wildcard":
        attributes[f"+{lite.LITE_SUB_WILDCARD}"] = "true"
    else:
        attributes[f"-{lite.LITE_SUB_WILDCARD}"] = ""
    return attributes
