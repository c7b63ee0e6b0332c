"""Times the steps of a send through a synchronous pair, and draws them.

    uv run python -m tests.bench.timeline [--sends 2000] [--output FILE]

One client sends 300 messages a second, each after the response to the one before. All processes
read the same monotonic clock. Each bar lies between the medians of its two events.
"""

import argparse
import json
import socket
import statistics
import sys
import tempfile
import time
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.frames.frame import FrameBuffer
from tests.bench import compare, peers
from tests.bench.services import SYNC_FLUSH
from tests.unit.broker.produce.bursts import frame

GAP_S = 1 / 300
WARM_UP = 300
SENT, RECEIVED = "client sent", "client received"
COLOURS = {"master": "#0969da", "slave": "#1a7f37", "disk": "#bc4c00", "between": "#8c959f"}


class TimedStep(NamedTuple):
    """A bar of the drawing, between two events."""

    title: str
    where: str
    begin: str
    end: str


STEPS = (
    TimedStep("to the master, which wakes", "between", SENT, "master take_turn begins"),
    TimedStep("master: decode, check, append", "master",
              "master take_turn begins", "master finish_iteration begins"),
    TimedStep("master: write the log, build a chunk", "master",
              "master finish_iteration begins", "master push begins"),
    TimedStep("master: fsync, and wake", "disk", "master start begins", "master _publish begins"),
    TimedStep("to the slave, which wakes", "between",
              "master push begins", "slave receive_data begins"),
    TimedStep("slave: check, write the log", "slave",
              "slave receive_data begins", "slave start begins"),
    TimedStep("slave: fsync, and wake", "disk", "slave start begins", "slave _publish begins"),
    TimedStep("slave: build the ack", "slave", "slave _publish begins", "slave push begins"),
    TimedStep("to the master, which wakes", "between",
              "slave push begins", "master receive_data begins"),
    TimedStep("master: confirm, build the response", "master",
              "master receive_data begins", "master _send_outbox begins"),
    TimedStep("to the client, which wakes", "between", "master _send_outbox begins", RECEIVED),
)  # fmt: skip


def send_all(address: str, count: int) -> list[tuple[float, float]]:
    """Return when each send left, and when its response came."""
    host, port = address.split(":")
    responses = FrameBuffer()
    times = []
    with socket.create_connection((host, int(port)), timeout=30) as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for number in range(WARM_UP + count):
            request = frame(number, body=bytes(1_100), serialize=Serialize.JSON)
            sent = time.monotonic()
            connection.sendall(request)
            data = connection.recv(1 << 16)
            times.append((sent, time.monotonic()))
            responses.receive_data(data)
            response = responses.next_command()
            if response is None or response.code:
                raise peers.LoadError(f"a send failed: {response}")
            time.sleep(max(0, sent + GAP_S - time.monotonic()))
    return times[WARM_UP:]


def measure(directory: Path, count: int) -> dict[str, float]:
    """Return the median µs from a send's start to each event."""
    probes = Path(__file__).with_name("timeline_probes")
    settings = SYNC_FLUSH | {"PYTHONPATH": str(probes), "TIMELINE_DIRECTORY": str(directory)}
    pair = peers.start_ours(directory / "pair", pair=True, settings=settings)
    try:
        times = send_all(pair.broker, count)
    finally:
        pair.stop()
    starts = [sent for sent, _ in times]
    delays = defaultdict(dict)  # By event and send; only the first event of a kind counts.
    delays[SENT][0] = 0.0
    delays[RECEIVED] = {number: received - sent for number, (sent, received) in enumerate(times)}
    for role, pid in (("master", pair.broker_pid), ("slave", *pair.slave_pids)):
        for event, at in json.loads((directory / f"{pid}.json").read_text()):
            number = bisect_right(starts, at) - 1
            if number >= 0 and at <= times[number][1]:
                delays[f"{role} {event}"].setdefault(number, at - starts[number])
    return {event: 1e6 * statistics.median(each.values()) for event, each in delays.items()}


def draw(events_us: dict[str, float], count: int) -> Iterator[str]:
    left, width, row = 230, 540, 22
    total_us = events_us[RECEIVED]
    base = 36 + row * len(STEPS)
    yield (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 840 {base + 50}" width="840" '
        f'height="{base + 50}" font-family="sans-serif" font-size="12" fill="#24292f">'
    )
    yield f'<rect width="840" height="{base + 50}" fill="white"/>'
    yield f'<text x="10" y="20" font-weight="bold">A send takes {total_us:,.0f} µs</text>'
    for us in range(0, int(total_us), 250 * max(1, round(total_us / 1_500))):
        x = left + round(width * us / total_us)
        yield f'<path d="M{x} 30V{base}" stroke="#d0d7de"/>'
        yield f'<text x="{x}" y="{base + 14}" text-anchor="middle">{us:,} µs</text>'
    for number, step in enumerate(STEPS):
        y = 34 + row * number
        took_us = events_us[step.end] - events_us[step.begin]
        x = left + round(width * events_us[step.begin] / total_us)
        length = max(1, round(width * took_us / total_us))
        yield f'<text x="{left - 8}" y="{y + 12}" text-anchor="end">{step.title}</text>'
        yield f'<rect x="{x}" y="{y}" width="{length}" height="16" fill="{COLOURS[step.where]}"/>'
        yield f'<text x="{x + length + 4}" y="{y + 12}">{took_us:.0f}</text>'
    origin = f"Medians of {count:,} sends, version {compare.machine()}."
    yield f'<text x="10" y="{base + 40}" font-size="11">{origin}</text>'
    yield "</svg>\n"


def main(arguments: list[str] | None = None) -> dict[str, float]:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--sends", type=int, default=2_000)
    parser.add_argument("--output", type=Path, default=compare.DIRECTORY / "timeline.svg")
    options = parser.parse_args(arguments)
    with tempfile.TemporaryDirectory(prefix="broker-trio-bench-") as directory:
        events_us = measure(Path(directory), options.sends)
    options.output.write_text("\n".join(draw(events_us, options.sends)))
    for step in STEPS:
        begin_us, end_us = events_us[step.begin], events_us[step.end]
        sys.stdout.write(f"{begin_us:6.0f} to {end_us:6.0f} µs  {step.title}\n")
    return events_us


if __name__ == "__main__":
    main()
