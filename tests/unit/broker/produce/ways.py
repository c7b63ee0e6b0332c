"""Sends by one of the two ways, `Bursts.store` or `Send.handle_send`, and asserts that it did."""

import trio

from broker_trio.broker.produce.burst import Bursts
from broker_trio.wire.frames.command import Command
from broker_trio.wire.frames.serialize import encode
from broker_trio.wire.sends.forwarded import decode_round
from tests.unit.access.lone_server import sign
from tests.unit.broker.fakes import Producer, send_fields

KEY = "UNIQ_KEY\x01" + "0" * 32 + "\x02"


def message(topic="T", body=b"x", *, more="", sender=None, code=310, **fields):
    """The frame of a send. `more` are further properties, and `sender` is an account."""
    ext = send_fields(b=topic, i=KEY + more, **fields)
    return encode(sign(Command(code, ext=ext, body=body), sender))


class Way:
    """A burst only ever succeeds: it leaves a refused or unusual send to the single way."""

    def __init__(self, monkeypatch, *, is_burst):
        self.is_burst = is_burst
        self.offered = 0  # Sends that reached `Bursts.store`.
        store = Bursts.store

        def count_and_store(storing, bursts):
            self.offered += sum(len(burst.sends) for burst in bursts)
            store(storing, bursts)

        monkeypatch.setattr(Bursts, "store", count_and_store)

    def connect(self, broker, **options):
        self.broker = broker
        self.producer = Producer(broker, bursts=self.is_burst, **options)

    def send(self, data, count=1, *, is_usual=True):
        """Send copies of a frame in one read, and return how many were stored."""
        stats, batches = self.broker.store.stats, self.producer.batches
        stored_before, self.offered = stats.appended_count, 0
        batches.clear()
        self.producer.send(data * count)
        stored = stats.appended_count - stored_before
        assert self.offered == (count if self.is_burst else 0)
        assert batches == ([count] if self.is_burst and is_usual and stored == count else [])
        return stored

    def count_accepted(self, count, *arguments, **fields):
        """Send each message in a read of its own, so that each accepted one can be a burst."""
        data = message(*arguments, **fields)
        return sum(self.send(data) for _ in range(count))

    def responses(self):
        return decode_round(self.producer.responses())

    async def refuse(self, data):
        """Assert that a send is not stored, and return its response, which may be delayed."""
        before = len(self.responses())
        assert self.send(data) == 0
        if len(self.responses()) == before:
            await trio.sleep(1.01)
        (response,) = self.responses()[before:]
        return response
