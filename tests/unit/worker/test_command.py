"""`broker-trio worker` as real processes: signals, several workers, reloads and bad input."""

import os
import signal
import socket
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from itertools import count

import pytest
from prometheus_client.parser import text_string_to_metric_families

from broker_trio import Message
from broker_trio.client import blocking
from broker_trio.testing.options import Options
from broker_trio.testing.threaded import open_threaded
from tests.unit.worker.processes import Processes
from tests.waiting import wait_for

pytestmark = pytest.mark.slow

NUMBERS = count()
APP = """
import os, sys, time
import anyio
from broker_trio.worker import Worker

app = Worker(leave_timeout_s=10)  # for a busy machine
done = os.open("done", os.O_WRONLY | os.O_APPEND | os.O_CREAT)

@app.handler("{name}", group="{name}", filter="async", start="first")
async def on_loop(text: str):
    if text == "block":
        print("began", flush=True)
        time.sleep(600)
    await anyio.sleep(hash(text) % 50 / 1000)
    os.write(done, f"{{text}}\\n".encode())

@app.handler("{name}", group="{name}", filter="gate", start="first")
def at_gate(text: str):
    print("began", flush=True)
    while not os.path.exists("gate"):
        time.sleep(0.02)
    os.write(done, f"{{text}}\\n".encode())
"""


@pytest.fixture(scope="module")
def cluster():
    with open_threaded(Options()) as running:
        yield running


@pytest.fixture(scope="module")
def mq(cluster):
    with blocking.connect(cluster.url) as client:
        yield client


@pytest.fixture
def name(cluster):
    """Of a new topic and its group."""
    name = f"jobs-{next(NUMBERS)}"
    cluster.create_topic(name, queues=8)
    return name


@pytest.fixture
def run(cluster, name, tmp_path):
    (tmp_path / "jobs.py").write_text(APP.format(name=name))
    with Processes(tmp_path, cluster.url) as processes:
        yield processes


def committed(mq, name):
    puller = mq.client.pull(name)
    return sum(mq.wait(puller.committed, queue) or 0 for queue in mq.wait(puller.queues, name))


def handled(worker, name):
    series = f'brokertrio_worker_handled_total{{consumer_group="{name}",topic="{name}"}} '
    return float(worker.get("/metrics")[1].partition(series)[2].split()[0])


@pytest.mark.parametrize(
    ("number", "loop", "as_pid_1"),
    [(signal.SIGTERM, "asyncio", True), (signal.SIGINT, "trio", False)],
)
def test_a_signal_drains_commits_and_exits_with_0(run, mq, name, number, loop, as_pid_1):
    before = ("unshare", "--map-root-user", "--pid", "--fork") if as_pid_1 else ()
    worker = run.worker("jobs:app", "--http=0", "--drain=100", "--loop", loop, before=before)
    worker.wait_for("ready, in")
    assert ("[1] broker_trio.worker" in worker.output) is as_pid_1
    assert worker.get("/readyz") == (200, "ready\n")
    mq.send(name, "slow", tag="gate")
    worker.wait_for("began")
    os.kill(worker.children()[0] if as_pid_1 else worker.popen.pid, number)
    worker.wait_for("stopping, with 1 messages")
    assert (worker.get("/readyz"), worker.get("/livez")[0]) == ((503, "stopping\n"), 200)
    mq.send(name, "too late", tag="async")
    (run.directory / "gate").touch()
    assert (worker.wait(), run.lines("done"), committed(mq, name)) == (0, ["slow"], 1)
    assert "Traceback" not in worker.output


def test_a_thread_that_outlasts_the_drain_does_not_keep_the_process(run, mq, name):
    mq.send(name, "stuck", tag="gate")
    worker = run.worker("jobs:app", "--drain=0.1").wait_for("began")
    assert (worker.stop(), committed(mq, name)) == (0, 0)
    assert "1 handlers still ran" in worker.output


