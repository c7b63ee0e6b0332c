"""Makes and reads the numbered bodies of the Java driver's messages."""

from typing import Any


def numbers(messages: list[dict[str, Any]]) -> list[str]:
    return sorted(message["body"] for message in messages)


def numbered(count: int, word: str = "m") -> list[str]:
    return sorted(f"{word}{number}" for number in range(count))
