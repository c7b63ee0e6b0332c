"""Lets one send-back at a time work on a group's dead letters.

A send-back is slow, and goes by the state that the letters had when it began. A second one would
send them again, and a dismissal would not stop it. So it locks the dead-letter queues as an orderly
consumer would, and our brokers refuse a dismissal while they are locked. The lock of a process that
was killed ends after a minute.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from secrets import token_hex
from typing import Final

import anyio

from broker_trio.client.admin.asking import ask_each
from broker_trio.client.admin.dead_queue import DeadQueue
from broker_trio.client.consume.group_calls import GroupCalls
from broker_trio.client.errors import ClientError
from broker_trio.client.routes.calls import Calls
from broker_trio.model.names import DLQ_PREFIX, TOOL_GROUP

RENEW_S: Final = 15.0


class LettersLocked(ClientError):
    """Another send-back is working on these dead letters."""

    def __init__(self, queue: DeadQueue) -> None:
        group = queue.queue.topic.removeprefix(DLQ_PREFIX)
        super().__init__(
            f"the dead letters of group {group} at {queue.queue.broker_name} are being sent back"
        )


@asynccontextmanager
async def lock_letters(calls: Calls, queues: Sequence[DeadQueue]) -> AsyncIterator[None]:
    """Hold the queues' locks during the block. Raises `LettersLocked`, and other `ClientError`s.

    If a lock cannot be renewed, the block is cancelled and that error is raised.
    """
    locks = GroupCalls(calls, TOOL_GROUP, f"send-back@{token_hex(8)}")
    errors: list[Exception] = []  # raised outside the task group, which would wrap them

    async def take() -> None:
        for one in queues:
            if one.queue not in await locks.lock(one.address, [one.queue]):
                raise LettersLocked(one)

    async def renew(block: anyio.CancelScope) -> None:
        try:
            while True:
                await anyio.sleep(RENEW_S)
                await take()
        except ClientError as error:
            errors.append(error)
            block.cancel()

    try:
        await take()
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(renew, tasks.cancel_scope)
            try:
                yield
            except Exception as error:  # noqa: BLE001 -- raised below
                errors.append(error)
            tasks.cancel_scope.cancel()
    finally:
        with anyio.CancelScope(shield=True):  # A lock that cannot be released ends by itself.
            by_queue = {one.queue: one for one in queues}
            await ask_each(by_queue, lambda one: locks.unlock(one.address, [one.queue]))
    if errors:
        raise errors[0]
