"""Wraps a secret, so that no log, message or `repr` shows it."""

import hmac
from typing import Final, final

from broker_trio.model.parse.text_files import decode_text

SECRET_CHARS_MIN: Final = 7  # RocketMQ 4's minimum, so that its accounts can be imported
SECRET_CHARS_ADVISED: Final = 16
SECRET_CHARS_MAX: Final = 256


@final
class Secret:
    """A text whose `str` and `repr` are `***`; only `reveal` gives it."""

    __slots__ = ("_text",)

    def __init__(self, text: str) -> None:
        self._text = text

    def reveal(self) -> str:
        return self._text

    def __repr__(self) -> str:
        return "***"

    def __len__(self) -> int:
        return len(self._text)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Secret):
            return NotImplemented
        return hmac.compare_digest(self._text.encode(), other._text.encode())

    def __hash__(self) -> int:
        return hash(self._text)


def check_secret(secret: Secret) -> None:
    """Raise `ValueError`, with a text for the user, for a secret that no account may have."""
    if not SECRET_CHARS_MIN <= len(secret) <= SECRET_CHARS_MAX:
        raise ValueError(
            f"the secret has {len(secret)} characters, allowed are {SECRET_CHARS_MIN} to "
            f"{SECRET_CHARS_MAX}"
        )
    if not secret.reveal().isprintable():
        raise ValueError("the secret has a line break or another character that is not printable")


def read_secrets(content: bytes) -> tuple[Secret, ...]:
    """The secrets of a file, one on each line that is not blank. Raises `ValueError`."""
    try:
        lines = decode_text(content).splitlines()
    except ValueError:  # the original error would show a part of the secret
        raise ValueError("the file cannot be read as text; save it as UTF-8") from None
    secrets = tuple(Secret(line.strip()) for line in lines if line.strip())
    if not secrets:
        raise ValueError("the file holds no secret")
    for secret in secrets:
        check_secret(secret)
    return secrets


def known_as(key: bytes) -> str:
    """Return a key's fingerprint, by which a server reports which key it uses: 8 hex digits."""
    return hmac.digest(key, b"known", "sha256").hex()[:8]
