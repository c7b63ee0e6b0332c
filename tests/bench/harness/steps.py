"""One role of `broker-trio` that counts how long each step of its loop takes.

    python -m tests.bench.harness.steps broker --config FILE

A task step is what a task does between two awaits: nobody else is served meanwhile. It is
measured in CPU time of the loop's thread, with what the collector of garbage took of it, so
that other users of the machine do not count. SIGUSR1 writes the longest since the last time,
and the CPU time of the whole process so far, as JSON beside the configuration file.
SIGURG times a full garbage collection first. `read` does both from another process.
"""

import functools
import gc
import json
import os
import signal
import sys
import time
from pathlib import Path

import trio

from broker_trio.cli.main import main as command_line
from broker_trio.runtime.pauses.steps import COLLECTOR
from tests.waiting import wait_for

MODULE = "tests.bench.harness.steps"
FILE = "steps.json"


class Steps(trio.abc.Instrument):
    """The longest step, and whose it was."""

    def __init__(self):
        self.seconds, self.task = 0.0, ""
        self._began = self._collecting = 0.0

    def collecting(self, phase, _info):
        """Collections between steps, and in other threads, stop the loop too."""
        if phase == "start":
            self._collecting = time.thread_time()
        elif (taken := time.thread_time() - self._collecting) > self.seconds:
            self.seconds, self.task = taken, COLLECTOR

    def collect(self, path):
        began = time.thread_time()
        gc.collect()
        self.write(path, collection_s=time.thread_time() - began)

    def before_task_step(self, _task):
        self._began = time.thread_time()

    def after_task_step(self, task):
        taken = time.thread_time() - self._began
        if taken > self.seconds:
            self.seconds, self.task = taken, task.name

    def write(self, path, **more):
        """What was counted, and begin anew."""
        reported = {"longest_s": self.seconds, "task": self.task, "cpu_s": time.process_time()}
        self.seconds, self.task = 0.0, ""
        beside = path.with_suffix(".tmp")
        beside.write_text(json.dumps(reported | more))
        beside.rename(path)
        self._began = time.thread_time()


def soon(call, *arguments):
    """A signal's handler may run inside a collection, where another one would do nothing."""
    trio.lowlevel.current_trio_token().run_sync_soon(call, *arguments)


def read(server, *, collect=False):
    """What a server that runs this module has counted since the last call."""
    path = server.directory / FILE
    path.unlink(missing_ok=True)
    os.kill(server.pid, signal.SIGURG if collect else signal.SIGUSR1)
    wait_for(path.exists, f"the steps in {path}", pause_s=0.01)
    return json.loads(path.read_text())


def run():
    steps, path = Steps(), Path(sys.argv[-1]).with_name(FILE)
    signal.signal(signal.SIGUSR1, lambda *_: steps.write(path))
    signal.signal(signal.SIGURG, lambda *_: soon(steps.collect, path))
    gc.callbacks.append(steps.collecting)
    trio.run = functools.partial(trio.run, instruments=[steps])
    command_line()


if __name__ == "__main__":
    run()
