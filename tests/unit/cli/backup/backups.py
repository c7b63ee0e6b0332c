"""Writes backups for tests: of a running test cluster, or of a log that is made up."""

import struct
import time
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

import msgspec

from broker_trio.model.message import MessageExt
from broker_trio.model.topic import TopicConfig
from broker_trio.ops.backup.manifest import BackupManifest, BackupOrigin, describe_file
from broker_trio.store import snapshot
from broker_trio.store.queues.deletions import DELETIONS_PATH
from broker_trio.wire.records.properties import format_properties
from broker_trio.wire.records.record import BLANK_MAGIC, encode_record
from broker_trio.wire.tables import TopicsFile
from tests.unit.cli.live import Live
from tests.unit.client.admin.cluster import Running

SEGMENT = 128 << 10
PIECE = 32 << 10
LONG_AGO_MS = 1_700_000_000_000
HOUR_MS = 3_600_000


def write_backup(
    parent: Path,
    log: bytes,
    topics: Iterable[TopicConfig],
    *,
    broker: str = "broker-a",
    begin: int = 0,
    segment_bytes: int = SEGMENT,
    age_s: float = 0,
    cluster: str = "DefaultCluster",
    tables: Mapping[str, bytes] = {},
    origin: BackupOrigin | None = None,
) -> Path:
    table = TopicsFile(topic_config_table={config.topic_name: config for config in topics})
    files = {"config/topics.json": msgspec.json.encode(table), **tables}
    files |= {f"log/{at:020d}": log[at : at + PIECE] for at in range(begin, len(log), PIECE)}
    taken = time.gmtime(time.time() - age_s)
    manifest = BackupManifest(
        format=1,
        cluster=cluster,
        broker=broker,
        begin=begin,
        end=len(log),
        segment_bytes=segment_bytes,
        files=[describe_file(path, data) for path, data in files.items()],
        time=time.strftime("%Y-%m-%dT%H:%M:%SZ", taken),
        origin=origin,
    )
    directory = parent / f"{broker}-{time.strftime('%Y%m%dT%H%M%SZ', taken)}"
    for path, data in {**files, "manifest.json": msgspec.json.encode(manifest)}.items():
        (directory / path).parent.mkdir(parents=True, exist_ok=True)
        (directory / path).write_bytes(data)
    return directory


def back_up(cluster: Live, parent: Path, *, age_s: float = 0) -> None:
    async def copy(running: Running) -> None:
        for broker in cluster.brokers:
            parts = running.rocketmq.parts(broker)
            log = parts.store.log
            data = await log.read(0, log.max_offset) if log.max_offset else b""
            topics = parts.topics.table.values()
            files = (parts.offsets.file, parts.groups.file)
            tables = {file.path: await file.encode_content() for file in files}
            tables[DELETIONS_PATH] = snapshot.encode(parts.store.queues.deletions)
            write_backup(
                parent,
                data,
                topics,
                broker=broker,
                segment_bytes=64 << 20,
                age_s=age_s,
                tables=tables,
            )

    cluster.do(copy)


class MadeLog:
    """A commit log of one topic, to which a test adds any records."""

    def __init__(self, topic: str, queues: int = 1) -> None:
        self.config = TopicConfig(topic, queues, queues)
        self.data = bytearray()
        self._next_offsets: dict[tuple[str, int], int] = {}

    def add(self, body: bytes, *, hour: int = 0, queue_id: int = 0, **fields: Any) -> None:
        topic = fields.pop("topic", self.config.topic_name)
        properties = {"UNIQ_KEY": f"{len(self.data):032X}"} | fields.pop("properties", {})
        raw = format_properties(properties)
        if len(self.data) % SEGMENT + len(body) + len(raw) + 300 > SEGMENT:
            self.end_segment()
        offset = self._next_offsets.get((topic, queue_id), 0)
        self._next_offsets[topic, queue_id] = offset + 1
        message = MessageExt(
            topic=topic,
            queue_id=queue_id,
            queue_offset=offset,
            physical_offset=len(self.data),
            stored_body=body,
            born_timestamp_ms=LONG_AGO_MS,
            store_timestamp_ms=LONG_AGO_MS + hour * HOUR_MS,
            **fields,
        )
        self.data += encode_record(message, bytes(8), bytes(8), raw)

    def end_segment(self) -> None:
        left = SEGMENT - len(self.data) % SEGMENT
        self.data += struct.pack(">iI", left, BLANK_MAGIC).ljust(left, b"\0")

    def save(self, parent: Path, **options: Any) -> Path:
        return write_backup(parent, bytes(self.data), [self.config], **options)
