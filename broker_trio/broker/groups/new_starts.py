"""Lists the groups whose starts in a topic are not durable yet.

A lost commit only repeats messages, but a group whose start is lost may start again at the queue's
end, and skip messages. So broker/confirming.py waits for entries in this list, and makes them as
durable as a send.
"""

from typing import final

import trio


@final
class NewStarts:
    """Numbers the starts, so that a confirmation covers only those from before it began."""

    def __init__(self) -> None:
        self.count = 0
        self.numbers: dict[str, int] = {}  # by the keys of the table of offsets
        self._waiting = trio.lowlevel.ParkingLot()

    def add(self, key: str) -> None:
        self.count += 1
        self.numbers[key] = self.count
        self._waiting.unpark_all()

    def forget_up_to(self, count: int) -> None:
        self.numbers = {key: number for key, number in self.numbers.items() if number > count}

    async def wait(self) -> None:
        await trio.lowlevel.checkpoint()
        while not self.numbers:
            await self._waiting.park()
