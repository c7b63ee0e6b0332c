"""Reads text files as UTF-8, whatever the machine's locale is.

The byte order mark and the CRLF that editors on Windows write are accepted.
"""

from pathlib import Path

from broker_trio.model.parse.files import read_limited


def read_text(path: Path) -> str:
    """Read a small text file. Raises `OSError`, or `ValueError` with the cause and a remedy."""
    return decode_text(read_limited(path))


def decode_text(data: bytes) -> str:
    """Decode a text; drop its mark and end its lines with a line feed. Raises `ValueError`."""
    try:
        text = data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise ValueError(f"line {line} is not UTF-8; save it as UTF-8") from error
    if "\0" in text:  # UTF-16 without a byte order mark can be valid UTF-8.
        raise ValueError("it has zero bytes; save it as UTF-8")
    return text.replace("\r\n", "\n").replace("\r", "\n")
