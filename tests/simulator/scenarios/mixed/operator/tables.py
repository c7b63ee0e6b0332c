"""Creates, changes and deletes the topics and groups of a mixed run.

Each command here updates the model. `model.confirm` records a successful change, with a callback in
case a permitted data loss undoes it. A lite topic can expire when it is idle.

`desk.insist` repeats a command until it succeeds, and `require_all` fails it unless every broker
took part. In the model, `before_pause` has the messages that a paused group may still get (None:
any). `expose` allows messages to come again, and after `forget_start` a group begins as a new one.
"""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final, final

import trio

from broker_trio.client.admin.problems import NoSuchGroup
from broker_trio.client.errors import NoRoute
from broker_trio.model.lite import LiteMode
from tests.simulator.scenarios.mixed.group import ModelGroup
from tests.simulator.scenarios.mixed.members import PAUSE_S
from tests.simulator.scenarios.mixed.operator.desk import OperatorDesk
from tests.simulator.scenarios.mixed.producer import OTHER_TOPIC
from tests.simulator.scenarios.mixed.steps import RETRIES, TOPIC, ConsumerKind

ROUTE_S: Final = 2.0  # between two requests of the producer for its routes
EXPIRY_S: Final = 75.0  # a minute, and the time until the master has searched
QUEUES_MAX: Final = 6
LITE_MODES: Final[dict[ConsumerKind, LiteMode]] = {
    ConsumerKind.LITE_SHARED: "shared",
    ConsumerKind.LITE_EXCLUSIVE: "exclusive",
    ConsumerKind.LITE_WILDCARD: "wildcard",
}
NEVER: Final = -1  # as the expiration of lite topics


