"""Configures our broker and Apache's so that each can open the other's store."""

from typing import Final

from tests.interop.clusters import Cluster, ServerProcess
from tests.interop.differ import Side
from tests.interop.raw import Connection

SEGMENT: Final = 256 << 10
UNITS: Final = 50
OURS: Final = {
    "BROKER_TRIO__STORE__COMMIT_LOG_SEGMENT_BYTES": str(SEGMENT),
    "BROKER_TRIO__STORE__CONSUME_QUEUE_SEGMENT_UNITS": str(UNITS),
    "BROKER_TRIO__STORE__MESSAGE_SIZE_MAX": "65536",
}
APACHE: Final = (
    f"mappedFileSizeCommitLog={SEGMENT}",
    f"mappedFileSizeConsumeQueue={UNITS * 20}",
    "maxMessageSize=65536",
)
GROUP: Final = "files-group"


def side_of(server: ServerProcess, nameserver: ServerProcess, connection: Connection) -> Side:
    cluster = Cluster("either", nameserver.address, server.address, "broker-a")
    return Side(cluster, connection, connection, {"group": GROUP})
