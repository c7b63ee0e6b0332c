"""Runs a module's long work in a child process, which goes on while the module reports progress.

Ansible shows nothing until a module exits. So the module exits with its progress, and the action
rmq_progress runs it again. The argument `wait` (a `Wait` of rmq_waiting.py) carries the state from
one run to the next. The child process, the *job*, outlives these runs.

The work is a function. It gets a text file for lines of progress, and returns JSON data. The child
holds a lock on that file, so a later run of the module knows whether the child still exists.
"""

import fcntl
import json
import os
import shutil
import signal
import subprocess
import tempfile
import time
import traceback
from contextlib import suppress
from functools import partial
from pathlib import Path

POLL_S = 0.02
WATCH_S = 2
LOG_CHARS_MAX = 2000
NOT_FOUND = 127


class JobFailed(Exception):
    """The work has stalled, or its process has ended without a result."""


def is_resumed(wait):
    """Whether an earlier run of the module has started the job."""
    return "job" in wait.state


def run_job(wait, work, watch=None):
    """Start the work unless the wait is resumed, and return its result. Raises `JobFailed`.

    `watch` measures the progress and returns its lines. Without it, each new line is progress.
    The job is killed after as many seconds without progress as the module's option `patience` says.
    """
    # Without the action rmq_progress nothing would run the module again, so the work is done in
    # this process, without progress and without a time limit.
    if not wait.can_report:
        with tempfile.NamedTemporaryFile("a") as log:
            return work(log)
    if not is_resumed(wait):
        wait.state["job"] = start_job(work)
    directory = Path(wait.state["job"]["directory"])
    log_path = directory / "log"
    while not wait_for_end(log_path):
        lines = watch() if watch else watch_log(wait, log_path)
        if wait.stalled_s >= wait.module.params["patience"]:
            with suppress(ProcessLookupError):  # It has just ended.
                os.killpg(wait.state["job"]["pid"], signal.SIGTERM)
            shutil.rmtree(directory)
            last = "; ".join(lines) or "it has reported nothing"
            raise JobFailed("no progress for %d s: %s" % (wait.stalled_s, last))
        wait.report(lines)  # This ends the module if a report is due. The job goes on.
    try:
        return json.loads((directory / "result").read_text())
    except (OSError, ValueError) as error:
        raise JobFailed("it ended without a result: %s" % read_end(log_path)) from error
    finally:
        shutil.rmtree(directory)


def start_job(work):
    directory = Path(tempfile.mkdtemp(prefix="broker-trio-job-"))
    with open(directory / "log", "a") as log:
        fcntl.flock(log, fcntl.LOCK_EX)
        pid = os.fork()
        if pid == 0:
            try:
                detach(log)
                (directory / "result").write_text(json.dumps(work(log)))
            except Exception:  # noqa: BLE001 (the module reports this traceback)
                traceback.print_exc(file=log)
                log.flush()
            finally:
                os._exit(0)  # The child must never return into the module.
    return {"directory": str(directory), "pid": pid}


def detach(log):
    """Start a new session and redirect the output, since Ansible waits until that is closed."""
    os.setsid()
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    os.dup2(log.fileno(), 1)
    os.dup2(log.fileno(), 2)


def wait_for_end(log_path):
    """Return whether the job has ended within `WATCH_S`."""
    deadline = time.monotonic() + WATCH_S
    with open(log_path) as log:
        while time.monotonic() < deadline:
            try:
                fcntl.flock(log, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                time.sleep(POLL_S)
            else:
                return True
    return False


def watch_log(wait, log_path):
    size = log_path.stat().st_size
    if size > wait.state.get("log_bytes", 0):
        wait.state["log_bytes"] = size
        wait.note_progress()
    return read_end(log_path).splitlines()[-1:]


def read_end(log_path):
    return Path(log_path).read_text(encoding="utf-8", errors="replace").strip()[-LOG_CHARS_MAX:]


def run_program(wait, argv):
    """Run a program that writes its progress to stderr. Return its rc, stdout and stderr."""
    try:
        return run_job(wait, partial(call_program, argv))
    except JobFailed as error:
        advice = "check this host's disks with sudo broker-trio doctor --host, and run this again"
        stderr = "error: %s; next: %s" % (error, advice)
        return {"rc": 1, "stdout": "", "stderr": stderr, "unfinished": True}


def call_program(argv, log):
    try:
        done = subprocess.run(argv, stdout=subprocess.PIPE, stderr=log, check=False)
    except OSError as error:
        return {"rc": NOT_FOUND, "stdout": "", "stderr": "error: %s" % error}
    stdout = done.stdout.decode(errors="replace").strip()
    return {"rc": done.returncode, "stdout": stdout, "stderr": read_end(log.name)}