@final
class TableOperator:
    """Keeps the brokers' topics and groups as the steps want them."""

    def __init__(self, desk: OperatorDesk) -> None:
        self._desk = desk
        self._cluster = desk.cluster
        self._model = desk.model
        self._may_be_undone = False

    async def _change(self, command: Callable[[], Awaitable[object]]) -> None:
        began_s = trio.current_time()
        await self._desk.insist(command)
        self._model.confirm(began_s=began_s, on_loss=self._doubt_tables)

    def _doubt_tables(self) -> None:
        """Note that a permitted loss may have undone a change, which must then be repeated."""
        self._may_be_undone = True
        for group in self._model.groups.values():
            group.before_pause = None

    async def repeat_lost_changes(self) -> None:
        """Reapply topics and groups, as `site.yml` does, if a loss may have undone a change."""
        while self._may_be_undone:
            self._may_be_undone = False
            await self.apply_all()
            if self._model.has_lite_topics:
                await self._change(partial(self._set_expiration, NEVER))

    async def apply_all(self) -> None:
        for group in self._model.groups.values():
            group.before_pause = None  # a broker lacks the pause for a moment
        if self._model.has_lite_topics:
            await self._change(self._create_topics)  # a lite group needs its parent
        for group in self._model.groups.values():
            await self.configure(group)
            if group.is_paused:
                await self.pause(group)
            else:
                await self.resume(group)
        await self._publish_topics()

    # ---- topics

    async def _create_topics(self) -> None:
        for topic, queues in ((TOPIC, self._model.queues), (OTHER_TOPIC, 1)):
            changes = {"read_queue_nums": queues, "write_queue_nums": queues}
            is_parent = topic == TOPIC and self._model.has_lite_topics
            attributes = "+message.type=LITE" if is_parent else ""
            create = partial(self._desk.admin.topics.create, topic, changes, attributes=attributes)
            self._desk.require_all(await self._desk.move_keys(create))

    async def _publish_topics(self) -> None:
        await self._change(self._create_topics)
        for group in self._model.groups.values():
            group.allow_pause(PAUSE_S[group.kind])
            group.has_all_offsets = False
        await trio.sleep(ROUTE_S + 0.5 if self._model.messages else 0.5)  # the producer's routes

    async def add_queues(self) -> None:
        if self._model.queues < QUEUES_MAX:
            self._model.queues += 2
            await self._publish_topics()

    async def recreate_topic(self) -> None:
        """Delete and recreate the topic. Groups without a member then start as new ones."""
        model = self._model
        await self._desk.producer.finish()
        deleted = model.list_kept()
        began_s = trio.current_time()

        async def delete() -> None:
            is_calm = self._desk.faults.is_calm
            brokers = await self._desk.admin.topics.delete(TOPIC, accept_loss=True)
            if not is_calm:
                self._desk.require_all(brokers)

        def doubt_deletion() -> None:
            for message in deleted:
                message.must_be_gone = False

        model.deleted_with_topic += sum(message.attempts for message in deleted)
        model.was_topic_recreated = True
        for group in model.groups.values():
            group.expose(group.list_at_risk())
        model.delete(list(model.messages))
        model.forget_lite_offsets()
        await self._desk.insist(delete, done_if=(NoRoute,))
        for message in deleted:  # an attempt without a response may still be on its way
            message.must_be_gone = message.is_acknowledged and message.attempts == 1
        model.confirm(began_s=began_s, on_loss=doubt_deletion)
        for group in model.groups.values():
            if group.kind.is_lite:
                continue  # it begins at the first message of each new lite topic
            group.lacks_offsets_until_s = trio.current_time() + PAUSE_S[group.kind]
            if not self._desk.members.of_group[group.name]:
                group.forget_start()
        await self._publish_topics()

    async def _set_expiration(self, minutes: int) -> None:
        attributes = f"+lite.topic.expiration={minutes}"
        await self._desk.admin.topics.create(TOPIC, {}, attributes=attributes, accept_loss=True)

    async def expire_lite_topics(self) -> None:
        """Expire all lite topics: set a one-minute expiration, wait without sends, and unset it."""
        if not self._model.has_lite_topics:
            return
        await self._desk.faults.wait_for_repairs()
        await self._desk.producer.finish()
        self._model.expire_lite_topics()
        await self._change(partial(self._set_expiration, 1))
        await trio.sleep(EXPIRY_S)
        await self._change(partial(self._set_expiration, NEVER))
        self._model.forget_lite_offsets()

    # ---- groups

    async def configure(self, group: ModelGroup) -> None:
        changes = {
            "retry_max_times": RETRIES,
            "consume_message_orderly": group.kind is ConsumerKind.GRPC_ORDERED,
        }

        async def create() -> None:
            if group.kind.is_lite:
                created = await self._desk.admin.lite.create_group(
                    group.name, TOPIC, mode=LITE_MODES[group.kind], retries=RETRIES
                )
            else:
                created = await self._desk.admin.groups.create(group.name, changes)
            self._desk.require_all(created)

        await self._change(create)

    async def pause(self, group: ModelGroup) -> None:
        async def pause_everywhere() -> None:
            asked = await self._desk.admin.groups.pause(group.name)
            self._desk.require_all(asked.done())
            if group.before_pause is None:
                group.before_pause = set(self._model.messages)

        group.is_paused = True
        await self._change(pause_everywhere)

    async def resume(self, group: ModelGroup) -> None:
        async def resume_everywhere() -> None:
            asked = await self._desk.admin.groups.resume(group.name)
            self._desk.require_all(asked.done())

        group.before_pause = None
        await self._change(resume_everywhere)
        group.is_paused = False
        group.note_fetch(group.list_at_risk())

    async def delete_group(self, group: ModelGroup) -> None:
        async def delete() -> None:
            is_calm = self._desk.faults.is_calm
            brokers = await self._desk.admin.groups.delete(
                group.name, offsets=True, accept_loss=True
            )
            if not is_calm:
                self._desk.require_all(brokers)

        await self._desk.members.stop(group)
        began_s = trio.current_time()
        group.forget_start()
        group.is_paused = False
        group.before_pause = None
        group.before_deletion = set(self._model.messages)
        await self._desk.insist(delete, done_if=(NoSuchGroup,))
        self._model.confirm_forgetting(group, began_s=began_s)
        await self.configure(group)
