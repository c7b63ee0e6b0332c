"""The Taskiq broker with Taskiq's real worker."""

import asyncio
import json
import runpy
import sys
import time

import pytest

from broker_trio import ClientClosed
from tests.unit.worker.processes import Processes
from tests.waiting import wait_for

pytestmark = pytest.mark.slow

TASKS = """
import asyncio, logging, os, time
from taskiq import SmartRetryMiddleware
from broker_trio.taskiq import RocketMQBroker

logging.basicConfig(level="INFO")  # Taskiq does not, in a process from a fork server
broker = RocketMQBroker(os.environ["BROKER_TRIO_NAMESERVER"], topic="jobs", drain_s=1)
broker.add_middlewares(SmartRetryMiddleware(default_delay=0.5))

@broker.task("note", retry_on_error=True)
async def note(text: str):
    print("began", text, flush=True)
    while text == "slow" and not os.path.exists("gate"):
        await asyncio.sleep(0.02)
    if text == "flaky" and not os.path.exists("failed"):
        open("failed", "w").close()
        raise ConnectionError("once")
    if text == "broken":
        raise KeyError("always")
    with open("done", "a") as file:
        print(text, time.time(), file=file)
"""


@pytest.fixture
def run(rocketmq_threaded, tmp_path, monkeypatch):
    rocketmq_threaded.create_topic("jobs")
    (tmp_path / "jobs.py").write_text(TASKS)
    monkeypatch.setenv("BROKER_TRIO_NAMESERVER", rocketmq_threaded.url)
    with Processes(tmp_path, rocketmq_threaded.url) as processes:
        yield processes


def with_broker(run, work):
    """Run `work(broker, note)` as an application that sends tasks."""
    names = runpy.run_path(str(run.directory / "jobs.py"))

    async def main():
        await names["broker"].startup()
        try:
            return await work(names["broker"], names["note"])
        finally:
            await names["broker"].shutdown()

    return asyncio.run(main())


async def committed(broker, _note):
    puller = broker.client.pull("jobs")
    return await puller.committed(*await puller.queues("jobs"))


def worker(run):
    return run.start(sys.executable, "-m", "taskiq", "worker", "jobs:broker", "--workers=1")


def done(run):
    return {text: float(at) for text, at in map(str.split, run.lines("done"))}


def test_tasks_run_with_delays_and_retries_and_none_is_dropped(run, rocketmq_threaded):
    async def send(broker, note):
        await note.kiq("now")
        await note.kiq("flaky")
        await broker.client.send("jobs", "no task")
        await broker.register_task(lambda: None, "unknown").kiq()

    async def delay(_broker, note):
        await note.kicker().with_labels(delay=2).kiq("later")

    with_broker(run, send)  # before the first worker of the group exists
    running = worker(run).wait_for("task unknown is not known to this worker")
    sent_at = time.time()
    with_broker(run, delay)
    wait_for(lambda: len(done(run)) == 3, "the tasks have run")
    assert done(run)["later"] >= sent_at + 2
    assert running.output.count("began flaky") == 2
    assert running.stop() == 0
    assert [one.body for one in rocketmq_threaded.dead_letters("jobs")] == [b"no task"]
    assert with_broker(run, committed) == len(rocketmq_threaded.messages("jobs")) == 6


def test_a_task_that_fails_for_good_is_kept_as_one_dead_letter(run, rocketmq_threaded):
    async def send(_broker, note):
        await note.kicker().with_task_id("retried").kiq("broken")
        await note.kicker().with_task_id("once").with_labels(retry_on_error=False).kiq("broken")
        await note.kiq("fine")

    with_broker(run, send)
    running = worker(run).wait_for("becomes a dead letter")
    wait_for(lambda: len(rocketmq_threaded.dead_letters("jobs")) == 2, "both have failed")
    assert running.stop() == 0
    letters = rocketmq_threaded.dead_letters("jobs")
    assert sorted(json.loads(one.body)["task_id"] for one in letters) == ["once", "retried"]
    assert (running.output.count("began broken"), list(done(run))) == (3 + 1, ["fine"])


def test_a_task_is_acknowledged_only_after_it_has_run(run):
    with_broker(run, lambda _, note: note.kiq("slow"))
    worker(run).wait_for("began slow").kill()
    second = worker(run).wait_for("began slow")
    second.popen.terminate()
    second.wait_for("Waiting for 1 running tasks")
    (run.directory / "gate").touch()
    assert (second.wait(), list(done(run)), with_broker(run, committed)) == (0, ["slow"], 1)


def test_sending_before_startup_names_the_missing_call(run):
    broker = runpy.run_path(str(run.directory / "jobs.py"))["broker"]
    with pytest.raises(ClientClosed, match=r"await broker\.startup"):
        _ = broker.client


def test_only_a_delay_that_is_meant_for_this_run_makes_a_timer(run, rocketmq_threaded):
    async def send(broker, _note):
        retried = broker.register_task(lambda: None, "retried", retry_on_error=True, delay=600)
        plain = broker.register_task(lambda: None, "plain", delay=600)
        await retried.kicker().with_task_id("first-run").kiq()
        await retried.kicker().with_task_id("none").with_labels(delay=None).kiq()
        await retried.kicker().with_task_id("retry").with_labels(_retries=1).kiq()
        await retried.kicker().with_task_id("postponed").with_labels(delay="5m").kiq()
        await plain.kicker().with_task_id("plain").kiq()

    with_broker(run, send)
    at_once = rocketmq_threaded.messages("jobs")
    assert [one.keys for one in at_once] == [["first-run"], ["none"]]
    assert "delay" not in json.loads(at_once[1].body)["labels"]
    rocketmq_threaded.jump("11m")
    assert len(rocketmq_threaded.messages("jobs")) == 5
