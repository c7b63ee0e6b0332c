"""Measures a broker with a million pending timers: memory, the loop's longest task step, and times.

    python -m tests.bench.timers [--count N]

Nine tenths are due in one second, the others at random within 40 days. As many plain messages go
first, so that the key index has its memory before the timers come. The result is printed as a
Markdown table. The exit code is 1 if a limit is exceeded.
"""

import argparse
import json
import os
import platform
import random
import re
import signal
import socket
import sys
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path

from tests.interop import raw
from tests.interop.clusters import ServerProcess, listens, ours
from tests.ports import take_port
from tests.unit.broker.produce.bursts import frame
from tests.waiting import wait_for

MILLION, AT_ONCE = 1_000_000, 50
MEMORY_MB_MAX, STEP_MS_MAX = 30, 10
KEY = "K" * 32
BROKER = """
import signal, time
from broker_trio.runtime.clock import RealClock
from tests.bench.steps import run
def step(*_):
    RealClock.wall_ms = lambda _: time.time_ns() // 1_000_000 + 3_600_000
signal.signal(signal.SIGUSR2, step)
run()
"""
"""Runs a broker whose clock SIGUSR2 sets an hour ahead."""


class Measured:
    """A broker, and a row of figures for each phase."""

    def __init__(self, directory):
        self.port, self.file, self.rows = take_port(), directory / "steps.json", {}
        address = f"127.0.0.1:{self.port}"
        command = ours(
            "broker", directory, {"listen": address, "data": str(directory / "data")}, ""
        )
        command[1:3] = "-c", BROKER
        environment = {"BROKER_TRIO_STEPS": str(self.file)}
        self.program = ServerProcess(command, address, directory, environment, listens).start()

    def steps(self):
        self.file.unlink(missing_ok=True)
        os.kill(self.program.pid, signal.SIGUSR1)
        wait_for(self.file.exists, "the steps")
        return json.loads(self.file.read_text())

    @contextmanager
    def phase(self, name):
        before, began = self.steps(), time.monotonic()
        yield
        seconds, after = time.monotonic() - began, self.steps()
        status = Path(f"/proc/{self.program.pid}/status").read_text()
        memory_mb = int(re.search(r"RssAnon:\s*(\d+)", status)[1]) * 1_024 / 1e6
        self.rows[name] = (
            seconds,
            after["cpu_s"] - before["cpu_s"],
            after["longest_s"] * 1e3,
            memory_mb,
        )
        sys.stderr.write(f"{name}: {self.rows[name]}, the longest step was of {after['task']}\n")

    def send(self, count, properties):
        """`properties` returns the further properties of a message."""
        shown = pattern = None
        with (
            socket.create_connection(("127.0.0.1", self.port)) as sock,
            sock.makefile("rb") as back,
        ):
            for _ in range(count // AT_ONCE):
                frames = []
                for _ in range(AT_ONCE):
                    if (text := properties()) != shown:
                        shown = text
                        pattern = frame(
                            1, body=bytes(128), properties=f"UNIQ_KEY\x01{KEY}\x02{text}"
                        )
                    frames.append(pattern.replace(KEY.encode(), b"%032X" % random.getrandbits(128)))
                sock.sendall(b"".join(frames))
                for _ in frames:
                    response = back.read(int.from_bytes(back.read(4), "big"))
                    assert response[4:6] == b"\0\0", response

    def until_pending(self, count):
        def holds():
            table = raw.runtime_info(self.program.address)
            return (table["timerCongestNum"], table["timerOffsetBehind"]) == (str(count), "0")

        wait_for(holds, f"{count} pending", 1_800)


def measure(broker, count):
    """Return the seconds of the clean stop."""
    with broker.phase("store plain messages"):
        broker.send(count, str)
    due_s, far = int(time.time() + 3_600), count // 10
    with broker.phase("store timers"):
        broker.send(count - far, lambda: f"TIMER_DELIVER_MS\x01{due_s}000\x02")
        broker.send(far, lambda: f"TIMER_DELAY_SEC\x01{random.randint(3 * 3_600, 40 * 86_400)}\x02")
        broker.until_pending(count)
    began = time.monotonic()
    broker.program.stop()
    stop_s = time.monotonic() - began
    if "no_files_for_apache" in (broker.program.directory / "out.log").read_text():
        sys.stderr.write("the stop had no time for Apache's files\n")
    broker.program.start()
    with broker.phase("read them at a start"):
        broker.until_pending(count)
    with broker.phase("deliver nine tenths, due at once"):
        os.kill(broker.program.pid, signal.SIGUSR2)
        broker.until_pending(far)
    return stop_s


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=MILLION, help="a multiple of 500")
    asked = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        broker = Measured(Path(directory))
        try:
            stop_s = measure(broker, asked.count)
        finally:
            broker.program.stop(kill=True)
    plain, *timed = broker.rows.values()
    added_mb = timed[0][3] - plain[3]
    text = "\n".join(
        [
            "| phase | seconds | processor seconds | longest step, ms | memory after it, MB |",
            "|---|---:|---:|---:|---:|",
            *(
                f"| {name} | {' | '.join(f'{x:.1f}' for x in row)} |"
                for name, row in broker.rows.items()
            ),
            f"\nThe timers added {added_mb:.1f} MB, and a clean stop took {stop_s:.1f} s "
            f"({os.cpu_count()} cores, {platform.machine()}, "
            f"Python {platform.python_version()}).\n",
        ]
    )
    sys.stdout.write(text)
    return added_mb > MEMORY_MB_MAX or max(row[2] for row in timed) > STEP_MS_MAX


if __name__ == "__main__":
    sys.exit(main())
