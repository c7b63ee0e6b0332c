"""The pages on workers, Taskiq, Django and Celery: their files are saved and run."""

import json
import re
import runpy
import sqlite3
import sys
from contextlib import closing
from pathlib import Path

import anyio
import pytest

from tests.interop.waiting import wait_for
from tests.unit.worker.processes import Processes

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


DJANGO_SITE = """
import multiprocessing, os, django
from django.core.management import call_command
from django.db import connection
from django.test import RequestFactory

with open("mysite/settings.py", "a") as settings:
    settings.write("INSTALLED_APPS = ['shop']")
os.environ["DJANGO_SETTINGS_MODULE"] = "mysite.settings"
django.setup()
call_command("migrate", run_syncdb=True)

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


def test_the_django_example_bills_each_committed_order_once(run, rocketmq_threaded):
    assert run.start(sys.executable, "-m", "django", "startproject", "mysite", ".").wait() == 0
    site = run.start(sys.executable, "-c", DJANGO_SITE)
    assert site.wait() == 0, site.output
    assert sorted(one.body for one in rocketmq_threaded.messages("orders")) == [b"1", b"1", b"2"]
    worker = typed(run, "broker-trio worker shop.worker:app")
    worker.wait_for("billed order 1").wait_for("billed order 2")
    assert worker.stop() == 0
    assert worker.output.count("billed order") == 2
    assert "Traceback" not in worker.output
