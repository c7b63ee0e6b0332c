"""Reads the frames that carry a pair's tables."""

from broker_trio.wire.replication import FRAME_BYTES_MAX, Metadata, ReplicationFrames


def parts(frames) -> list[Metadata]:
    """What the frames say."""
    reader = ReplicationFrames(FRAME_BYTES_MAX)
    found = []
    for frame in frames:
        reader.receive_data(frame)
        while (message := reader.next_message()) is not None:
            found.append(message)
    return found
