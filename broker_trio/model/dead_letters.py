"""Reads the original times of a dead letter, which its broker may have copied forward."""

from broker_trio.model.message import OUR_DLQ_NEWEST, OUR_DLQ_STORED, MessageExt


def find_death_ms(letter: MessageExt) -> int:
    """Return when the message became a dead letter."""
    return _read_time(letter, OUR_DLQ_STORED)


def find_newest_death_ms(last: MessageExt) -> int:
    """Return when a queue's latest dead letter became one, given the queue's last record."""
    return _read_time(last, OUR_DLQ_NEWEST)


def _read_time(letter: MessageExt, name: str) -> int:
    text = letter.properties.get(name, "")
    is_time = text.isascii() and text.isdecimal() and len(text) <= len(str(2**63))
    return min(int(text), letter.store_timestamp_ms) if is_time else letter.store_timestamp_ms
