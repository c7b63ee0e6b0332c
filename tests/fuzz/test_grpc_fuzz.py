"""No sequence of HTTP/2 frames makes a gRPC connection raise, spin or leak.

One task serves all connections of a proxy, so an exception of one would end them all. Valid,
misplaced and mutated frames arrive in any chunking, between the steps of handlers and server.
"""

import random
from collections import Counter
from functools import partial

from hyperframe import frame as frames

from broker_trio.proxy.config import GrpcLimits
from broker_trio.proxy.grpc import connection
from broker_trio.proxy.grpc.schema import pb
from broker_trio.proxy.stats import ProxyStats
from tests.fuzz.mutate import mutate
from tests.seeds import short_and_long

HELLO = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frames.SettingsFrame(0).serialize()
LIMITS = GrpcLimits(streams_max=8, calls_max=8, working_bytes_max=60_000, request_s=10, idle_s=40)
HEADERS = {":method": "POST", ":scheme": "http", ":authority": "proxy"}
ODD_HEADERS = ({"content-length": "5"}, {"content-type": "text"}, {"x": "\n"}, {"priority": "i"})
REQUEST_SIZES = (0, 0, 10, 10, 100, 20_000, 40_000, 70_000, 90_000)
RESPONSES = [pb.Message(body=bytes(size)) for size in (0, 10, 10, 65_526, 70_000)]
STEPS_MAX = 300


def encode_headers(headers):
    """Use no HPACK table, so that a block stays valid whatever came before it."""
    fields = (f"\0{len(name):c}{name}{len(value):c}{value}" for name, value in headers.items())
    return "".join(fields).encode()


class RandomClient:
    """Makes frames without reading any. `error_rate` is the chance of each kind of mistake."""

    def __init__(self, rng):
        self.rng = rng
        self.error_rate = rng.choice((0, 0, 0.01, 0.05))
        self.stream_ids = []
        self.unsent = {}  # The rest of each open request, by stream id.

    def errs(self):
        return self.rng.random() < self.error_rate

    def make_bytes(self):
        makers = (self.open_stream, self.continue_request, self.make_control_frame)
        (make,) = self.rng.choices(makers, (2, 6, 3)) if self.unsent else (self.open_stream,)
        made = make()
        if self.errs():
            made[-1].stream_id = self.rng.choice((0, 2, 999, *self.stream_ids))
        data = b"".join(frame.serialize() for frame in made)
        return mutate(self.rng, data, [HELLO, data]) if self.errs() else data

    def make_message(self):
        size = self.rng.choice(REQUEST_SIZES)
        is_compressed = self.rng.random() < 0.1
        return bytes([is_compressed]) + size.to_bytes(4) + bytes(size)

    def open_stream(self):
        rng = self.rng
        stream_id = 2 * len(self.stream_ids) + 1
        self.stream_ids.append(stream_id)
        path = rng.choice(("/unary", "/unary", "/unary", "/stream", "/stream", "/unknown"))
        count = 3 if path == "/stream" or self.errs() else 1
        self.unsent[stream_id] = b"".join(self.make_message() for _ in range(count))
        headers = HEADERS | {":path": path, "content-type": "application/grpc"}
        block = encode_headers(headers | (rng.choice(ODD_HEADERS) if rng.random() < 0.2 else {}))
        if rng.random() < 0.8:
            return [frames.HeadersFrame(stream_id, block, flags=["END_HEADERS"])]
        rest = frames.ContinuationFrame(stream_id, block[9:], flags=["END_HEADERS"])
        return [frames.HeadersFrame(stream_id, block[:9]), rest]

    def continue_request(self):
        rng = self.rng
        stream_id = rng.choice(list(self.unsent))
        unsent = self.unsent.pop(stream_id)
        if rng.random() < 0.05:
            return [frames.HeadersFrame(stream_id, flags=["END_HEADERS", "END_STREAM"])]
        size = rng.choice((0, 3, 20, 16_000, 16_000, 16_000))
        frame = frames.DataFrame(stream_id, unsent[:size])
        if rng.random() < 0.1:
            frame.flags.add("PADDED")
            frame.pad_length = rng.randrange(256)
        if rng.random() < (0.03 if unsent[size:] else 0.7):
            frame.flags.add("END_STREAM")
        else:
            self.unsent[stream_id] = unsent[size:]
        return [frame]

    def make_control_frame(self):
        rng = self.rng
        stream_id = rng.choice(self.stream_ids[-8:])
        size = rng.choice((0, (1 << 31) - 1) if self.errs() else (1, 100, 100_000))
        weights = {
            frames.RstStreamFrame(stream_id, rng.choice((0, 8))): 6,
            frames.WindowUpdateFrame(stream_id, size): 6,
            frames.WindowUpdateFrame(0, size): 8,
            frames.PingFrame(0): 1,
            frames.PingFrame(0, flags=["ACK"]): 6,
            frames.PriorityFrame(stream_id): 1,
            frames.SettingsFrame(
                0, {frames.SettingsFrame.INITIAL_WINDOW_SIZE: max(size - 1, 0)}
            ): 2,
            frames.SettingsFrame(0, {frames.SettingsFrame.HEADER_TABLE_SIZE: size}): 1,
            frames.SettingsFrame(0, flags=["ACK"]): 0.5,
            frames.GoAwayFrame(0, error_code=int(self.errs())): 1,
        }
        return rng.choices(list(weights), list(weights.values()))


