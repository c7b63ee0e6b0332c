"""Messages that a consumer gives back by sending them to the retry topic itself."""

from types import SimpleNamespace
from unittest.mock import MagicMock

import trio
import trio.testing

from broker_trio.client.consume.queues.send_back import WORKERS, Returns
from broker_trio.model.message import MessageExt
from broker_trio.wire.records.properties import parse_properties


def test_send_back_always_waits_for_the_store():
    """The offset moves on the response, so the response must mean that the copy is kept."""
    member = SimpleNamespace(options=SimpleNamespace(retries_max=None))
    properties = {"WAIT": "false", "A": "b"}
    message = MessageExt(
        topic="orders", queue_id=0, queue_offset=0, physical_offset=0, properties=properties
    )
    sent = parse_properties(Returns(member, lambda *_: None)._properties(message, 0))
    assert sent["A"] == "b"
    assert "WAIT" not in sent


async def test_a_silent_broker_holds_up_only_one_worker():
    member, asked = MagicMock(), []

    async def never_found(broker: str) -> None:
        asked.append(broker)
        await trio.sleep_forever()

    member.session.broker_address = never_found
    returns = Returns(member, lambda *_: None)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(returns.keep)
        for _ in range(WORKERS + 1):
            await trio.testing.wait_all_tasks_blocked()
            returns.put(MagicMock(**{"source.dropped": False}))
        await trio.testing.wait_all_tasks_blocked()
        assert len(asked) == WORKERS
        nursery.cancel_scope.cancel()
