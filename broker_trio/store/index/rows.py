"""Makes the rows of the key index from dispatched records: one row for each key of a record.

The keys of a record are its UNIQ_KEY, then each word of KEYS, with the hash of `topic#key`; then
its TAGS, with the hash of `topic#T#tags`. The topic is the stored one. ROLLBACK records are not
indexed, PREPARED ones are. Versions up to 0.4.0 wrote no rows for TAGS.

Neighbouring records mostly differ only in the last digits of their UNIQ_KEY:

    UNIQ_KEY\\x01 7F0000010A5C18B4AAC2332F 1E9C0004 \\x02MSG_REGION\\x01DefaultRegion\\x02…
    |------------ head --------------------| tail    |------------- after ------------------|

`Neighbour` remembers head and after of a record without other keys, with the hash of the head and
that of its TAGS. If the next record has the same head and after, only eight digits are left to
hash: 0.6 µs instead of 2.5. The records of timers and transactions also differ in later properties.
They are as fast if those properties hold no key (`has_same_keys`).

`@compiled` replaces a function with its C version, if that is built.
"""

from collections.abc import Sequence
from functools import lru_cache
from struct import Struct
from typing import Final, final

from broker_trio.model.hashes import TAGS_CACHED_MAX, TAGS_KEPT_MAX
from broker_trio.native import compiled
from broker_trio.store.entry import Entry
from broker_trio.store.index.key_hash import (
    MIN_INT,
    TAIL,
    UNIQ_KEY_LENGTHS,
    absolute,
    shifted_hash,
    topic_key_hash,
)
from broker_trio.wire.records.properties import find_property

ROW: Final = Struct(">iqq")  # key hash, physical offset and store time of the record
ROW_BYTES: Final = 20
ROLLBACK: Final = 0xC
TAGS_KEY: Final = b"T#"  # prefix of TAGS as a key
NO_TAGS: Final = -1  # no hash is negative
_UNIQ_KEY: Final = b"UNIQ_KEY\x01"


@final
class Neighbour:
    """The head, the after and the hashes of a record whose only key is a UNIQ_KEY."""

    __slots__ = ("after", "end", "head", "keyed", "middle", "shifted", "tags_hash", "topic")

    def __init__(self) -> None:
        self.topic = ""
        self.head = b""
        self.after = b""
        self.keyed = b""  # the beginning of `after`, up to the end of its last TAGS
        self.middle = self.end = self.shifted = 0
        self.tags_hash = NO_TAGS

    def remember(self, topic: str, properties: bytes, key: bytes, tags_hash: int) -> None:
        """Remember a record, if the same properties with another UNIQ_KEY have no other key either.

        That is so if UNIQ_KEY occurs once, as a whole pair, and KEYS does not occur.
        """
        at = properties.find(_UNIQ_KEY) + len(_UNIQ_KEY)
        end = at + len(key)
        if (
            len(key) in UNIQ_KEY_LENGTHS
            and key.isalnum()
            and properties.count(_UNIQ_KEY) == 1
            and b"KEYS\x01" not in properties
            and properties[end : end + 1] == b"\x02"
            and (at == len(_UNIQ_KEY) or properties[at - len(_UNIQ_KEY) - 1] == 2)
        ):
            self.topic = topic
            self.middle = end - TAIL
            self.end = end
            self.head = properties[: self.middle]
            self.after = properties[end:]
            self.shifted = shifted_hash(topic, key[:-TAIL])
            self.tags_hash = tags_hash
            tags_at = max(self.after.rfind(b"TAGS\x01"), 0)
            closed = self.after + b"\x02"
            self.keyed = closed[: closed.find(b"\x02", tags_at) + 1]

    def has_same_keys(self, properties: bytes) -> bool:
        """Whether properties with this head and another after have these TAGS and no other key."""
        rest = self.end + len(self.keyed)
        return (
            properties[self.end : rest] == self.keyed
            and properties.find(b"KEY", rest) < 0
            and properties.find(b"TAGS", rest) < 0
        )


@compiled(topic_key_hash)
def rows_of(entries: Sequence[Entry]) -> bytes:
    """The packed rows of these records, in log order."""
    rows: list[bytes] = []
    known = Neighbour()
    pack = ROW.pack
    # These are copies of the fields of `known`, because local names are faster.
    last = ""
    head = b""
    after = b""
    middle = 0
    end = 0
    shifted = 0
    tags_hash = NO_TAGS
    for topic, _, _, position, _, _, stored_ms, sys_flag, properties in entries:
        tail = properties[middle:end]
        if (
            properties[:middle] == head
            and topic == last
            and (properties[end:] == after or known.has_same_keys(properties))
            and tail.isalnum()
            and sys_flag & ROLLBACK != ROLLBACK
        ):
            # Only the key's last eight characters differ from the remembered record's. Java's
            # string hash of them is added to that of the rest, which is shifted already.
            a, b, c, d, e, f, g, h = tail
            value = ((((((a * 31 + b) * 31 + c) * 31 + d) * 31 + e) * 31 + f) * 31 + g) * 31 + h
            value = (shifted + value) & 0xFFFFFFFF
            rows.append(pack(value if value < MIN_INT else absolute(value), position, stored_ms))
            if tags_hash != NO_TAGS:
                rows.append(pack(tags_hash, position, stored_ms))
        elif sys_flag & ROLLBACK != ROLLBACK:
            # The record is unlike the remembered one. Hash each of its keys in full, and remember
            # it for the next records if it has just one.
            keys = keys_of(properties)
            found = [topic_key_hash(topic, key) for key in keys]
            tags = find_property(properties, b"TAGS")
            if tags is not None:
                hash_of = _kept_tags_hash if len(tags) <= TAGS_KEPT_MAX else _tags_hash
                found.append(hash_of(topic, tags))
            rows += [pack(key_hash, position, stored_ms) for key_hash in found]
            if len(keys) == 1:
                hash_of_tags = NO_TAGS if tags is None else found[-1]
                known.remember(topic, properties, keys[0], hash_of_tags)
                last = known.topic
                head = known.head
                after = known.after
                tags_hash = known.tags_hash
                middle = known.middle
                end = known.end
                shifted = known.shifted
    return b"".join(rows)


def _tags_hash(topic: str, tags: bytes) -> int:
    return topic_key_hash(topic, TAGS_KEY + tags)


_kept_tags_hash: Final = lru_cache(TAGS_CACHED_MAX)(_tags_hash)


def keys_of(properties: bytes) -> list[bytes]:
    """UNIQ_KEY, then each word of KEYS."""
    unique = find_property(properties, b"UNIQ_KEY")
    keys = find_property(properties, b"KEYS")
    words = [] if keys is None else [word for word in keys.split(b" ") if word]
    return words if unique is None else [unique, *words]
