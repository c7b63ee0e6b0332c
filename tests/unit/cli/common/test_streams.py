"""Standard output whose reader leaves, stands still, or has no room; and text that is none."""

import fcntl
import io
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
import trio

from broker_trio.cli.common.streams import Output
from broker_trio.ops.connection.run import run_loop
from tests.unit.cli.commands import invoke

PIPE_BYTES = 4096


@pytest.fixture
def pipe() -> Iterator[tuple[int, int]]:
    """Both ends of the smallest pipe there is."""
    ends = os.pipe()
    fcntl.fcntl(ends[1], fcntl.F_SETPIPE_SZ, PIPE_BYTES)
    yield ends
    for end in ends:
        with suppress(OSError):  # a test closes some
            os.close(end)


def text_of(output: Output) -> io.TextIOWrapper:
    return io.TextIOWrapper(io.BufferedWriter(output), "latin-1", "backslashreplace")


def test_closed_reader_does_not_stop_a_server(pipe: tuple[int, int]) -> None:
    """The text is dropped, and that is no failure; a command that only prints ends."""
    output = Output(pipe[1], "standard output")
    os.close(pipe[0])
    print("nobody reads this", file=text_of(output), flush=True)
    assert output.failure is None
    output.ends_with_reader = True
    with pytest.raises(BrokenPipeError):
        output.write(b"nor this")
    output.ends_with_reader = False


def test_a_full_disk_is_remembered() -> None:
    """The work goes on, and the command can say in the end why its text is not there."""
    with open("/dev/full", "wb") as full:
        output = Output(full.fileno(), "standard output")
        print("no room for this", file=text_of(output), flush=True)
        assert output.failure is not None
        assert output.failure.strerror == "No space left on device"


def test_stalled_reader_does_not_block_a_server(pipe: tuple[int, int]) -> None:
    """After a moment the text is dropped, further text at once; when he reads, it goes on."""
    output = Output(pipe[1], "standard output")
    output.patience_s = 0.05
    assert output.write(b"." * PIPE_BYTES) == PIPE_BYTES
    assert [output.write(b"dropped"), output.write(b"as well")] == [7, 7]
    assert os.read(pipe[0], PIPE_BYTES) == b"." * PIPE_BYTES
    output.write(b"read again")
    assert os.read(pipe[0], PIPE_BYTES) == b"read again"


def test_a_terminal_that_stands_still_holds_up_no_server() -> None:
    """As one whose connection broke, until the system notices."""
    ours, theirs = os.openpty()
    try:
        output = Output(theirs, "standard output")
        output.patience_s = 0.05
        text = b"a line\n" * 100
        for _ in range(200):
            written = 0
            while written < len(text):
                written += output.write(text[written:])
    finally:
        os.close(ours)
    output.write(b"the terminal was closed")
    assert output.failure is None
    os.close(theirs)


def test_stalled_reader_is_awaited_until_ctrl_c(pipe: tuple[int, int]) -> None:
    """This holds even if a command's loop defers KeyboardInterrupt until an await."""
    output = Output(pipe[1], "standard output")
    output.write(b"." * PIPE_BYTES)

    async def work() -> None:
        threading.Timer(0.05, os.kill, (os.getpid(), signal.SIGINT)).start()
        output.write(b"this waits")
        await trio.sleep_forever()

    with pytest.raises(KeyboardInterrupt):
        run_loop(work)
    assert output.write(b"and this is dropped at once") == 27


def test_a_letter_that_the_locale_lacks_is_spelled(pipe: tuple[int, int]) -> None:
    print("5 €", file=text_of(Output(pipe[1], "standard output")), flush=True)
    assert os.read(pipe[0], PIPE_BYTES) == b"5 \\u20ac\n"


@pytest.mark.parametrize(
    "words",
    [("message", "send", "orders"), ("produce", "orders", "--tag"), ("cluster", "info")],
)
def test_text_that_is_no_utf_8_is_wrong_usage(words: tuple[str, ...]) -> None:
    """Python hands it over as what cannot be encoded: one line that shows it, before any work."""
    result = invoke(*words, os.fsdecode(b"caf\xe9"), code=2)
    assert r"'caf\xe9' is not valid UTF-8" in result.stderr


def test_a_path_may_be_any_bytes(tmp_path: Path) -> None:
    """It is text to nobody but people."""
    path = os.fsdecode(os.fsencode(tmp_path) + b"/caf\xe9")
    result = invoke("broker", "--check", "--config", path)
    assert (result.exit_code, "No such file" in result.stderr) == (1, True)


def test_os_error_is_one_line_with_exit_code_1(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    words = ["up", "--dir", str(tmp_path / "file")]
    result = invoke(*words)
    assert (result.exit_code, "it is a file" in result.stderr) == (1, True)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("redirect", "code", "text"),
    [
        (">/dev/full", 1, "error: standard output: No space left on device\n"),
        (">&-", 0, ""),
        ("2>&-", 0, ""),
        ("<&-", 0, ""),
        ("2>/dev/full", 0, ""),
    ],
)
def test_every_command_ends_with_a_code_and_at_most_a_line(
    redirect: str, code: int, text: str
) -> None:
    """Wherever its streams lead; here with what needs no cluster."""
    command = f"exec {sys.executable} -m broker_trio drill list {redirect}"
    done = subprocess.run(command, shell=True, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (code, text)


@pytest.mark.slow
def test_a_broker_outlives_the_reader_of_its_log(tmp_path: Path) -> None:
    """It goes on, and its end is as clean as ever."""
    config = tmp_path / "broker.toml"
    config.write_text(f'listen = "127.0.0.1:0"\ndata = "{tmp_path}/data"\n')
    command = [sys.executable, "-m", "broker_trio", "broker", "--config", str(config), "--child"]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as running:
        assert running.stdout is not None
        assert running.stderr is not None
        assert running.stdout.readline()
        running.stderr.close()
        running.terminate()
        assert running.wait(60) == 0
    assert not (tmp_path / "data" / "abort").exists()