@pytest.mark.parametrize("second_ctrl_c", [False, True])
def test_a_blocked_event_loop_does_not_keep_the_process(run, mq, name, second_ctrl_c):
    with (run.directory / "jobs.py").open("a") as file:
        exit_s = 600 if second_ctrl_c else 0.5
        file.write(f"sys.modules['broker_trio.worker.process'].EXIT_S = {exit_s}\n")
    mq.send(name, "block", tag="async")
    worker = run.worker("jobs:app", "--drain=0").wait_for("began")
    worker.popen.send_signal(signal.SIGINT)
    while second_ctrl_c and worker.popen.poll() is None:  # two signals at once count as one
        time.sleep(0.1)
        worker.popen.send_signal(signal.SIGINT)
    assert worker.wait() == 1
    assert ("in on_loop" in worker.output) is not second_ctrl_c


def test_workers_share_one_port_and_a_killed_one_is_replaced(run, mq, name):
    supervisor = run.worker("jobs:app", "--workers=2", "--http=0")
    wait_for(lambda: supervisor.get("/readyz")[0] == 200, "both are ready")
    for number in range(16):
        mq.send(name, str(number), tag="async")
    wait_for(lambda: handled(supervisor, name) == committed(mq, name) == 16, "all are counted")
    killed = supervisor.children()[0]
    os.kill(killed, signal.SIGKILL)
    supervisor.wait_for(f"process {killed} exited with code -9")
    for number in range(16):
        mq.send(name, str(number), tag="async")
    wait_for(lambda: handled(supervisor, name) == 32, "the counter goes on")
    wait_for(lambda: supervisor.get("/readyz")[0] == 200, "both are ready again")
    assert [supervisor.get(*each)[0] for each in (("/x",), ("/livez", "POST"))] == [404, 405]
    os.killpg(supervisor.popen.pid, signal.SIGINT)  # as a terminal does
    assert (supervisor.wait(), committed(mq, name)) == (0, 32)
    assert supervisor.output.count(": stopped") == 2


def test_reload_outlives_a_syntax_error_and_its_child_follows_it_to_the_end(run):
    source = run.directory / "jobs.py"
    text = source.read_text()
    supervisor = run.worker("jobs:app", "--reload").wait_for("ready, in")
    source.write_text("def (")
    supervisor.wait_for("SyntaxError").wait_for("waiting for a change")
    source.write_text(text + "print('version 2', flush=True)")
    supervisor.wait_for("version 2").wait_for("ready, in", 2)
    supervisor.popen.kill()
    wait_for(lambda: supervisor.output.count(": stopped") >= 2, "the orphan stops")
    assert "the supervisor is gone" in supervisor.output


FORKING = """
import multiprocessing

@app.handler("{name}", group="{name}", filter="fork", start="first")
def fork(text: str):
    context = multiprocessing.get_context("fork")
    for _ in range(5):  # the signal races with the child's start
        child = context.Process(target=time.sleep, args=[600])
        child.start()
        child.terminate()
        child.join()
    with context.Pool(2) as pool:
        print("children gave", child.exitcode, pool.map(abs, [-1, -2]), flush=True)
    print("left the pool", flush=True)
"""


def test_a_handlers_child_ends_on_terminate_and_the_worker_goes_on(run, mq, name):
    with (run.directory / "jobs.py").open("a") as file:
        file.write(FORKING.format(name=name))
    mq.send(name, "x", tag="fork")
    worker = run.worker("jobs:app").wait_for("children gave -15 [1, 2]").wait_for("left the pool")
    mq.send(name, "next", tag="async")
    wait_for(lambda: run.lines("done") == ["next"], "the next message is handled")
    assert "stopping" not in worker.output
    assert worker.stop() == 0


EXITING = """
@app.handler("{name}", group="{name}", filter="exit", start="first")
async def exit_once(text: str):
    if not os.path.exists("exited"):
        open("exited", "w").close()
        {exit}(137)
    os.write(done, b"handled\\n")
"""


