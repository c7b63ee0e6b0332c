"""One role of `broker-trio` that counts how long each step of its loop takes.

    python -m tests.bench.steps broker --config FILE          (any arguments of `broker-trio`)

A task step is what a task does between two awaits: nobody else is served meanwhile. It is
measured in CPU time of the loop's thread, with what the collector of garbage took of it, so
that other users of the machine do not count. SIGUSR1 writes the longest since the last time,
and the CPU time of the whole process so far, as JSON into the file that BROKER_TRIO_STEPS
names. SIGURG times a full garbage collection first. A loop iteration is all steps between two polls
of the sockets.
"""

import functools
import gc
import json
import os
import signal
import time
from pathlib import Path

import trio

from broker_trio.cli.main import main as command_line
from broker_trio.runtime.pauses.steps import COLLECTOR


class Steps(trio.abc.Instrument):
    """The longest step, and whose it was."""

    def __init__(self):
        self.seconds, self.task = 0.0, ""
        self._began = self._collecting = self._iteration_began = self._iteration_s = 0.0

    def before_io_wait(self, _timeout):
        now = time.thread_time()
        self._iteration_s = max(self._iteration_s, now - self._iteration_began)
        self._iteration_began = now

    def collecting(self, phase, _info):
        """Collections between steps, and in other threads, stop the loop too."""
        if phase == "start":
            self._collecting = time.thread_time()
        elif (taken := time.thread_time() - self._collecting) > self.seconds:
            self.seconds, self.task = taken, COLLECTOR

    def collect(self, path):
        began = time.thread_time()
        freed = gc.collect()
        self.write(path, collection_s=time.thread_time() - began, freed=freed)

    def before_task_step(self, _task):
        self._began = time.thread_time()

    def after_task_step(self, task):
        taken = time.thread_time() - self._began
        if taken > self.seconds:
            self.seconds, self.task = taken, task.name

    def write(self, path, **more):
        """What was counted, and begin anew."""
        reported = {"longest_s": self.seconds, "task": self.task, "cpu_s": time.process_time()}
        reported |= {"pass_s": max(self._iteration_s, self.seconds), **more}
        self.seconds, self.task, self._iteration_s = 0.0, "", 0.0
        beside = path.with_suffix(".tmp")
        beside.write_text(json.dumps(reported))
        beside.rename(path)
        self._began = self._iteration_began = time.thread_time()


def soon(call, *arguments):
    """A signal's handler may run inside a collection, where another one would do nothing."""
    trio.lowlevel.current_trio_token().run_sync_soon(call, *arguments)


def run():
    steps, path = Steps(), Path(os.environ["BROKER_TRIO_STEPS"])
    signal.signal(signal.SIGUSR1, lambda *_: steps.write(path))
    signal.signal(signal.SIGURG, lambda *_: soon(steps.collect, path))
    gc.callbacks.append(steps.collecting)
    trio.run = functools.partial(trio.run, instruments=[steps])
    command_line()


if __name__ == "__main__":
    run()
