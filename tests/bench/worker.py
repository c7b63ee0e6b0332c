"""Measures an idle worker's memory, and the CPU time that the runner adds to a message.

    uv run python -m tests.bench.worker [ROUNDS]

The same messages are consumed in turns by `Subscription.each` and by a `Worker`, on asyncio, with a
handler that only decodes them. The broker is another process. The figures are medians of many short
rounds, so that other load hits both alike.
"""

import asyncio
import json
import re
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from broker_trio import Client, Json, connect
from broker_trio.worker import Worker
from tests.unit.worker.processes import Processes

MESSAGES = 4_000
IDLE = """
from broker_trio.worker import Worker
app = Worker()
@app.handler("load", group="idle")
async def handle(order: dict): ...
"""


@dataclass
class Order:
    number: int
    note: str


class Timer:
    """The process's CPU time from the first message to the last."""

    def __init__(self) -> None:
        self.done, self._count, self.seconds = asyncio.Event(), 0, 0.0

    def tick(self) -> None:
        self._count += 1
        if self._count == 1:
            self.seconds -= time.process_time()
        elif self._count == MESSAGES:
            self.seconds += time.process_time()
            self.done.set()


async def by_client(mq: Client, group: str, timer: Timer) -> None:
    codec = Json(Order)

    async def handle(message) -> None:
        message.decode(codec)
        timer.tick()

    async with mq.subscribe("load", group=group, start="first") as messages:
        running = asyncio.create_task(messages.each(handle))
        await timer.done.wait()
    await running


async def by_worker(mq: Client, group: str, timer: Timer) -> None:
    app = Worker()

    @app.handler("load", group=group, start="first")
    async def handle(_order: Order) -> None:
        timer.tick()

    async with app.running(mq):
        await timer.done.wait()


async def microseconds(url: str, rounds: int) -> dict[str, float]:
    found = {by_client: [], by_worker: []}
    async with connect(url) as mq:
        body = Json(Order).encode(Order(1, "x" * 106))  # 128 bytes
        for _ in range(MESSAGES // 100):
            await mq.send_batch("load", [body] * 100)
        for number in range(rounds):
            for way, times in found.items():
                timer = Timer()
                await way(mq, f"{way.__name__}-{number}", timer)
                times.append(timer.seconds / MESSAGES * 1e6)
    return {f"{way.__name__}_us": round(median(times), 2) for way, times in found.items()}


def measure(directory: Path, rounds: int) -> dict[str, float]:
    with Processes(directory, "") as run:
        ports = ("--nameserver-port=0", "--broker-port=0")
        up = run.start(
            sys.executable, "-m", "broker_trio", "up", "--ephemeral", "--single", "--json", *ports
        )
        run.url = re.search(r'"nameservers":\["(.+?)"', up.wait_for('"nameservers"').output)[1]
        try:
            figures = asyncio.run(microseconds(run.url, rounds))
            (directory / "idle.py").write_text(IDLE)
            worker = run.worker("idle:app", "--http=0").wait_for("ready, in")
            page = worker.get("/metrics")[1]
        finally:
            up.stop()
    resident = float(re.search(r"(?m)^process_resident_memory_bytes (.+)", page)[1])
    added = figures["by_worker_us"] / figures["by_client_us"] - 1
    return {**figures, "added_percent": round(100 * added, 1), "idle_mb": round(resident / 1e6, 1)}


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        figures = measure(Path(temporary), int(sys.argv[1]) if sys.argv[1:] else 100)
    sys.stdout.write(json.dumps(figures) + "\n")
