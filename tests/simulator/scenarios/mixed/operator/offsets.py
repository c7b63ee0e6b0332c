"""Moves and deletes the offsets of groups, and sends back or dismisses their dead letters.

These are operator's commands of the mixed scenario. Each command also updates the scenario's model
of what a consumer group must get:

    owe, debts   the group must get these messages, as after a reset to the first offset
    forgive      the group need not get them
    expose       the group may get them again
    interrupt    the group may stand still for a while, and get unfinished messages again
    allow_skips  the group's offsets may have moved to the end of its queues
    confirm      the command has succeeded; `on_loss` runs if a permitted data loss may undo it

Faults may be active meanwhile, so a command that fails may or may not have taken effect. The model
then allows both outcomes.
"""

from contextlib import suppress
from functools import partial
from typing import final

import trio

from broker_trio.client.admin.offsets import Move, Place
from broker_trio.client.errors import ClientError
from broker_trio.model.message import MessageExt
from tests.simulator.scenarios.mixed.group import ModelGroup, StoredCopy
from tests.simulator.scenarios.mixed.members import PAUSE_S
from tests.simulator.scenarios.mixed.operator.desk import OperatorDesk
from tests.simulator.scenarios.mixed.steps import EVERY_TAG, GROUPS, TOPIC, ConsumerKind


@final
class OffsetOperator:
    """Runs the commands on offsets and dead letters, each once and without a retry."""

    def __init__(self, desk: OperatorDesk) -> None:
        self._desk = desk
        self._model = desk.model

    async def reset_to_first(self, group: ModelGroup) -> None:
        """Reset the group. Its messages are owed again only if that succeeds at every broker."""
        began_s = trio.current_time()
        again = [one for one in self._model.list_kept() if one.name not in group.debts]
        forgive = partial(group.forgive, [message.name for message in again])
        self._allow_rewind(group)
        group.owe(again)
        if await self._reset(group, "first"):
            self._model.confirm(began_s=began_s, on_loss=forgive)
        else:
            forgive()
        self._allow_rewind(group)

    async def reset_to_last(self, group: ModelGroup) -> None:
        """Reset the group to the end, and note the messages that it has skipped for certain."""
        began_s = trio.current_time()
        positions = [one.position for one in group.list_untouched_debts() if one.position]
        moves = await self._reset(group, "last")
        self._model.allow_skips(group)
        ends = {(move.queue.broker_name, move.queue.queue_id): move.after for move in moves}
        for position in positions:
            if position.offset < ends.get((position.broker, position.queue_id), 0):
                group.skipped_s[position.name] = trio.current_time()
        self._model.confirm(began_s=began_s, on_loss=group.skipped_s.clear)

    def _allow_rewind(self, group: ModelGroup) -> None:
        group.expose(self._model.messages)
        group.rewound.update(self._model.messages)
        group.skipped_s.clear()

    async def _reset(self, group: ModelGroup, to: Place) -> list[Move]:
        """Return the moves, if they have succeeded at every broker."""
        if group.kind is ConsumerKind.BROADCAST:
            return []
        group.interrupt(PAUSE_S[group.kind])
        group.is_forgotten = False
        offsets = self._desk.admin.offsets
        try:
            moves = await offsets.plan_reset(group.name, TOPIC, to)
            await offsets.reset(group.name, moves)
            self._desk.require_all(move.queue.broker_name for move in moves)
        except ClientError:
            return []
        return moves

    async def clone(self, group: ModelGroup) -> None:
        """Copy the other group's offsets. This group is then owed what that one has not passed."""
        source = self._model.groups.get(GROUPS[1] if group.name == GROUPS[0] else GROUPS[0])
        if source is None or source.kind.is_lite or group.kind.is_lite:
            return
        began_s = trio.current_time()
        again = [one for one in source.list_untouched_debts() if one.name not in group.debts]
        forgive = partial(group.forgive, [message.name for message in again])
        self._allow_rewind(group)
        group.interrupt(PAUSE_S[group.kind])
        group.is_forgotten = False
        # If the source may lack an offset in some queue, the clone may leave that queue as it is.
        # Then the group cannot be required to get any message again.
        if source.has_all_offsets:
            group.owe(again)
        try:
            brokers = await self._desk.admin.offsets.clone(
                source.name, group.name, TOPIC, accept_loss=True
            )
            self._desk.require_all(brokers)
        except ClientError:
            forgive()
        else:
            self._model.confirm(began_s=began_s, on_loss=forgive)
        self._allow_rewind(group)
        # Even a failed clone may have moved offsets forward, past all but what the source has not
        # touched yet.
        self._model.allow_skips(group, spared={one.name for one in source.list_untouched_debts()})

    async def forget(self, group: ModelGroup) -> None:
        """Stop the group's members and delete its offsets, so that it starts as a new group."""
        await self._desk.members.stop(group)
        began_s = trio.current_time()
        group.forget_start()
        group.before_deletion = set(self._model.messages)
        try:
            brokers = await self._desk.admin.offsets.forget(group.name, TOPIC, accept_loss=True)
            self._desk.require_all(brokers)
        except ClientError:
            self._model.allow_skips(group)  # a lite group may not begin at the first message
        else:
            self._model.confirm_forgetting(group, began_s=began_s)

    async def send_back(self, group: ModelGroup, tag: str) -> None:
        """Send back the dead letters with this tag. Their handlers succeed from now on."""
        sending: list[str] = []

        def choose(letter: MessageExt) -> bool:
            message = self._model.messages[letter.body.decode()]
            if tag not in (EVERY_TAG, message.tag):
                return False
            group.cured.add(message.name)
            if message.name not in group.debts and not message.is_deleted:
                group.owe([message])
                sending.append(message.name)
            return True

        def doubt(copy: StoredCopy) -> None:
            group.forgive([copy.name])
            group.expose([copy.name])
            group.interrupted.add(copy.name)

        began_s = trio.current_time()
        dead_letters = self._desk.admin.dead_letters
        group.allow_pause(PAUSE_S[group.kind])  # the retry topic may be new to the members
        try:
            dead = await dead_letters.of(group.name)
            async for sent in dead_letters.send_back(dead, per_s=50.0, wanted=choose):
                sending.clear()
                if sent.topic:
                    copy = self._desk.cluster.locate(sent.message)
                    group.returned.add(copy)
                    group.note_fetch([copy.name])
                    self._model.confirm(began_s=began_s, on_loss=partial(doubt, copy))
        except ClientError:
            group.maybe_returned += 1
            group.forgive(sending)

    async def dismiss(self, group: ModelGroup) -> None:
        began_s = trio.current_time()
        dead_letters = self._desk.admin.dead_letters
        with suppress(ClientError):  # the letters then stay in `maybe_dismissed` only
            dead = await dead_letters.of(group.name)
            for queue in dead.queues:
                offsets = filter(queue.is_waiting, range(queue.low, queue.high))
                letters = {(queue.queue.broker_name, offset) for offset in offsets}
                group.maybe_dismissed |= letters
                await dead_letters.dismiss(queue)
                group.dismissed |= letters
                doubt = partial(group.dismissed.difference_update, letters)
                self._model.confirm(began_s=began_s, on_loss=doubt)
