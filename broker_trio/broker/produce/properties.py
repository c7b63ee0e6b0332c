"""Scans the properties of an incoming message and decides which are stored, acted on or refused.

    name 0x01 value 0x02 name 0x01 value 0x02 …      (the last 0x02 may be missing)

Most properties are *plain* (`wire/sends/plain.py`): they are stored unchanged, with the broker's
additions. The others of one producer often differ only in UNIQ_KEY, so the rest is cached with its
result as a *shape*.

Properties are parsed into a dict if they are malformed, or hold a name that the broker acts on
(DELAY, timers, TRAN_MSG), must not store (POP_CK, transient ones) or refuses (inner batches).
As in RocketMQ, pairs without a name or a value are dropped, and the last of equal names wins.
"""

from collections.abc import Sequence
from typing import Final, final

import msgspec

from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.message import DELAY_LEVELS_MAX, OUR_PREFER_TIMER, PROPERTIES_SIZE_MAX
from broker_trio.model.names import TIMER_TOPIC, TRANS_HALF_TOPIC
from broker_trio.runtime.seams import Entropy
from broker_trio.wire.records.properties import tags_code_of
from broker_trio.wire.sends.plain import PlainProperties, is_plain_batch, plain_properties

TRANSIENT_PREFIX: Final = "__RMQ.TRANSIENT."
TIMER_NAMES: Final = frozenset({"TIMER_DELAY_SEC", "TIMER_DELAY_MS", "TIMER_DELIVER_MS"})
NO_DELAYED_HALF: Final = "a transactional message takes no delay and no timer"
NEVER_STORED: Final = frozenset({"POP_CK", "__CRC32#"})
ADDED_NAMES: Final = ("MSG_REGION", "TRACE_ON", "CLUSTER")
"""The broker adds these properties to every message, and drops a sender's values for them."""

NOTICED: Final = (
    b"DELAY\x01", b"TIMER_DEL", b"TRAN_MSG\x01", b"POP_CK\x01", b"INNER_", b"MSG_REGION\x01",
    b"TRACE_ON\x01", b"CLUSTER\x01", TRANSIENT_PREFIX.encode(), b"__CRC32#",
)  # fmt: skip
"""Properties with a pair that begins so are parsed."""
_KEYS: Final = b"\x02KEYS\x01"
_KEY_NAME: Final = b"UNIQ_KEY\x01"
SHAPE_BYTES_MAX: Final = 1_024  # larger shapes are not cached
SHAPES_MAX: Final = 1_024  # messages that each have their own KEYS gain nothing from the cache


class Scanned(msgspec.Struct, gc=False):
    """The result of a scan. A `special` message is rewritten before it is stored."""

    stored: bytes = b""
    tags_code: int = 0
    uniq_key: bytes = b""
    has_keys: bool = False
    diverted_to: str = ""  # the system topic in which a half message or a timer waits
    wait: bool = True
    delay_level: int = 0
    special: bool = False
    refusal: Refused | None = None


class _Shape(msgspec.Struct, gc=False):
    """The stored properties before and after the value of UNIQ_KEY, and their scan result."""

    before: bytes
    after: bytes
    tags_code: int
    has_keys: bool
    diverted_to: str


