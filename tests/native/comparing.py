"""Compares a C function with its Python reference, and makes input for both."""

import os
import struct

import pytest
from hypothesis import strategies as st

from broker_trio import native
from broker_trio.model.errors import LocalProtocolError, RemoteProtocolError
from broker_trio.wire.frames.command import Command, Serialize
from broker_trio.wire.frames.serialize import encode

IS_REQUIRED = "BROKER_TRIO_CI" in os.environ and not native.is_switched_off()
pytestmark = pytest.mark.skipif(
    bool(native.WHY_MISSING) and not IS_REQUIRED, reason=f"does not apply: {native.WHY_MISSING}"
)
I32, OFFSET = st.integers(-(2**31), 2**31 - 1), st.integers(0, 2**62)
SMALL = st.integers(0, 2)
EDGES = b"\x00\x01\x17\x18\x7f\x80\xff/09:@AZ[`az{+="


def plain(value):
    """A column may be a list on one side and a tuple on the other."""
    if not isinstance(value, list | tuple):
        return type(value), value
    return getattr(value, "_fields", ()), [plain(one) for one in value]


def same(function, *arguments):
    """Compare results or errors, and return the result."""
    outcomes = []
    for one in (function, native.REFERENCES[function]):
        try:
            outcomes.append(one(*arguments))
        except (LocalProtocolError, RemoteProtocolError, struct.error) as error:
            outcomes.append(repr(error))
    assert plain(outcomes[0]) == plain(outcomes[1])
    return outcomes[0]


def damaged(data, begin=0):
    """The data cut at each position, and with each byte replaced by each of `EDGES`."""
    for at in range(begin, len(data)):
        yield data[:at]
        for byte in EDGES:
            yield data[:at] + bytes([byte]) + data[at + 1 :]


def send(serialize, opaque, queue_id=12, born_ms=1_795_406_085_767, keys='ü/"', body=b"body"):
    number = int if serialize is Serialize.CBOR else str
    ext = {"b": "T", "e": number(queue_id), "g": number(born_ms), "Signature": "a+/0="}
    ext["i"] = f"UNIQ_KEY\x01AB12\x02KEYS\x01{keys}\x02"
    return encode(Command(310, opaque, 0, ext, body, serialize=serialize))


def hosts(sys_flag):
    return [bytes([bit]) * (20 if sys_flag & bit else 8) for bit in (0x10, 0x20)]
