"""The pages on workers, Taskiq, Django and Celery: their files are saved and run."""

import gzip
import json
import re
import runpy
import signal
import sqlite3
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from importlib.util import find_spec
from pathlib import Path

import anyio
import httpx
import pytest

from broker_trio.client import blocking
from tests.unit.worker.processes import Processes
from tests.waiting import wait_for

pytestmark = pytest.mark.slow

DOCS = Path(__file__).parents[2] / "docs" / "client"
PAGES = ("workers", "taskiq", "django", "celery")
TEXT = "".join((DOCS / f"{page}.md").read_text() for page in PAGES)


@pytest.fixture
def run(rocketmq_threaded, tmp_path, monkeypatch):
    files = re.findall(r"```python\n# (\S+)\n(.*?)```", TEXT, re.DOTALL)
    assert len(files) == TEXT.count("```python")
    for name, text in files:
        url = rocketmq_threaded.url
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text.replace("rocketmq://localhost:9876", url))
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv("PYTHONUNBUFFERED", "1")
    with Processes(tmp_path, rocketmq_threaded.url) as processes:
        yield processes
    sys.modules.pop("billing", None)


def typed(run, command):
    assert f"\n{command}\n" in TEXT
    program, *words = command.split()
    module = [] if program == "python" else ["-m", program.replace("-", "_")]
    return run.start(sys.executable, *module, *words)


def test_the_pages_test_passes_and_its_commands_handle_the_mail(run, rocketmq_threaded):
    runpy.run_path(str(run.directory / "test_billing.py"))["test_an_order_is_billed"](
        rocketmq_threaded
    )
    billing, archive = typed(run, "broker-trio worker billing:app"), run.worker("archive:app")
    archive.wait_for("ready, in")
    with closing(sqlite3.connect(run.directory / "archive.db", timeout=60)) as db:
        wait_for(lambda: list(db.execute("SELECT * FROM mails")) == [("billed o-17",)], "kept")
    assert (billing.wait_for("ready, in").stop(), archive.stop()) == (0, 0)


def test_the_batch_example_sends_the_total_of_its_orders(run, rocketmq_threaded):
    with blocking.connect(rocketmq_threaded.url) as mq:
        mq.send_batch("orders", [f'{{"id": "o-{cents}", "cents": {cents}}}' for cents in (1, 2, 4)])
    rocketmq_threaded.create_topic("totals")
    worker = run.worker("warehouse:app")
    wait_for(lambda: rocketmq_threaded.messages("totals"), "the total", 120)
    assert worker.stop() == 0
    assert [(one.body, one.tag) for one in rocketmq_threaded.messages("totals")] == [
        (b"7", "cents")
    ]


def test_the_schema_example_reads_old_orders_and_keeps_others_for_a_while(run, rocketmq_threaded):
    bodies = ['{"id": "old"}', '{"id": "new", "currency": "CHF", "note": ""}', '{"number": 3}']
    with blocking.connect(rocketmq_threaded.url) as mq:
        mq.send_batch("orders", bodies)
    worker = run.worker("shipping:app")
    worker.wait_for("id='old', currency='EUR'").wait_for("id='new', currency='CHF'")

    def is_given_up():
        rocketmq_threaded.jump("2m")
        return rocketmq_threaded.dead_letters("shipping")

    wait_for(is_given_up, "the dead letter", 120)
    assert worker.stop() == 0
    (letter,) = rocketmq_threaded.dead_letters("shipping")
    assert (letter.body, letter.attempt) == (b'{"number": 3}', 6)


def test_the_fastapi_example_is_ready_and_bills_an_order(run, rocketmq_threaded):
    names = runpy.run_path(str(run.directory / "api.py"))

    async def status_of(method, path, body=None):
        async def receive():
            return {"type": "http.request", "body": json.dumps(body).encode()}

        async def send(message):
            sent.append(message)

        sent, headers = [], [(b"content-type", b"application/json")]
        scope = {"type": "http", "method": method, "path": path, "query_string": b""}
        await names["api"]({**scope, "headers": headers}, receive, send)
        return sent[0]["status"]

    async def main():
        async with names["lifespan"](names["api"]):
            assert await status_of("GET", "/readyz") == 200
            assert await status_of("POST", "/orders", {"id": "o-1", "cents": 5}) == 200
            await names["app"].caught_up()
        assert await status_of("GET", "/readyz") == 503

    for topic in ("orders", "mails"):
        rocketmq_threaded.create_topic(topic)
    anyio.run(main)
    assert [one.body for one in rocketmq_threaded.messages("mails")] == [b"billed o-1"]


