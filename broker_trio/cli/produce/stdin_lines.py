"""Cuts standard input into the lines that `produce` sends as messages.

    one\\r\\n     InputLine(1, b"one")     a line ends with LF or CRLF, and neither is in the body
    \\n          InputLine(2, b"")        no message, but counted
    5 MB        LongLine(3, …)           in parts, so that no line fills the memory
    four        InputLine(4, b"four")    the last line needs no end

Bodies are bytes in any encoding. Only UTF-16 and UTF-32 are refused, because their lines do not end
at a newline byte. The byte order mark that Windows puts in front of UTF-8 is dropped.
"""

import codecs
import os
import sys
from collections.abc import AsyncIterator, Callable
from functools import partial
from io import UnsupportedOperation
from typing import Final, NamedTuple

import trio

from broker_trio.model.parse.text_files import MARKS, wide_encoding
from broker_trio.ops.errors import Failure

LINE_BYTES_MAX: Final = 4 << 20  # the default limit of brokers for a body
READ_BYTES: Final = 1 << 16

Read = Callable[[int], bytes]


class InputLine(NamedTuple):
    """A line without its end; numbers begin with 1."""

    number: int
    body: bytes


class LongLine(NamedTuple):
    """A part of a line that is too long for a message; `size`: the line's bytes up to here."""

    number: int
    part: bytes
    size: int
    ended: bool


def stdin_reader() -> Read:
    """A function that reads some bytes of stdin, from the descriptor itself.

    A thread that waits in Python's buffered reader holds its lock, and the interpreter aborts when
    it ends before that thread does, as after Ctrl-C.
    """
    try:
        return partial(os.read, sys.stdin.fileno())
    except UnsupportedOperation:  # a test's stdin is no file
        return sys.stdin.buffer.read


async def lines_of(read: Read, command: str = "") -> AsyncIterator[InputLine | LongLine]:
    """All lines. Raises `Failure` for UTF-16, with a pipe that converts it for `command`."""
    number = 1
    size = 0
    rest = bytearray()
    async for data in _text_of(read, command):
        rest += data
        if b"\n" in data:
            *whole, last = rest.split(b"\n")
            for line in whole:
                yield _finish_line(number, size, line)
                number = number + 1
                size = 0
            rest = last
        if len(rest) > LINE_BYTES_MAX + len(b"\r"):
            size += len(rest)
            yield LongLine(number, bytes(rest), size, ended=False)
            rest.clear()
    if rest or size:
        yield _finish_line(number, size, rest)


def _finish_line(number: int, size: int, rest: bytearray) -> InputLine | LongLine:
    body = bytes(rest.removesuffix(b"\r"))
    if size + len(body) > LINE_BYTES_MAX:
        return LongLine(number, bytes(rest), size + len(body), ended=True)
    return InputLine(number, body)


async def _text_of(read: Read, command: str) -> AsyncIterator[bytes]:
    """The input without a byte order mark, read in a thread: a terminal may be slow."""
    head: bytes | None = b""
    while data := await trio.to_thread.run_sync(read, READ_BYTES, abandon_on_cancel=True):
        if head is None:
            yield data
            continue
        head += data
        if not any(mark != head and mark.startswith(head) for mark in MARKS):
            yield _check_encoding_and_strip_bom(head, command)
            head = None
    if head:
        yield _check_encoding_and_strip_bom(head, command)


def _check_encoding_and_strip_bom(head: bytes, command: str) -> bytes:
    if name := wide_encoding(head):
        raise Failure(
            f"standard input is {name}, and one message per line needs UTF-8",
            f"iconv -f {name} -t UTF-8 FILE | {command}",
        )
    return head.removeprefix(codecs.BOM_UTF8)
