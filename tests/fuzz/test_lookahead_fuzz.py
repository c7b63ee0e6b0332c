"""Whatever bytes wait behind a backlog, only frames of the stream pass it, whole and in order."""

import random

from broker_trio.broker.produce.send import SEND_CODES
from broker_trio.model.codes import RequestCode
from broker_trio.remoting.turns.lookahead import HEADER_AT, Lookahead, list_beginnings
from broker_trio.wire.frames.command import Command, Serialize
from broker_trio.wire.frames.serialize import encode
from tests.fuzz.mutate import mutate
from tests.seeds import short_and_long

HEARTBEAT = encode(Command(RequestCode.HEART_BEAT, 1, body=b"{}"))
MEMBERS = encode(Command(RequestCode.GET_CONSUMER_LIST_BY_GROUP, 2, serialize=Serialize.ROCKETMQ))
SEND = encode(Command(RequestCode.SEND_MESSAGE_V2, 3, body=HEARTBEAT))
STREAM = SEND + HEARTBEAT + SEND + MEMBERS + HEARTBEAT


def split_frames(data):
    """Split the stream by its length fields alone, as the connection does later."""
    frames = []
    while len(data) >= 4 and len(data) >= (size := 4 + int.from_bytes(data[:4])):
        frames.append(data[:size])
        data = data[size:]
    return frames


def count_passed_frames(rng, data):
    lookahead = Lookahead([], 0, SEND_CODES)
    taken = []
    read_bytes = rng.randint(1, 200)
    for at in range(0, len(data), read_bytes):
        lookahead.add(data[at : at + read_bytes])
        taken += iter(lambda: lookahead.take_next(1_000, 0), None)
    expected = []
    at = 0
    for frame in split_frames(data)[: lookahead.frames_seen]:
        if not data.startswith(list_beginnings(SEND_CODES), at + HEADER_AT):
            expected.append(frame)
        at += len(frame)
    assert taken == expected, data
    return len(taken)


@short_and_long(1, 300, 30_000)
def test_mutated_stream_passes_exactly_the_frames_that_are_skipped_later(seed, rounds):
    rng = random.Random(seed)
    counts = {count_passed_frames(rng, mutate(rng, STREAM, [STREAM])) for _ in range(rounds)}
    assert {0, 1, 3} <= counts