def test_the_taskiq_example_runs_both_tasks(run):
    assert typed(run, "python shop_tasks.py").wait() == 0
    worker = typed(run, "taskiq worker shop_tasks:broker")
    assert worker.wait_for("o-17").wait_for("o-18").stop() == 0


def test_the_celery_example_retries_delays_rejects_and_revokes(run, rocketmq_threaded):
    assert typed(run, "python enqueue.py").wait() == 0
    worker = typed(run, "broker-trio worker tasks:app")
    worker.wait_for("sent to ada@example.org in attempt 2")
    worker.wait_for("sent to bob@example.org in attempt 2")
    assert worker.stop() == 0
    assert [one.body for one in rocketmq_threaded.dead_letters("mailer")] == [b'{"to":"nobody"}']
    rocketmq_threaded.jump("2h")
    assert len(rocketmq_threaded.messages("mails")) == 3


@contextmanager
def serving_sentry():
    """Yields a DSN on loopback, and the events that the SDK has posted there."""
    events = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["content-length"]))
            items = map(json.loads, gzip.decompress(body).splitlines())
            events.extend(item for item in items if "exception" in item or "logentry" in item)
            self.send_response(200)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server, ThreadPoolExecutor() as pool:
        pool.submit(server.serve_forever)
        try:
            yield f"http://key@127.0.0.1:{server.server_port}/1", events
        finally:
            server.shutdown()


def test_the_service_commits_a_session_or_reports_to_sentry(run, rocketmq_threaded, monkeypatch):
    for module in ("sentry_sdk", "sqlalchemy"):
        require_module(module)
    for topic in ("orders", "mails"):
        rocketmq_threaded.create_topic(topic)
    with serving_sentry() as (dsn, events), blocking.connect(rocketmq_threaded.url) as mq:
        monkeypatch.setenv("SENTRY_DSN", dsn)
        monkeypatch.setenv("no_proxy", "*")
        failing = mq.send("orders", '{"id": "o-1", "cents": 2000000}')
        mq.send("orders", '{"id": "o-2", "cents": 250}')
        worker = typed(run, "broker-trio worker service:app")
        worker.wait_for("billed o-1").wait_for("billed o-2").wait_for("too large to be booked")
        with closing(sqlite3.connect(run.directory / "ledger.db", timeout=60)) as db:
            wait_for(lambda: events and list(db.execute("SELECT * FROM entries")), "both results")
            assert worker.stop() == 0
            assert list(db.execute("SELECT * FROM entries")) == [("o-2", 250)]
    assert {event["exception"]["values"][0]["type"] for event in events} == {"ValueError"}
    assert {event["tags"]["message_id"] for event in events} == {failing.message_id}
    assert not any("logentry" in event for event in events), "none is reported twice"


def require_module(name):
    if find_spec(name) is None:  # Importing gevent or Sentry here would affect other tests.
        pytest.skip("uv sync --group recipes")


DJANGO_URLS = """
from django.urls import path
from shop import checkout, views

urlpatterns = [path("order", views.place_order), path("checkout", checkout.check_out)]
"""
DJANGO_SETTINGS = """
INSTALLED_APPS = ["shop"]
MIDDLEWARE = []
DATABASES["default"].update(ATOMIC_REQUESTS=True, OPTIONS={"timeout": 60})
"""
DJANGO_SETUP = """
import multiprocessing, os, signal, sys, time, django
from django.db import connection
from django.test import RequestFactory

os.environ["DJANGO_SETTINGS_MODULE"] = "mysite.settings"
django.setup()
"""
DJANGO_SITE = """
from shop.messaging import mq
from shop.views import place_order

def post():
    assert place_order(RequestFactory().post("/", {"cents": 250})).status_code == 200
    connection.close()

post()
child = multiprocessing.get_context("fork").Process(target=post)
child.start()
child.join()
assert child.exitcode == 0
with django.db.transaction.atomic():
    place_order(RequestFactory().post("/", {"cents": 1}))
    django.db.transaction.set_rollback(True)
mq().send("orders", "1")
"""


DJANGO_KILLED = """
now_ns = time.time_ns
time.time_ns = lambda: now_ns() - int(sys.argv[3]) * 10**9  # the message's age
commit = connection.commit

def die():
    if sys.argv[1] == "after":
        commit()
    os.kill(os.getpid(), signal.SIGKILL)

connection.commit = die
from shop.checkout import check_out
check_out(RequestFactory().post("/", {"cents": sys.argv[2]}))
"""


