"""What becomes a message of standard input: line ends, marks, empty and endless lines."""

import itertools
import os
from pathlib import Path

import pytest
import trio

from broker_trio.cli.produce.command import send_stdin
from broker_trio.cli.produce.stdin_lines import LINE_BYTES_MAX, InputLine, LongLine, lines_of
from broker_trio.cli.produce.tally import SendTally
from broker_trio.model.codes import ResponseCode
from broker_trio.ops.errors import Failure
from tests.unit.cli.commands import Run
from tests.unit.cli.fake_cluster import BROKER, FakeCluster


async def lines(*chunks: bytes) -> list[InputLine | LongLine]:
    """What is made of a stdin that gives these pieces, one a read, and then ends."""
    reads = itertools.chain(chunks, itertools.repeat(b""))
    return [line async for line in lines_of(lambda _size: next(reads))]


async def test_lines_are_put_together_and_counted() -> None:
    """However the bytes arrive; the last line needs no end."""
    assert await lines(b"on", b"e\n\ntw", b"o\nthree") == [
        InputLine(1, b"one"), InputLine(2, b""), InputLine(3, b"two"), InputLine(4, b"three"),
    ]  # fmt: skip
    assert await lines() == []


async def test_windows_ends_lines_with_two_bytes() -> None:
    """They are the line's end and no text; any other carriage return is the message's own."""
    assert await lines(b"one\r", b"\n\r\na\rb\r\r\nlast\r") == [
        InputLine(1, b"one"), InputLine(2, b""), InputLine(3, b"a\rb\r"), InputLine(4, b"last"),
    ]  # fmt: skip


async def test_a_mark_in_front_is_no_text() -> None:
    """Also where it comes byte by byte; later ones, and what is no mark, stay."""
    assert await lines(b"\xef", b"\xbb", b"\xbfone\n\xef\xbb\xbftwo\n") == [
        InputLine(1, b"one"), InputLine(2, b"\xef\xbb\xbftwo"),
    ]  # fmt: skip
    assert await lines(b"\xef\xbb") == [InputLine(1, b"\xef\xbb")]
    assert await lines(b"\xfff\xfc\n") == [InputLine(1, b"\xfff\xfc")]


@pytest.mark.parametrize("mark", ["", "\N{BYTE ORDER MARK}"])
@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"])
async def test_utf_16_and_32_are_refused(mark: str, encoding: str) -> None:
    """Their lines would be cut in the middle of letters."""
    data = f"{mark}one\r\ntwo\r\n".encode(encoding)
    with pytest.raises(Failure, match=r"standard input begins like UTF-16 .*; save it as UTF-8"):
        await lines(data[:1], data[1:])


async def test_lines_that_are_not_text_are_sent_as_they_are() -> None:
    assert await lines(b"gr\xf6\xdfe\0\n\0\xff\xfe\n") == [
        InputLine(1, b"gr\xf6\xdfe\0"), InputLine(2, b"\0\xff\xfe"),
    ]  # fmt: skip


async def test_a_line_without_an_end_does_not_fill_the_memory() -> None:
    """It comes in parts, of one line; the largest message is whole, whatever ends its line."""
    half = b"x" * (LINE_BYTES_MAX // 2)
    found = await lines(half, half, half, half, half, b"\r\ntwo\n", half, half, b"\r\n")
    assert [(line.number, type(line)) for line in found] == [
        (1, LongLine), (1, LongLine), (2, InputLine), (3, InputLine),
    ]  # fmt: skip
    long = [line for line in found if isinstance(line, LongLine)]
    assert b"".join(line.part for line in long) == half * 5 + b"\r"
    assert [(line.size, line.ended) for line in long] == [
        (len(half) * 3, False),
        (len(half) * 5, True),
    ]


def test_a_line_that_is_too_long_is_kept_and_the_next_ones_are_sent(
    run: Run, cluster: FakeCluster, tmp_path: Path
) -> None:
    """Named by its number, in --rejected as it was; exit code 1."""
    long, rejected = "x" * 5_000_000, tmp_path / "rejected"
    stdin = f"one\n{long}\n\nfour\n"
    result = run("produce", "orders", "--rejected", str(rejected), "--quiet", stdin=stdin)
    assert (result.exit_code, result.stdout) == (1, "2 stored\n")
    assert result.stderr.splitlines() == [
        "not stored: line 2: 5000000 bytes, a message has at most 4194304",
        "empty lines, which make no message: 1",
        f"lines that were not stored: {rejected}",
        "error: 2 stored, 1 refused, 0 not sent, 0 of unknown outcome",
    ]
    assert rejected.read_text() == f"{long}\n"
    assert rejected.stat().st_mode & 0o777 == 0o600
    bodies = sorted(m.body for found in cluster.messages.values() for m in found)
    assert bodies == [b"four", b"one"]


def test_rejected_lines_keep_their_order_around_a_long_one(
    run: Run, cluster: FakeCluster, tmp_path: Path
) -> None:
    """A long line comes in parts, while the lines before it wait for further senders."""
    cluster.mood[BROKER] = ResponseCode.MESSAGE_ILLEGAL
    rejected = tmp_path / "rejected"
    stdin = f"one\n{'x' * 5_000_000}\nthree\n"
    run("produce", "orders", "--senders", "2", "--rejected", str(rejected), stdin=stdin, code=1)
    assert rejected.read_text() == stdin


def test_a_long_line_that_is_interrupted_gets_an_end(tmp_path: Path) -> None:
    tally = SendTally(tmp_path / "rejected")
    tally.refuse(LongLine(1, b"lo", 2, ended=False))
    tally.refuse(LongLine(1, b"ng", 4, ended=True))
    tally.refuse(LongLine(2, b"cut", 3, ended=False))
    tally.close()
    assert (tmp_path / "rejected").read_bytes() == b"long\ncut\n"


def test_a_file_or_text_as_an_argument_gets_the_right_command(run: Run) -> None:
    """Most programs take a file's name there."""
    ended = run("produce", "orders", "my file.txt", code=2)
    assert "broker-trio produce orders < 'my file.txt'" in ended.stderr
    assert "broker-trio message send orders 'my file.txt'" in ended.stderr


async def test_a_line_leaves_before_the_next_is_typed(monkeypatch: pytest.MonkeyPatch) -> None:
    """Also where its wave has room for more."""
    reading, writing = os.pipe()
    sent: list[bytes] = []

    class Typist:
        """Takes the place of a `LineSender`, and types a line once the one before has left."""

        def __init__(self) -> None:
            self.waiting: list[bytes] = []

        async def add(self, line: InputLine) -> None:
            self.waiting.append(line.body)

        async def flush(self) -> None:
            sent.extend(self.waiting)
            if self.waiting == [b"one"]:
                os.write(writing, b"two\n")
            elif self.waiting:
                os.close(writing)
            self.waiting.clear()

    os.write(writing, b"one\n")
    with os.fdopen(reading) as stdin, trio.fail_after(10):
        monkeypatch.setattr("sys.stdin", stdin)
        await send_stdin(Typist())  # type: ignore[arg-type]
    assert sent == [b"one", b"two"]
