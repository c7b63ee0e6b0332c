"""Reads text files of any editor: with a byte order mark, in UTF-16, with CRLF.

Text is UTF-8, whatever the machine's locale is. Notepad and PowerShell write a byte order mark, and
PowerShell writes UTF-16; the mark names the encoding, so both are read. Without a mark, bytes that
are not UTF-8 are refused, with the number of their line.
"""

import codecs
from pathlib import Path
from typing import Final

from broker_trio.model.parse.files import read_limited

UTF16_MARKS: Final = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)
UTF32_MARKS: Final = (codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE)
MARKS: Final = (codecs.BOM_UTF8, *UTF16_MARKS, *UTF32_MARKS)
SHOWN_BYTES: Final = 64
"""Bytes of a text in which `wide_encoding` looks for zeros."""


def read_text(path: Path) -> str:
    """Read a small text file. Raises `OSError`, or `ValueError` with the cause and a remedy."""
    return decode_text(read_limited(path))


def decode_text(data: bytes) -> str:
    """Decode a text; drop its mark and end its lines with a line feed. Raises `ValueError`."""
    if data.startswith(UTF32_MARKS):
        raise ValueError("it is UTF-32; save it as UTF-8")
    try:
        text = data.decode("utf-16" if data.startswith(UTF16_MARKS) else "utf-8-sig")
    except UnicodeDecodeError as error:
        raise ValueError(_problem(error)) from error
    if "\0" in text:
        raise ValueError(
            "it has zero bytes, as UTF-16 without a byte order mark does; save it as UTF-8"
        )
    return text.replace("\r\n", "\n").replace("\r", "\n")


def decode_commented(data: bytes, comment_marks: tuple[bytes, ...]) -> str:
    """Like `decode_text`, but lines that begin with one of the marks may be in any encoding."""
    if wide_encoding(data):
        return decode_text(data)
    lines = data.removeprefix(codecs.BOM_UTF8).splitlines()
    kept = [b"" if line.lstrip().startswith(comment_marks) else line for line in lines]
    return decode_text(b"\n".join(kept))


def wide_encoding(head: bytes) -> str:
    """The name for `iconv` of a text's encoding if it is UTF-16 or UTF-32; else empty.

    Without a mark, UTF-16 is recognised by the zero bytes beside ASCII letters.
    """
    if head.startswith(UTF32_MARKS):
        return "UTF-32"
    if head.startswith(UTF16_MARKS):
        return "UTF-16"
    first = head[:SHOWN_BYTES:2]
    second = head[1:SHOWN_BYTES:2]
    if len(second) >= 4 and all(first) and not any(second):
        return "UTF-16LE"
    if len(second) >= 4 and all(second) and not any(first):
        return "UTF-16BE"
    return ""


def _problem(error: UnicodeDecodeError) -> str:
    if error.encoding != "utf-8":
        return "it is UTF-16 that ends in the middle of a character; save it as UTF-8"
    data = error.object  # The position does not count a byte order mark.
    line = data.count(b"\n", 0, error.start) + 1
    byte = data[error.start]
    return (
        f"line {line} is not UTF-8 (byte 0x{byte:02x}); save it as UTF-8, or if it is Latin-1: "
        "iconv -f ISO-8859-1 -t UTF-8 FILE > NEW"
    )
