"""Child processes: their reports, their end, and what they leave behind."""

import os
import signal

import anyio
import pytest

from broker_trio.runtime import children
from broker_trio.runtime.children import start_application, start_server, stop_all

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_last_lines_arrive_although_a_fork_holds_the_pipe(backend):
    """The fork ends by itself when nobody reads."""
    script = 'exec >/dev/fd/$REPORT; printf "a\\nb"; echo c; '
    script += "(while printf x; do sleep 0.1; done) & exit 3"
    lines = []

    async def run():
        child = await start_application(["sh", "-c", script], "REPORT")
        return await child.follow(lines.append)

    assert (anyio.run(run, backend=backend), lines) == (3, [b"a", b"bc"])


async def test_a_server_stops_at_the_end_of_its_stdin_and_leaves_no_descriptor():
    before = set(os.listdir("/dev/fd"))
    child = await start_server(["sh", "-c", "cat; echo stopped"], os.environ)
    child.close_stdin()
    lines = []
    assert (await child.follow(lines.append), lines) == (0, [b"stopped"])
    with pytest.raises(FileNotFoundError):
        await start_server(["/no/such/program"], os.environ)
    assert set(os.listdir("/dev/fd")) <= before


async def test_a_line_beyond_the_limit_is_dropped(monkeypatch):
    monkeypatch.setattr(children, "LINE_BYTES_MAX", 1_000)
    child = await start_server(["sh", "-c", "head -c 200000 /dev/zero; echo; echo a"], os.environ)
    lines = []
    await child.follow(lines.append)
    assert lines == [b"a"]


async def test_a_child_that_ignores_sigterm_is_killed_after_the_grace(nursery):
    stubborn = await start_server(["sh", "-c", "trap '' TERM; echo; exec cat"], os.environ)
    is_ready = anyio.Event()
    nursery.start_soon(stubborn.follow, lambda _: is_ready.set())
    await is_ready.wait()
    assert await stop_all([stubborn], 0.1) == [-signal.SIGKILL]
