"""Connects users to their conversations. Each web server process has one `Gateway`."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import anyio
from broker_trio import Client, Delivered, LiteSubscription

Show = Callable[[str], Awaitable[None]]
"""Sends a text to a user, for example over a WebSocket."""


class Gateway:
    def __init__(self, mq: Client, replies: LiteSubscription) -> None:
        self._mq = mq
        self._replies = replies
        self._users: dict[str | None, Show] = {}

    async def ask(self, conversation: str, request: str) -> None:
        await self._mq.send("questions", request, lite_topic=conversation)

    async def connect(self, conversation: str, show: Show, *, replay: bool = False) -> None:
        """The user gets the replies that came while they were away, or with `replay` all."""
        self._users[conversation] = show
        await self._replies.add(conversation, start="first" if replay else None)

    async def disconnect(self, conversation: str) -> None:
        await self._replies.remove(conversation)
        del self._users[conversation]

    async def forward(self, message: Delivered) -> None:
        await self._users[message.lite_topic](message.body.decode())


@asynccontextmanager
async def open_gateway(mq: Client) -> AsyncIterator[Gateway]:
    async with (
        mq.subscribe_lite("replies", group="gateways") as replies,
        anyio.create_task_group() as tasks,
    ):
        gateway = Gateway(mq, replies)
        tasks.start_soon(replies.each, gateway.forward)
        yield gateway
        await replies.close()
