"""Makes a key and a certificate that nobody vouches for, for clients that check none.

It hides the traffic from those who only listen, and proves nothing. The module ssl cannot make a
certificate, so the few numbers of ECDSA on P-256 are computed here, once in the life of a process.
"""

import os
import secrets
import ssl
import tempfile
from base64 import encodebytes
from functools import cache
from hashlib import sha256
from typing import Final

from broker_trio.model.tls.settings import TlsSection
from broker_trio.runtime.tls import openssl
from broker_trio.runtime.tls.seam import TlsIdentity

Point = tuple[int, int]

PRIME: Final = 2**256 - 2**224 + 2**192 + 2**96 - 1
ORDER: Final = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
BASE: Final = (
    0x6B17D1F2E12C4247F8BCE6E563A440F277037D812DEB33A0F4A13945D898C296,
    0x4FE342E2FE1A7F9B8EE7EB4A7C0F9E162BCE33576B315ECECBB6406837BF51F5,
)
CURVE: Final = bytes.fromhex("06082a8648ce3d030107")  # this and the next three: encoded OIDs
EC_KEY: Final = bytes.fromhex("06072a8648ce3d0201")
ECDSA_SHA256: Final = bytes.fromhex("06082a8648ce3d040302")
COMMON_NAME: Final = bytes.fromhex("0603550403")
INTEGER, BITS, OCTETS, TEXT, UTC_TIME, LONG_TIME, SEQUENCE, SET = 2, 3, 4, 12, 23, 24, 48, 49
TAGGED: Final = 0xA0


def self_signed(_settings: TlsSection, _own: bytes, _ca: bytes, *, protocol: str) -> TlsIdentity:
    """Implements `Tls` for a server that has no files, and opens no connections by it."""

    @cache
    def context() -> ssl.SSLContext:
        in_memory = hasattr(os, "memfd_create")  # OpenSSL takes keys only by path
        with open(os.memfd_create("key"), "wb") if in_memory else tempfile.TemporaryFile() as file:
            file.write(make_pem())
            file.seek(0)
            return openssl.unchecked_server(f"/dev/fd/{file.fileno()}", protocol)

    client = openssl.OpenSslClient(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    return TlsIdentity(lambda: openssl.OpenSslSession(context(), is_server=True), client, [], [])


def make_pem() -> bytes:
    """A new private key, and its certificate, which does not expire."""
    key = secrets.randbelow(ORDER - 1) + 1
    x, y = _times(key)
    public = _der(BITS, b"\0\4", x.to_bytes(32), y.to_bytes(32))
    name = _der(SEQUENCE, _der(SET, _der(SEQUENCE, COMMON_NAME, _der(TEXT, b"broker-trio proxy"))))
    algorithm = _der(SEQUENCE, ECDSA_SHA256)
    signed = _der(
        SEQUENCE,
        _der(TAGGED, _integer(2)),  # version 3
        _integer(secrets.randbits(64) + 1),
        algorithm,
        name,
        _der(SEQUENCE, _der(UTC_TIME, b"200101000000Z"), _der(LONG_TIME, b"99991231235959Z")),
        name,
        _der(SEQUENCE, _der(SEQUENCE, EC_KEY, CURVE), public),
    )
    nonce = secrets.randbelow(ORDER - 1) + 1
    r = _times(nonce)[0] % ORDER
    s = (int.from_bytes(sha256(signed).digest()) + r * key) * pow(nonce, -1, ORDER) % ORDER
    signature = _der(BITS, b"\0", _der(SEQUENCE, _integer(r), _integer(s)))
    private = _der(SEQUENCE, _integer(1), _der(OCTETS, key.to_bytes(32)), _der(TAGGED, CURVE))
    certificate = _der(SEQUENCE, signed, algorithm, signature)
    return _pem(b"EC PRIVATE KEY", private) + _pem(b"CERTIFICATE", certificate)


def _times(factor: int) -> Point:
    """The base point multiplied by a number below its order."""
    point = BASE
    for bit in f"{factor:b}"[1:]:
        point = _add(point, point)
        if bit == "1":
            point = _add(point, BASE)
    return point


def _add(one: Point, other: Point) -> Point:
    (x1, y1), (x2, y2) = one, other
    rise, run = (3 * x1 * x1 - 3, 2 * y1) if one == other else (y2 - y1, x2 - x1)
    slope = rise * pow(run, -1, PRIME) % PRIME
    x = (slope * slope - x1 - x2) % PRIME
    return x, (slope * (x1 - x) - y1) % PRIME


def _der(tag: int, *parts: bytes) -> bytes:
    content = b"".join(parts)
    length = len(content).to_bytes(1 if len(content) < 256 else 2)
    return bytes([tag] if len(content) < 128 else [tag, 0x80 + len(length)]) + length + content


def _integer(value: int) -> bytes:
    return _der(INTEGER, value.to_bytes(value.bit_length() // 8 + 1))


def _pem(label: bytes, der: bytes) -> bytes:
    return b"-----BEGIN %s-----\n%s-----END %s-----\n" % (label, encodebytes(der), label)
