"""Messages that a consumer gives back by sending them to the retry topic itself."""

from types import SimpleNamespace

from broker_trio.client.consume.queues.send_back import Returns
from broker_trio.model.message import MessageExt
from broker_trio.wire.records.properties import parse_properties


def test_send_back_always_waits_for_the_store():
    """The offset moves on the answer, so the answer must mean that the copy is kept."""
    member = SimpleNamespace(options=SimpleNamespace(retries_max=None))
    properties = {"WAIT": "false", "A": "b"}
    message = MessageExt(
        topic="orders", queue_id=0, queue_offset=0, physical_offset=0, properties=properties
    )
    sent = parse_properties(Returns(member, lambda *_: None)._properties(message, 0))
    assert sent["A"] == "b"
    assert "WAIT" not in sent
