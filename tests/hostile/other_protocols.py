"""Holds the first bytes that clients of other protocols send."""

from tests.hostile.servers import frame

CLIENT_HELLO = bytes.fromhex("16030100c8010000c40303") + bytes(range(200))
OTHER_PROTOCOLS = {
    "TLS": CLIENT_HELLO,
    "TLS, one byte": b"\x16" * 4,
    "HTTP": b"GET / HTTP/1.1\r\nHost: broker\r\n\r\n",
    "HTTP POST": b"POST /topics HTTP/1.1\r\nContent-Length: 5\r\n\r\nhello",
    "HTTP/2": b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    "PROXY": b"PROXY TCP4 1.2.3.4 5.6.7.8 1 2\r\n",
    "PROXY 2": b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c" + bytes(12),
    "SSH": b"SSH-2.0-OpenSSH_9.6\r\n",
    "SMTP": b"EHLO hostile\r\n",
    "Redis": b"*1\r\n$4\r\nPING\r\n",
    "Kafka": (2**31 - 1).to_bytes(4, "big") + b"\0\x12\0\0",
    "a frame of 2**31 - 1 bytes": b"\x7f\xff\xff\xff\0\0\0\x10",
    "a frame of 16 MiB and one": (1 << 24).to_bytes(4, "big") + b"\0\0\0\x10",
    "a negative frame": b"\xff\xff\xff\xfe\0\0\0\0",
    "a frame of no bytes": bytes(8),
    "a header longer than its frame": (20).to_bytes(4, "big") + b"\0\0\0\x40" + bytes(20),
    "a header of 16 MiB": ((1 << 24) - 8).to_bytes(4, "big") + b"\0\xff\xff\xff",
    "an unknown serialisation": frame(3, b"{}"),
    "serialisation 255": frame(255, b"{}"),
    "a header of no bytes": frame(0, b""),
    "a header that is no JSON": frame(0, b"\xff\xfe"),
    "a header that is a list": frame(0, b"[1]"),
    "a header that never ends": frame(0, b'{"a":' * 20_000),
    "a code that is a text": frame(0, b'{"code":"x","opaque":1}'),
    "a code beyond 32 bits": frame(0, b'{"code":4294967296,"opaque":1}'),
    "an opaque that is a list": frame(0, b'{"code":28,"opaque":[1]}'),
    "a cut ROCKETMQ header": frame(1, b"\0\x1c\0\0"),
    "fields that are not there": frame(1, bytes(17) + b"\x7f\xff\xff\xff"),
    "a CBOR header that is a number": frame(2, b"\x01"),
    "a CBOR header of tags": frame(2, b"\xd8\x1c\xd8\x1d\x00" * 20),
    "a CBOR bomb": frame(2, b"\x9b\x7f\xff\xff\xff\xff\xff\xff\xff"),
    "deep CBOR": frame(2, b"\x81" * 60_000),
}
