"""Real worker processes: one that stands still is ended, and a healthy one never is."""

import os
import re
import signal
import time
from http.client import HTTPException

import pytest

from broker_trio.client import blocking
from tests.speed import slowness
from tests.unit.worker.processes import Processes
from tests.unit.worker.services import NUMBERS
from tests.waiting import wait_for

pytestmark = pytest.mark.slow

APP = """
import os, re, sys, time
from contextlib import asynccontextmanager
import anyio
from broker_trio.worker import Worker

if {is_hurried}:
    sys.modules["broker_trio.worker.watchdog"].LIMIT_MIN_S = 1.0
    sys.modules["broker_trio.client.consume.workers"].STUCK_MAX = 1
done = os.open("done", os.O_WRONLY | os.O_APPEND | os.O_CREAT)

def sleep(seconds):
    time.sleep(float(seconds))

def hold_gil(_seconds):
    re.match("(a+)+$", "a" * 99 + "b")

def hold_gil_asleep(seconds):
    import ctypes
    ctypes.PyDLL(None).usleep(int(float(seconds) * 1e6))

@asynccontextmanager
async def lifespan(mq):
    hold_gil_asleep({lifespan_s})
    yield
    hold_gil_asleep({lifespan_s})

app = Worker(lifespan=lifespan, leave_timeout_s=10)
options = dict(group="{name}", start="first", retries_max=1, drain_s=1, {options})

def work(text):
    function, seconds = text.split()[:2]
    print("began", text, flush=True)
    globals()[function](seconds)
    os.write(done, f"{{text}}\\n".encode())

@app.handler("{name}", filter="async", **options)
async def on_loop(text: str):
    work(text)

@app.handler("{name}", filter="plain", **options)
def in_thread(text: str):
    work(text)

@app.handler("{name}", filter="task", **options)
async def in_task(text: str):
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(on_loop, text)
"""


class Jobs:
    """The application `APP` with a topic of its own."""

    def __init__(self, cluster, run, mq):
        self.name = f"stalls-{next(NUMBERS)}"
        self.cluster, self.run, self.mq = cluster, run, mq
        cluster.create_topic(self.name, queues=2)
        mq.wait(lambda: mq.client.admin.groups.create(self.name, {}))

    def start(self, *words, timeout_s=2, options="", lifespan_s=0, is_hurried=True):
        options = f"handle_timeout_s={timeout_s}, {options}"
        text = APP.format(
            name=self.name, options=options, lifespan_s=lifespan_s, is_hurried=is_hurried
        )
        (self.run.directory / "jobs.py").write_text(text)
        return self.run.worker("jobs:app", "--http=0", *words)

    def send(self, text, tag="async"):
        return self.mq.send(self.name, text, tag=tag).message_id

    def wait_until_done(self, count):
        wait_for(lambda: len(set(self.run.lines("done"))) >= count, f"{count} messages", 120)


@pytest.fixture
def jobs(threaded_cluster, tmp_path):
    url = threaded_cluster.url
    with Processes(tmp_path, url) as run, blocking.connect(url) as mq:
        yield Jobs(threaded_cluster, run, mq)


def assert_untouched(worker):
    assert worker.get("/livez") == (200, "ok\n")
    assert worker.stop() == 0
    assert not re.search("ERROR|most recent call", worker.output), worker.output


@pytest.mark.parametrize(
    ("loop", "options"), [("asyncio", ""), ("trio", "mode='pop', lease_s=6")], ids=["pull", "pop"]
)
def test_a_blocked_process_is_replaced_until_its_message_is_a_dead_letter(jobs, loop, options):
    supervisor = jobs.start("--workers=2", "--loop", loop, options=options)
    supervisor.wait_for("ready, in", 2)
    fatal = jobs.send("sleep 1000")
    for number in range(6):
        jobs.send(f"sleep 0 {number}")
    wait_for(lambda: jobs.cluster.dead_letters(jobs.name), "the dead letter", 120)
    jobs.wait_until_done(6)
    (letter,) = jobs.cluster.dead_letters(jobs.name)
    assert (letter.message_id, letter.dead_letter_cause[:16]) == (fatal, "the process died")
    entry = rf"ERROR .* blocked for \d s by the handler of message {fatal} of {jobs.name} .* exits"
    assert re.search(
        entry + r".*\n(  .*\n)*.* in on_loop\n(  .*\n)* +time.sleep", supervisor.output
    )
    assert "exited with code 1: starting another" in supervisor.output
    wait_for(lambda: supervisor.get("/readyz")[0] == 200, "both are ready again", 120)


