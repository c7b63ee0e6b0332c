"""Ctrl-C, as a person at a terminal presses it in `produce` and `consume`."""

import os
import signal
import subprocess
import sys

import pytest
import trio

from broker_trio.ops.connection.run import run_loop
from tests.unit.cli.live import live


def test_ctrl_c_comes_at_an_await() -> None:
    """Not in the middle of a decode: cbor2 would print it, and nothing would end."""
    reached = []

    async def work() -> None:
        signal.raise_signal(signal.SIGINT)
        reached.append("the end of the decode")
        await trio.sleep_forever()

    with pytest.raises(KeyboardInterrupt):
        run_loop(work)
    assert reached


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "code", "text"),
    [
        (("produce", "orders"), 130, "interrupted: 1 stored, 0 refused, 0 not sent, 0 of unknown"),
        (("consume", "orders", "--from-first", "--follow"), 0, "1 messages"),
    ],
)
def test_ctrl_c_ends_with_a_sum(words: tuple[str, ...], code: int, text: str) -> None:
    """No abort of the interpreter, no traceback: what was done, and an exit code that says so."""
    with live() as cluster:
        cluster.run("topic", "create", "orders")
        if words[0] == "consume":
            cluster.run("message", "send", "orders", "hello")
        command = [sys.executable, "-m", "broker_trio", *words, "-n", cluster.nameservers]
        with subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE
        ) as running:
            assert running.stdin is not None
            assert running.stdout is not None
            if words[0] == "produce":
                os.write(running.stdin.fileno(), b"hello\n")
            assert running.stdout.readline()
            running.send_signal(signal.SIGINT)
            _, errors = running.communicate(timeout=90)
        assert (running.returncode, text in errors.decode()) == (code, True), errors.decode()
        assert b"Traceback" not in errors


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "code"),
    [
        (("produce", "orders"), 130),
        (("consume", "orders", "--from-first", "--follow"), 0),
        (("cluster", "list", "--watch", "60"), 0),
    ],
)
def test_ctrl_c_works_with_a_closed_output_pipe(words: tuple[str, ...], code: int) -> None:
    """In `… 2>&1 | tee log`, `tee` is gone first: the exit code is the usual one."""
    with live() as cluster:
        cluster.run("topic", "create", "orders")
        cluster.run("produce", "orders", stdin="hello\n")
        command = [sys.executable, "-m", "broker_trio", *words, "-n", cluster.nameservers]
        with subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        ) as running:
            assert running.stdin is not None
            assert running.stdout is not None
            os.write(running.stdin.fileno(), b"hello\n")
            assert running.stdout.readline()
            running.stdout.close()
            running.send_signal(signal.SIGINT)
            assert running.wait(60) == code
