"""The services of docs/examples: their own tests, and a page typed into a shell."""

import json
import os
import re
import shutil
import socket
import subprocess
import sys
from contextlib import ExitStack
from importlib.util import find_spec
from pathlib import Path

import pytest

from tests.docs.shell import shell
from tests.interop.cache import require
from tests.waiting import wait_for

DOCS = Path(__file__).parents[2] / "docs"
EXAMPLE = DOCS / "examples" / "orders"
PAGE = (DOCS / "example.md").read_text()
TESTS, TOPICS, SERVERS, ORDER, COUNT, SEND_BACK = re.findall(r"```sh\n(.*?)```", PAGE, re.DOTALL)
PATH = f"{Path(sys.executable).parent}:{os.environ['PATH']}"


@pytest.fixture
def copy(tmp_path: Path) -> Path:
    return shutil.copytree(EXAMPLE, tmp_path / "orders")


def test_page_quotes_the_files_as_they_are() -> None:
    source = "".join(path.read_text() for path in EXAMPLE.glob("*.py"))
    quoted = re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL)
    assert quoted
    assert [block for block in quoted if block not in source] == []


@pytest.mark.slow
def test_tests_of_the_example_pass(copy: Path) -> None:
    if find_spec("pytest_asyncio") is None:
        pytest.skip("uv sync --group recipes")
    done = shell(TESTS, copy, PATH=PATH, PYTEST_ADDOPTS="-W error -p no:cacheprovider")
    count = (EXAMPLE / "test_orders.py").read_text().count("def test_")
    assert (done.returncode, f" {count} passed" in done.stdout) == (0, True), done.stdout


@pytest.mark.slow
def test_tests_of_the_chat_example_pass(tmp_path: Path) -> None:
    chats = shutil.copytree(DOCS / "examples" / "chats", tmp_path / "chats")
    options = "-W error -p no:cacheprovider -p no:asyncio"
    done = shell("pytest", chats, PATH=PATH, PYTEST_ADDOPTS=options)
    count = (chats / "test_chats.py").read_text().count("def test_")
    assert (done.returncode, f" {count} passed" in done.stdout) == (0, True), done.stdout


@pytest.mark.slow
def test_example_runs_as_its_page_says(copy: Path, rocketmq_threaded) -> None:
    """With two processes each of uvicorn and the worker. The broker's clock skips the minute."""
    assert SERVERS.count("--workers 2") == 2
    require("curl")
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = str(free.getsockname()[1])
    environ = {"PATH": PATH, "BROKER_TRIO_NAMESERVER": rocketmq_threaded.url, "no_proxy": "*"}

    def typed(line: str, order: str = "") -> str:
        done = shell(line.replace("8000", port).replace("ID", order), copy, **environ)
        assert done.returncode == 0, f"{line}\n{done.stdout}\n{done.stderr}"
        return done.stdout

    def has_status(order: str, status: str) -> bool:
        return json.loads(typed(SEND_BACK.splitlines()[-1], order))["status"] == status

    for line in TOPICS.splitlines():
        typed(line)
    with ExitStack() as stack:
        for line in SERVERS.replace("8000", port).splitlines():
            words = ["env", *line.split()]
            server = stack.enter_context(
                subprocess.Popen(words, cwd=copy, env=os.environ | environ)
            )
            stack.callback(server.terminate)
        ready = f"curl --fail localhost:{port}/readyz"
        wait_for(lambda: shell(ready, copy, **environ).returncode == 0, "the API is ready", 120)

        *orders, payment = ORDER.splitlines()
        cake, tea = (json.loads(typed(line))["id"] for line in orders)
        assert typed(payment, tea) == ""
        wait_for(lambda: rocketmq_threaded.messages("%DLQ%shipping"), "a dead letter", 120)
        assert "out of stock: tea" in typed(COUNT)

        def is_cancelled() -> bool:
            rocketmq_threaded.jump("1m")  # again, if the worker had not sent the timer yet
            return has_status(cake, "cancelled")

        wait_for(is_cancelled, "the unpaid order is cancelled")
        assert has_status(tea, "paid")
        for line in SEND_BACK.splitlines():
            typed(line, tea)
        wait_for(lambda: has_status(tea, "shipped"), "the order is shipped")
    assert server.returncode == 0, "the worker stops cleanly on SIGTERM"