def test_with_the_real_limits_a_timeout_of_10_s_replaces_the_process(jobs):
    fatal = jobs.send("sleep 1000")
    supervisor = jobs.start("--workers=2", timeout_s=10, is_hurried=False)
    supervisor.wait_for("exited with code 1: starting another")
    assert f"s by the handler of message {fatal} of {jobs.name}" in supervisor.output
    assert "time.sleep(float(seconds))" in supervisor.output


@pytest.mark.parametrize("tag", ["async", "task"])
def test_a_single_process_fails_livez_and_exits(jobs, tag):
    worker = jobs.start().wait_for("ready, in")
    assert worker.get("/livez")[0] == 200
    fatal = jobs.send("sleep 1000", tag)
    worker.wait_for("began")
    with pytest.raises((ConnectionError, HTTPException)):
        worker.get("/livez")
    assert worker.wait() == 1
    assert re.search(rf"WARNING .* message {fatal} .* exits after \d s", worker.output)
    assert re.search(rf"ERROR .* message {fatal} .*\n(  .*\n)* +time.sleep", worker.output)


def test_a_process_whose_threads_are_all_stuck_fails_livez_and_stops(jobs):
    worker = jobs.start(options="concurrency=1", timeout_s=2 * slowness()).wait_for("ready, in")
    stuck = [jobs.send("sleep 1000", "plain") for _ in range(2)]
    wait_for(lambda: worker.get("/livez")[0] == 503, "/livez fails", 120)
    problem = f"all handlers of group {jobs.name} still run after handle_timeout_s\n"
    assert worker.get("/livez") == worker.get("/readyz") == (503, problem)
    assert worker.wait() == 1
    entry = worker.output.partition("no handler has returned")[2]
    assert all(text in entry for text in (*stuck, "in in_thread", "time.sleep"))


@pytest.mark.parametrize(("how", "tag"), [("hold_gil", "plain"), ("hold_gil_asleep", "async")])
def test_a_process_in_which_c_code_keeps_the_gil_is_killed(jobs, how, tag):
    jobs.send(f"{how} 1000", tag)
    supervisor = jobs.start("--workers=2").wait_for("exited with code -9: starting another")
    assert "has run no Python code" in supervisor.output
    assert f" in {how}\n" in supervisor.output


def test_a_single_process_in_which_c_code_keeps_the_gil_prints_its_stacks(jobs):
    jobs.send("hold_gil 1000", "plain")
    jobs.start().wait_for(" in hold_gil\n")


@pytest.mark.parametrize("workers", [1, 2])
def test_an_idle_worker_and_its_slow_lifespan_are_left_alone(jobs, workers):
    worker = jobs.start(f"--workers={workers}", timeout_s=1, lifespan_s=4)
    worker.wait_for("ready, in", workers)
    time.sleep(4)
    assert_untouched(worker)


@pytest.mark.parametrize("loop", ["asyncio", "trio"])
def test_a_busy_worker_is_left_alone(jobs, loop):
    """Its handlers follow each other for three times the limit, and no other task runs."""
    for number in range(30):
        jobs.mq.send(jobs.name, f"sleep 0.2 {number}", tag="async", ordering_key="one queue")
    worker = jobs.start("--workers=2", "--loop", loop)
    jobs.wait_until_done(30)
    assert_untouched(worker)


@pytest.mark.parametrize("how", ["sleep", "hold_gil_asleep"])
def test_a_slow_handler_within_its_timeout_is_left_alone(jobs, how):
    worker = jobs.start("--workers=2", timeout_s=60).wait_for("ready, in", 2)
    jobs.send(f"{how} 4")
    jobs.wait_until_done(1)
    assert_untouched(worker)
    assert worker.output.count("began") == 1


@pytest.mark.parametrize("suspended", ["single process", "child", "all"])
def test_a_suspended_process_is_left_alone(jobs, suspended):
    """It is suspended inside of a handler that has the event loop."""
    workers = 1 if suspended == "single process" else 2
    worker = jobs.start(f"--workers={workers}").wait_for("ready, in", workers)
    pids = worker.children() if suspended == "child" else [worker.popen.pid, *worker.children()]
    jobs.send("sleep 1")
    worker.wait_for("began")
    for number in (signal.SIGSTOP, signal.SIGCONT):
        for pid in pids:
            os.kill(pid, number)
        time.sleep(6 if number == signal.SIGSTOP else 2)
    jobs.wait_until_done(1)
    assert_untouched(worker)
