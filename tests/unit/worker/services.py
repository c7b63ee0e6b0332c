"""Runs a `Worker` against a threaded cluster: on either event loop, pulling or popping."""

import inspect
from dataclasses import dataclass
from itertools import count

import anyio
import anyio.lowlevel

from broker_trio.testing.threaded import ThreadedRocketMQ
from broker_trio.worker import Worker
from tests.waiting import async_wait_for

NUMBERS = count()


@dataclass
class Service:
    """A new worker, and the `name` of its new topic and group."""

    cluster: ThreadedRocketMQ
    backend: str
    mode: str

    def __post_init__(self):
        self.name = f"service-{next(NUMBERS)}"
        self.replies = f"{self.name}-replies"
        self.app = Worker()
        self.cluster.create_topic(self.name, queues=1)
        self.cluster.create_topic(self.replies, queues=1)

    def handler(self, **options):
        options = {"start": "first", "mode": self.mode, "retry_delay": 0, **options}
        return self.app.handler(self.name, group=self.name, **options)

    def run(self, messages, until=lambda: True):
        """Send the messages, and run the worker until they are settled and `until()` holds."""

        async def main():
            async with self.cluster.connect() as mq:
                if messages:
                    await mq.send_batch(self.name, messages)
                async with self.app.running(mq):
                    await async_wait_for(until, "the handlers", 30, pause_s=0.005)
                    await self.app.caught_up()

        anyio.run(main, backend=self.backend)

    def dead_letters(self):
        return {one.body: one.dead_letter_cause for one in self.cluster.dead_letters(self.name)}

    def counts(self):
        """Handled, retried and rejected."""
        (stats,) = self.app.report().stats
        assert stats.in_flight == 0
        return stats.handled, stats.retried, stats.rejected


def in_style(style, function):
    """The plain `function` itself, or an `async def` with its signature."""
    if style == "plain":
        return function

    async def on_loop(*arguments):
        await anyio.lowlevel.checkpoint()
        return function(*arguments)

    on_loop.__signature__ = inspect.signature(function)
    return on_loop