@pytest.mark.parametrize("call", ["os._exit", "sys.exit"])
def test_a_process_that_exits_at_its_first_message_is_replaced(run, mq, name, call):
    with (run.directory / "jobs.py").open("a") as file:
        file.write(EXITING.format(name=name, exit=call))
    mq.send(name, "waiting", tag="exit")
    supervisor = run.worker("jobs:app", "--workers=2")
    supervisor.wait_for(": starting another")
    wait_for(lambda: "handled" in run.lines("done"), "another process handles it")
    assert "could not start" not in supervisor.output
    assert supervisor.stop() == 0


FATAL = """
fatal_app = Worker()

@fatal_app.handler("{name}", group="{name}", start="first", retries_max=1, {options})
async def work(text: str):
    await anyio.sleep(0.01 if text == "fatal" else 0.05)
    if text == "fatal":
        {death}
    os.write(done, f"{{text}}\\n".encode())
"""


@pytest.mark.parametrize("options", ["", "mode='pop', lease_s=1"], ids=["pull", "pop"])
@pytest.mark.parametrize("death", ["os.kill(os.getpid(), 9)", "sys.exit(1)"], ids=["kill", "exit"])
def test_only_the_message_that_kills_its_process_is_a_dead_letter(
    run, cluster, mq, name, options, death
):
    with (run.directory / "jobs.py").open("a") as file:
        file.write(FATAL.format(name=name, options=options, death=death))
    good = [str(number) for number in range(20)]
    mq.send_batch(name, ["fatal", *good])
    mq.wait(lambda: mq.client.admin.groups.create(name, {}))
    supervisor = run.worker("jobs:fatal_app", "--workers=2")
    wait_for(lambda: cluster.dead_letters(name), "the message is a dead letter")
    wait_for(lambda: set(run.lines("done")) == set(good), "all others are handled")
    supervisor.stop()  # with 1 if the last process that failed is still exiting
    assert [one.body for one in cluster.dead_letters(name)] == [b"fatal"]


NO_DATABASE = "app = Worker(lifespan=lambda mq: sys.exit('no database')); "
CONFLICT = "app.handler('{name}', group='{name}', start='first')(on_loop)"


@pytest.mark.parametrize(
    ("words", "more", "code", "text"),
    [
        (["jobs.py"], "", 2, "for example shop.jobs:app"),
        (["job:app"], "", 1, "cannot import job: no module job in"),
        (["jobs:application"], "", 1, "jobs:application does not exist; use jobs:app"),
        (["jobs:app"], "import absent", 1, "    import absent\n"),
        (["jobs:app"], CONFLICT, 1, "handlers on_loop and on_loop of group"),
        (["jobs:app"], "app = Worker()", 1, "the worker has no handlers"),
        (["jobs:app", "--workers=2"], "1 / 0", 1, "could not start: stopping"),
    ],
)
def test_bad_input_ends_with_a_clear_error(run, name, words, more, code, text):
    with (run.directory / "jobs.py").open("a") as file:
        file.write(more.format(name=name))
    worker = run.worker(*words)
    assert (worker.wait(), text in worker.output) == (code, True), worker.output
    assert ("Traceback" in worker.output) is (more in {"import absent", "1 / 0"})
    assert "importlib" not in worker.output


def test_a_lifespan_that_fails_stops_all_processes(run, name):
    with (run.directory / "jobs.py").open("a") as file:
        file.write(NO_DATABASE + CONFLICT.format(name=name))
    supervisor = run.worker("jobs:app", "--workers=2")
    assert supervisor.wait() == 1
    assert "no database" in supervisor.output
    assert "could not start: stopping" in supervisor.output


@pytest.mark.parametrize("workers", [1, 2])
def test_a_taken_port_is_a_clear_error(run, workers):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        worker = run.worker("jobs:app", f"--http={port}", f"--workers={workers}")
        assert worker.wait() == 1
    assert f"--http 127.0.0.1:{port}: Address already in use" in worker.output