@final
class Scanner:
    """Scans properties and adds this broker's `MSG_REGION`, `TRACE_ON` and `CLUSTER`."""

    def __init__(self, entropy: Entropy, region: str, trace_on: str, cluster: str) -> None:
        self._entropy = entropy
        added = zip(ADDED_NAMES, (region, trace_on, cluster), strict=True)
        self._suffix = "".join(f"{name}\x01{value}\x02" for name, value in added).encode()
        self._shapes: dict[bytes, _Shape] = {}

    def scan(self, raw: bytes) -> Scanned:
        """Scan one message's properties. A refusal is returned in the result, not raised."""
        if (plain := plain_properties((raw,), NOTICED, self._suffix)) is not None:
            (stored,), (tags_code,), (key,) = plain
            return Scanned(stored, tags_code, key, _KEYS in b"\x02" + raw)
        key, rest = _without_key(raw)
        shape = self._shapes.get(rest)
        if shape is not None and key.isalnum():
            stored = shape.before + key + shape.after
            return Scanned(stored, shape.tags_code, key, shape.has_keys, shape.diverted_to)
        found = self._slow(raw)
        if found.uniq_key == key and found.wait and not found.special and key.isalnum():
            self._remember(rest, found)
        return found

    def scan_run(self, raws: Sequence[bytes]) -> PlainProperties | None:
        """Scan the properties of a burst; None unless all are plain."""
        return plain_properties(raws, NOTICED, self._suffix)

    def added_to_batch(self, body: bytes) -> bytes | None:
        """What is stored behind the properties of each item, if they are all plain."""
        return self._suffix if is_plain_batch(body, NOTICED, self._suffix) else None

    def _remember(self, rest: bytes, found: Scanned) -> None:
        if len(rest) > SHAPE_BYTES_MAX:
            return
        before, key, after = found.stored.partition(found.uniq_key)
        if not key or key in after or found.refusal is not None:
            return
        if len(self._shapes) >= SHAPES_MAX:
            self._shapes.clear()
        self._shapes[rest] = _Shape(
            before, after, found.tags_code, found.has_keys, found.diverted_to
        )

    def _slow(self, raw: bytes) -> Scanned:
        """Scan by parsing the properties into a dict."""
        found = Scanned()
        pairs: dict[str, str] = {}
        for piece in raw.decode("utf-8", "replace").split("\x02"):
            name, _, value = piece.partition("\x01")
            if name and value:
                pairs[name] = value
        found.wait = pairs.get("WAIT", "true").lower() != "false"
        if OUR_PREFER_TIMER in pairs:
            pairs.pop("DELAY", None)
        for name in list(pairs):
            if name in NEVER_STORED or name in ADDED_NAMES or name.startswith(TRANSIENT_PREFIX):
                del pairs[name]
        if not pairs.get("UNIQ_KEY"):
            pairs["UNIQ_KEY"] = f"{self._entropy.getrandbits(128):032X}"
        _judge(found, pairs)
        found.uniq_key = pairs["UNIQ_KEY"].encode()
        found.has_keys = "KEYS" in pairs
        tags = pairs.get("TAGS")
        if tags is not None:
            found.tags_code = tags_code_of(tags.encode())
        text = "".join(f"{name}\x01{value}\x02" for name, value in pairs.items())
        found.stored = text.encode() + self._suffix
        return found


def _without_key(raw: bytes) -> tuple[bytes, bytes]:
    """The value of the first UNIQ_KEY, and the bytes around it."""
    at = raw.find(_KEY_NAME) + len(_KEY_NAME)
    end = raw.find(b"\x02", at)
    return raw[at:end], raw[:at] + raw[end:]


def checked(stored: bytes) -> bytes:
    """Return the properties if they fit a record. Code that adds properties must check again.

    Raises `Refused` with MESSAGE_ILLEGAL (13): a record holds their length as a signed short.
    """
    if len(stored) > PROPERTIES_SIZE_MAX:
        raise Refused(
            ResponseCode.MESSAGE_ILLEGAL,
            f"the properties have {len(stored)} bytes, limit {PROPERTIES_SIZE_MAX}",
        )
    return stored


def _judge(found: Scanned, pairs: dict[str, str]) -> None:
    """Set the delay level and the system topic in `found`, or its refusal."""
    if "INNER_NUM" in pairs or "INNER_MULTI_DISPATCH" in pairs:
        found.refusal = Refused(
            ResponseCode.MESSAGE_ILLEGAL, "inner batches and light queues are not supported"
        )
    elif "DELAY" in pairs:
        _delay(found, pairs)
    if TIMER_NAMES & pairs.keys():
        found.diverted_to = TIMER_TOPIC
    if pairs.get("TRAN_MSG", "").lower() == "true":
        if found.diverted_to:
            found.refusal = Refused(ResponseCode.MESSAGE_ILLEGAL, NO_DELAYED_HALF)
        found.diverted_to = TRANS_HALF_TOPIC
        pairs.pop("TRANSACTION_CHECK_TIMES", None)  # it would count as this transaction's checks


def _delay(found: Scanned, pairs: dict[str, str]) -> None:
    """Read DELAY, which overrides timer properties as in RocketMQ; 0 or garbage means no delay."""
    try:
        level = int(pairs["DELAY"])
    except ValueError:
        level = 0
    found.delay_level = min(max(level, 0), DELAY_LEVELS_MAX)
    found.special = found.delay_level > 0
    for name in TIMER_NAMES & pairs.keys() if found.special else ():
        del pairs[name]
