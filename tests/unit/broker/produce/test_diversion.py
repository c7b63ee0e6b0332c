"""A diverted send reaches its `Diversion`, and its reply has the recall handle."""

import pytest

from broker_trio.model.names import TIMER_TOPIC
from broker_trio.wire.sends.forwarded import decode_round
from tests.unit.broker.fakes import Producer, running
from tests.unit.broker.produce.test_burst import CODECS, KEY, frame

TIMED = "UNIQ_KEY\x01{key}\x02TIMER_DELAY_SEC\x015\x02"


class Elsewhere:
    """Stores messages in another topic, and makes their handles of their keys."""

    def append(self, appender, draft, uniq_key):
        draft.topic = "elsewhere"
        return appender.append(draft), uniq_key + b"-=="


@pytest.mark.parametrize("how", CODECS)
async def test_each_reply_has_its_handle(autojump_clock, how):
    async with running() as broker:
        broker.parts.send.diversions[TIMER_TOPIC] = Elsewhere()
        producer = Producer(broker)
        producer.send(b"".join(frame(n, properties=TIMED, **how) for n in range(100, 130)))
        handles = [response.ext["recallHandle"] for response in decode_round(producer.responses())]
        assert handles == [KEY.format(n) + "-==" for n in range(100, 130)]
        assert (producer.bursts(), len(broker.messages("elsewhere"))) == (0, 30)
        assert broker.messages("T") == []