def test_the_account_of_the_command_line_is_used_and_its_refusal_is_an_error(run, name):
    accounts = [{"name": "shop", "secret": "only-in-tests", "type": "Super"}]
    workers = []
    with open_threaded(Options(accounts=accounts)) as secured:
        secured.create_topic(name)
        for secret in ("only-in-tests", "another-one"):
            (run.directory / secret).touch(0o600)
            (run.directory / secret).write_text(secret)
            identity = ("-n", secured.url, "--user=shop", f"--secret-file={secret}")
            workers.append(run.worker("jobs:app", *identity))
        assert (workers[0].wait_for("ready, in").stop(), workers[1].wait()) == (0, 1)
    assert "check the user name and the secret file" in workers[1].output


COUNTING = """
from prometheus_client import REGISTRY, Counter, Gauge, Histogram
from jobs import app

REGISTRY.register(app)
Gauge("shop_ratio", "Not a number yet.").set(float("nan"))
Histogram("shop_cents", "Prices.", buckets=[10]).observe(5)
BILLED = Counter("shop_billed", "Billed orders.", ["note"])

@app.middleware
def count(message):
    yield
    BILLED.labels('a "b"\\n').inc()
"""


def test_several_workers_serve_the_applications_own_metrics(run, mq, name):
    (run.directory / "counting.py").write_text(COUNTING)
    worker = run.worker("counting:app", "--http=0", "--workers=2").wait_for("ready, in", 2)
    for number in range(16):
        mq.send(name, str(number), tag="async")

    def read(sample_name):
        families = list(text_string_to_metric_families(worker.get("/metrics")[1]))
        assert len({family.name for family in families}) == len(families)
        return [one for family in families for one in family.samples if one.name == sample_name]

    wait_for(lambda: sum(one.value for one in read("shop_billed_total")) >= 16, "the counter")
    wait_for(lambda: len(read("shop_ratio")) == 2, "both processes")
    assert {one.labels["note"] for one in read("shop_billed_total")} == {'a "b"\n'}
    assert [one.labels["worker_process"] for one in read("shop_cents_count")] == ["0", "1"]
    assert [one.labels for one in read("brokertrio_worker_ready")] == [{}]
    assert worker.stop() == 0


def test_without_a_cluster_it_waits_is_not_ready_and_stops_cleanly(run):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        worker = run.worker("jobs:app", "--http=0", "-n", f"127.0.0.1:{closed.getsockname()[1]}")
        worker.wait_for("waiting for the cluster: no nameserver responds")
        assert worker.get("/readyz")[0] == 503
        page = worker.get("/metrics")[1]
        assert "brokertrio_worker_ready 0.0" in page
        assert "process_cpu_seconds_total" in page
        assert worker.stop() == 0


def test_a_rolling_restart_of_four_workers_loses_and_repeats_nothing(run, mq, name):
    """Under 500 messages a second; in turns the new worker starts first, or the old one stops."""
    sent, finished = [], threading.Event()

    def send():
        began = time.monotonic()
        while not finished.wait(0.02):
            due = [str(n) for n in range(len(sent), int((time.monotonic() - began) * 500))]
            if due:
                mq.send_batch(name, [Message(text, tag="async") for text in due])
                sent.extend(due)

    def start():
        return run.worker("jobs:app", "--drain=60")

    workers = [one.wait_for("ready, in") for one in [start() for _ in range(4)]]
    with ThreadPoolExecutor(1) as pool:
        sending = pool.submit(send)
        try:
            for number, old in enumerate(list(workers)):
                before = len(run.lines("done"))
                wait_for(lambda: len(run.lines("done")) > before + 250, "load")  # noqa: B023
                if number % 2:
                    assert old.stop() == 0
                workers[number] = start().wait_for("ready, in")
                assert old.stop() == 0
        finally:
            finished.set()
        sending.result()
    wait_for(lambda: len(set(run.lines("done"))) == len(sent), "all are handled")
    assert [one.stop() for one in workers] == [0] * 4
    assert Counter(run.lines("done")) == Counter(sent)
    assert committed(mq, name) == len(sent)
