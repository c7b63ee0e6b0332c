"""Holds a frame of each kind of the replication stream."""

from broker_trio.wire import replication as wire
from broker_trio.wire.replication import (
    Ack,
    Attach,
    Attached,
    Challenge,
    Chunk,
    Hello,
    Metadata,
    Rejection,
    ReplicationFrames,
    Welcome,
)

A, B = "0a" * 16, "0b" * 16
NONCE, PROOF = bytes(range(32)), bytes(32)
HELLO = Hello(1, "C", "b", 2, B, NONCE, PROOF)
ATTACH = Attach((7, A), (7, A), [(1, A, 0), (7, A, 90)], 100, 80, 4096, 0, 5)
ATTACHED = Attached((8, B), b"r", [(1, A, 0), (8, B, 100)], 90, 0, 60, 10, 5)
METADATA = Metadata("topics", {"T": {"perm": 6}}, ["U"], (0, 1, 2), True, False, 100)
CHUNK = Chunk((7, A), 100, 90, 110, 3, 1_700_000_000_000, b"0123456789")
ACK = Ack(B, (7, A), 110, 90, True)
BODIES = (
    Challenge(1, NONCE),
    HELLO,
    Welcome(PROOF),
    ATTACH,
    ATTACHED,
    Rejection("no"),
    METADATA,
    wire.FetchLog(0, 512, 4_096, wants_data=True, differs=False),
    wire.LogPart(b"log", b"pages", ATTACH.epochs, 0, 4_096, 1_700_000_000_000),
    wire.QueueStarts([("orders", 0, 7)], last=True),
    wire.FetchFile("config/topics.json"),
    wire.TableMarker(3, log_end=4_096),
    wire.FilePart(b"{}", last=True),
)


def framed(message):
    if isinstance(message, Chunk):
        return wire.encode_chunk(message)
    return wire.encode_ack(message) if isinstance(message, Ack) else wire.encode(message)


def read(data, *, limit=wire.FRAME_BYTES_MAX):
    frames = ReplicationFrames(limit)
    frames.receive_data(data)
    return frames.next_message()
