"""The clients and meters of `growth.py`. Clients block, and do little but copy bytes."""

import os
import re
import socket
import struct
import sys
import time
from contextlib import closing, contextmanager
from pathlib import Path

from broker_trio.store import snapshot
from broker_trio.store.recovery.watermarks import WATERMARKS_PATH, Watermarks
from broker_trio.wire.frames.command import RESPONSE, Serialize
from broker_trio.wire.frames.serialize import encode
from tests.bench.tables import cpu_s, scrape
from tests.interop import raw
from tests.waiting import wait_for

PATIENCE_S = 600
IN_FLIGHT = 32


def framed(command, **fields):
    """A request with the binary header, whose response `Client` can read."""
    command.ext, command.serialize = {**command.ext, **fields}, Serialize.ROCKETMQ
    return encode(command)


class Client:
    """One connection; `tls` is an `ssl.SSLContext`."""

    def __init__(self, port, tls=None):
        self._socket = socket.create_connection(("127.0.0.1", port), PATIENCE_S)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls is not None:
            self._socket = tls.wrap_socket(self._socket, server_hostname="127.0.0.1")
        self._file = self._socket.makefile("rb")
        self.send = self._socket.sendall

    def read_responses(self, count, codes=(0,)):
        """Wait for responses with one of these codes, pass over requests, and return the codes."""
        found = []
        while len(found) < count:
            frame = self._file.read(int.from_bytes(self._file.read(4)))
            assert frame, "the server closed the connection"
            if frame[0] == Serialize.ROCKETMQ and frame[16] & RESPONSE:
                found.append(int.from_bytes(frame[4:6]))
                assert found[-1] in codes, frame[:300]
        return found

    def ask(self, frames, in_flight=IN_FLIGHT):
        for at in range(0, len(frames), in_flight):
            some = frames[at : at + in_flight]
            self.send(b"".join(some))
            self.read_responses(len(some))

    def close(self):
        self._file.close()
        self._socket.close()

    def reset(self):
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.close()


def anonymous_mb(pid):
    status = Path(f"/proc/{pid}/status").read_text()
    return int(re.search(r"RssAnon:\s*(\d+)", status)[1]) * 1_024 / 1e6


def ask_all(clients, frames, responses=1):
    """All clients ask at once."""
    for client, frame in zip(clients, frames, strict=True):
        client.send(frame)
    for client in clients:
        client.read_responses(responses)


class Meter:
    """Collects the figures of a cluster at one size."""

    def __init__(self, cluster, idle_s):
        self.cluster, self.broker, self.idle_s = cluster, cluster.plan.brokers[0], idle_s
        self.figures, self.steps = {}, {}

    def client(self):
        return closing(Client(self.broker.port))

    def _directory(self, process):
        return Path(f"/proc/{self.cluster.processes[process.instance].pid}")

    @contextmanager
    def phase(self, name, unit=None, count=1):
        """Note the longest task step; with a unit also the CPU time for one of `count`."""
        before, began = self.cluster.steps(), time.monotonic()
        yield
        after = self.cluster.steps()
        if unit:
            scale = {"ms": 1e3, "µs": 1e6}[unit]
            self.figures[f"{name}, {unit}"] = scale * (cpu_s(after) - cpu_s(before)) / count
        worst = max(after.values(), key=lambda one: one["longest_s"])
        pass_s = max(one["pass_s"] for one in after.values())
        self.steps[name] = (1e3 * worst["longest_s"], worst["task"], 1e3 * pass_s)
        sys.stderr.write(
            f"  {name}: {time.monotonic() - began:.1f} s, {cpu_s(after) - cpu_s(before):.1f} s of "
            f"processor time, a step of {self.steps[name][0]:.1f} ms in {worst['task']}\n"
        )

    def at_rest(self):
        with self.phase("an idle second", "ms", self.idle_s):
            time.sleep(self.idle_s)
        with self.phase("a scrape", "ms"):
            for process in self.cluster.plan.processes:
                scrape(process.http)
        self.memory()
        found = self.cluster.steps(collect=True)
        collected = found[self.broker.instance]
        self.figures["a full garbage collection, ms"] = 1e3 * collected["collection_s"]
        self.figures["objects that it freed"] = collected["freed"]

    def memory(self):
        pid = self.cluster.processes[self.broker.instance].pid
        self.figures["memory of a broker, MB"] = anonymous_mb(pid)

    def close(self, clients):
        """Close all connections at once, and wait until the servers have done so too."""

        def descriptors():
            directories = (self._directory(each) / "fd" for each in self.cluster.plan.processes)
            return sum(len(os.listdir(directory)) for directory in directories)

        left = descriptors() - len(clients) + 4  # a flush opens files for a moment
        for client in clients:
            client.close()
        wait_for(lambda: descriptors() <= left, "closed connections", PATIENCE_S)

    def until_flushed(self):
        """Wait until the consume queues are on disk, which is part of the cost of a send."""
        end = int(raw.runtime_info(self.broker.address)["commitLogMaxOffset"])
        path = self.broker.store / WATERMARKS_PATH

        def is_flushed():
            marks = snapshot.decode(path.read_bytes(), Watermarks)
            return marks.queues_durable >= end

        wait_for(is_flushed, "flushed queues", PATIENCE_S)

    def restart(self, *, kill):
        """Note the time until the broker is ready again."""
        name = "start after kill -9" if kill else "start"
        code = self.cluster.end(self.broker.instance, kill=kill)
        if not kill:
            assert code == 0, f"the stop ended with {code}"
        began = time.monotonic()
        self.cluster.start(self.broker)
        self.figures[f"{name}, s by the clock"] = time.monotonic() - began
        self.figures[f"{name}, s"] = self.cluster.steps()[self.broker.instance]["cpu_s"]
