"""Loads the messages of `apache.rocketmq.v2` from their descriptors; NOTICE names the source.

The pool is private. Generated modules would use the default one, and could not be imported into a
process that also has the official Python client.
"""

from importlib.resources import files
from types import SimpleNamespace
from typing import Any, Final

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

SERVICE: Final = "apache.rocketmq.v2.MessagingService"

Proto = Any
"""A protobuf message. Its class is made at run time, so that no type checker knows its fields."""

POOL: Final = descriptor_pool.DescriptorPool()


def _load() -> SimpleNamespace:
    data = files("broker_trio.proxy.grpc").joinpath("rocketmq_v2.binpb").read_bytes()
    names: dict[str, object] = {}
    for file in descriptor_pb2.FileDescriptorSet.FromString(data).file:
        described = POOL.AddSerializedFile(file.SerializeToString())
        for name, message in described.message_types_by_name.items():
            names[name] = message_factory.GetMessageClass(message)
        for name, enum in described.enum_types_by_name.items():
            names[name] = SimpleNamespace(**{value.name: value.number for value in enum.values})
    return SimpleNamespace(**names)


pb: Final = _load()
"""Each message's class and each enum under its name: `pb.Status`, `pb.Encoding.GZIP`."""


def milliseconds(time: Proto) -> int:
    """The value of a `Duration` or a `Timestamp`."""
    value: int = time.seconds * 1_000 + time.nanos // 1_000_000
    return value


def set_time(time: Proto, value_ms: int) -> None:
    """Fill a `Duration` or a `Timestamp`. Clients throw at a negative one, and beyond year 9999."""
    if not 0 <= value_ms < 253_402_300_800_000:
        value_ms = 0
    time.seconds = value_ms // 1_000
    time.nanos = value_ms % 1_000 * 1_000_000
