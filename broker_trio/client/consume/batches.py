"""Hands out messages in batches that are settled together, for a bulk insert into a database.

async for batch in subscription.batches(100):
    async with batch:                    leaving normally     all acknowledged
        await insert(batch)              by an exception      all tried again later
        batch[7].reject("no price")      this one alone, either way
"""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Self, final, overload

from broker_trio.client.consume.queues.delivered import Delivered, HandledInBlock, Outcome

SettleBatch = Callable[[Sequence[Delivered], list[Outcome]], bool]
"""Applies each message's outcome; returns whether to drop the handler's exception."""


@final
class Batch(Sequence[Delivered], HandledInBlock[list[Outcome]]):
    """One or more messages from any of the subscription's queues, in order within each queue."""

    def __init__(self, messages: Sequence[Delivered], settle: SettleBatch) -> None:
        self._settle = settle
        self._messages = tuple(messages)

    def __len__(self) -> int:
        return len(self._messages)

    def __iter__(self) -> Iterator[Delivered]:
        return iter(self._messages)

    @overload
    def __getitem__(self, index: int) -> Delivered: ...

    @overload
    def __getitem__(self, index: slice) -> Sequence[Delivered]: ...

    def __getitem__(self, index: int | slice) -> Delivered | Sequence[Delivered]:
        return self._messages[index]

    def __repr__(self) -> str:
        return f"<batch of {len(self)} messages>"

    def enter(self) -> None:
        for message in self._messages:
            message.enter()

    def leave(self, error: BaseException | None) -> list[Outcome]:
        return [message.leave(error) for message in self._messages]

    def settle(self, outcomes: list[Outcome]) -> bool:
        return self._settle(self._messages, outcomes)


@final
class Batches:
    """Iterates over a subscription's batches until it ends. Cancelling loses no message."""

    def __init__(self, take: Callable[[], Awaitable[list[Delivered]]], settle: SettleBatch) -> None:
        self._settle = settle
        self._take = take

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Batch:
        return Batch(await self._take(), self._settle)