class RandomProxy:
    """Drives one connection as the server does, and is its service."""

    def __init__(self, rng):
        self.rng = rng
        self.now = 0.0
        self.is_woken = False
        self.client = RandomClient(rng)
        self.unread = HELLO
        self.sending = None  # What `sent` gets once the socket has taken the last output.
        self.working = []  # The calls that a handler has yet to finish.
        self.given_back = []
        self.stats = ProxyStats()
        self.connection = connection.GrpcConnection(
            "127.0.0.1:1", self, LIMITS, self.stats, lambda: self.now, self.wake
        )

    def wake(self, _connection):
        self.is_woken = True

    def open(self, call):
        call.is_stream = call.header(b":path") == "/stream"
        call.bytes_max = 60_000 if call.is_stream else 80_000
        return call.header(b":path") != "/unknown"

    def refuse(self, call, refusal):
        call.finish(str(refusal.code.value), RESPONSES[0])

    def request(self, call, _data):
        if call not in self.working:
            self.working.append(call)
            if call.is_stream:
                call.on_lost = partial(self.end_stream, call)
        if self.rng.random() < 0.3:
            self.respond(call)

    def end_stream(self, call):
        self.working.remove(call)
        call.on_lost = None
        if call.trailers is None:
            call.finish("ended")

    def respond(self, call):
        response = self.rng.choice(RESPONSES)
        if not call.is_stream:
            self.working.remove(call)
            if self.rng.random() < 0.5:
                call.on_lost = partial(self.given_back.append, call)
            call.finish("ok", response)
        elif self.rng.random() < 0.8:
            call.send(response)
        else:
            self.end_stream(call)

    def run_handler(self):
        if self.working:
            self.respond(self.rng.choice(self.working))

    def read(self):
        if len(self.unread) < 100:
            self.unread += b"".join(self.client.make_bytes() for _ in range(self.rng.randint(1, 6)))
        size = self.rng.randint(1, self.rng.choice((20, 4_096, 50_000, 50_000)))
        self.connection.receive(self.unread[:size])
        self.unread = self.unread[size:]

    def write(self):
        if self.sending is not None:
            self.connection.sent(self.sending)
            self.sending = None
        if not self.is_woken:
            assert self.connection.output() == (b"", 0), "output waits, and nobody was woken"
            assert not self.is_woken, "the writing task would spin"
            return
        self.is_woken = False
        _, self.sending = self.connection.output()
        if self.connection.is_done:
            self.connection.close()

    def sweep(self):
        self.now += self.rng.choice((1, 1, 1, 21))
        if self.connection.overdue(self.now):
            self.connection.close()

    def check_open_counts(self):
        """`close` writes off all buffers, so a leak of an open connection shows only here."""
        served = self.connection
        calls = served._calls.values()
        buffered = sum(len(call.received) + call.unsent for call in calls) + (self.sending or 0)
        assert served.buffered == self.stats.buffered_bytes == buffered
        assert served._granted == sum(call.granted for call in calls)
        assert self.stats.working_bytes == sum(call.working for call in calls)
        assert self.stats.calls_count == len(calls) <= 2 * LIMITS.streams_max
        assert {*served._wanting, *served._responding} <= set(served._calls)
        assert len(served._window_used) <= LIMITS.streams_max
        assert all(call.trailers is None for call in self.working), "a handler was not told"

    def run(self):
        steps = (self.read, self.write, self.run_handler, self.sweep, self.connection.drain)
        for step in self.rng.choices(steps, (100, 70, 30, 5, 0.5), k=STEPS_MAX):
            step()
            if self.connection.is_closed:
                break
            self.check_open_counts()
        self.connection.close()
        assert not any(call.is_stream for call in self.working)
        while self.working:
            self.run_handler()
        self.write()
        stats = self.stats
        assert (stats.calls_count, stats.buffered_bytes, stats.working_bytes) == (0, 0, 0)
        assert (stats.open_calls.total(), stats.calls.total()) == (0, self.connection.calls_opened)
        assert len(self.given_back) == len(set(self.given_back))


@short_and_long(1, 30, 5_000)
def test_no_frames_make_a_connection_raise_spin_or_leak(seed, rounds, monkeypatch):
    monkeypatch.setattr(connection, "GRANTED_MAX", 100_000)
    reached = Counter()
    for number in range(rounds):
        proxy = RandomProxy(random.Random(seed + number))
        proxy.run()
        reached.update(outcome for _, outcome in proxy.stats.calls)
        reached["given back"] += len(proxy.given_back)
        reached["bad input"] += proxy.connection.error is not None
    expected = {"ok", "ended", "reset", "grpc_8", "grpc_13", "40800", "given back", "bad input"}
    assert expected <= set(+reached)