@pytest.fixture
def django(run, rocketmq_threaded):
    """Makes the project; returns a function that lists its orders' cents by message id."""
    assert run.start(sys.executable, "-m", "django", "startproject", "mysite", ".").wait() == 0
    (run.directory / "mysite" / "urls.py").write_text(DJANGO_URLS)
    with (run.directory / "mysite" / "settings.py").open("a") as settings:
        settings.write(DJANGO_SETTINGS)
    assert run.start(sys.executable, "manage.py", "migrate", "--run-syncdb").wait() == 0
    rocketmq_threaded.create_topic("checkouts")
    with closing(sqlite3.connect(run.directory / "db.sqlite3", timeout=60)) as db:
        yield lambda: dict(
            db.execute("SELECT message_id, cents FROM shop_order WHERE message_id > ''")
        )


def list_checkouts(cluster):
    return {one.message_id: json.loads(one.body)["cents"] for one in cluster.messages("checkouts")}


def test_a_killed_django_process_leaves_both_row_and_message_or_neither(
    run, django, rocketmq_threaded
):
    """The third message is too young to be rolled back: its transaction might still commit."""
    for when, cents, age_s in (
        ("after", "1", "0"),
        ("before", "2", "120"),
        ("before", "3", "-999"),
    ):
        site = run.start(sys.executable, "-c", DJANGO_SETUP + DJANGO_KILLED, when, cents, age_s)
        assert site.wait() == -signal.SIGKILL, site.output
    assert (list(django().values()), list_checkouts(rocketmq_threaded)) == ([1], {})
    rocketmq_threaded.create_topic("orders")
    worker = typed(run, "broker-trio worker shop.worker:app").wait_for("ready, in")
    with blocking.connect(rocketmq_threaded.url) as mq:

        def count_undecided():
            lists = mq.wait(mq.client.admin.transactions.undecided).all()
            return len(lists["broker-a"].transactions)

        assert count_undecided() == 3
        rocketmq_threaded.jump("1m")
        wait_for(lambda: count_undecided() == 1, "two decisions", 120)
        assert worker.stop() == 0
        assert count_undecided() == 1
    assert list_checkouts(rocketmq_threaded) == django()
    assert "not decided" not in worker.output


@pytest.mark.parametrize("kind", ["sync", "gevent"])
def test_django_views_send_and_use_the_orm_under_gunicorn(run, django, rocketmq_threaded, kind):
    """The host name needs a lookup. The web processes also answer a killed one's check."""
    for module in ("gunicorn", "gevent"):
        require_module(module)
    run.url = run.url.replace("127.0.0.1", "localhost")
    words = ("-m", "gunicorn", "mysite.wsgi", "-k", kind, "-w", "2", "-b", "127.0.0.1:0")
    server = run.start(sys.executable, *words).wait_for("Booting worker", 2)
    port = re.search(r"Listening at: http://127.0.0.1:(\d+)", server.output)[1]

    def post(cents):
        path = "checkout" if cents % 2 else "order"
        url = f"http://127.0.0.1:{port}/{path}"
        return httpx.post(url, data={"cents": cents}, timeout=120, trust_env=False).status_code

    with ThreadPoolExecutor(8) as pool:
        assert set(pool.map(post, range(40))) == {200}, server.output
    assert len(rocketmq_threaded.messages("orders")) == 20
    killed = run.start(sys.executable, "-c", DJANGO_SETUP + DJANGO_KILLED, "after", "99", "0")
    assert killed.wait() == -signal.SIGKILL, killed.output
    rocketmq_threaded.jump("1m")
    wait_for(lambda: len(list_checkouts(rocketmq_threaded)) == 21, "the check", 120)
    assert list_checkouts(rocketmq_threaded) == django()
    assert server.stop() == 0
    assert "Traceback" not in server.output


def test_the_django_example_bills_each_committed_order_once(run, django, rocketmq_threaded):
    site = run.start(sys.executable, "-c", DJANGO_SETUP + DJANGO_SITE)
    assert site.wait() == 0, site.output
    assert sorted(one.body for one in rocketmq_threaded.messages("orders")) == [b"1", b"1", b"2"]
    worker = typed(run, "broker-trio worker shop.worker:app")
    worker.wait_for("billed order 1").wait_for("billed order 2")
    assert worker.stop() == 0
    assert worker.output.count("billed order") == 2
    assert "Traceback" not in worker.output
