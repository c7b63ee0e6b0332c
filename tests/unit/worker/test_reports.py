"""A worker's pages and metrics show its state and its counts."""

import socket
from contextlib import asynccontextmanager

import pytest
import trio
from prometheus_client.core import GaugeMetricFamily

from broker_trio.metrics.families_worker import HANDLER_SECONDS
from broker_trio.model.errors import ConfigError
from broker_trio.worker.probes import WorkerProbes
from broker_trio.worker.stats import HandlerStats, WorkerReport, metrics_of, summed
from tests.ports import take_port


def make_stats(topic, times):
    stats = HandlerStats("g", topic, *(times * n for n in (1, 2, 3, 4)), seconds=times * 0.5)
    stats.buckets[0] += times
    stats.buckets[-1] += 5 * times
    return stats


def test_counts_of_processes_are_added_for_each_topic():
    assert summed([make_stats("a", 1), make_stats("b", 2), make_stats("a", 3)]) == [
        make_stats("a", 4),
        make_stats("b", 2),
    ]


@pytest.mark.parametrize("problems", [[], ["starting"]])
def test_metrics_have_each_count(problems):
    samples = [
        one
        for family in metrics_of(WorkerReport(problems, [make_stats("a", 1)]))
        for one in family.samples
    ]
    buckets = [one.value for one in samples if one.name.endswith("_bucket")]
    assert buckets == [1] * len(HANDLER_SECONDS) + [6]
    others = [one.value for one in samples if not one.name.endswith("_bucket")]
    assert others == [not problems, 1, 2, 3, 4, 6, 0.5]


@asynccontextmanager
async def serving(report, others=list):
    """Yield a function that makes one request, and returns its status and its body."""
    address = ("127.0.0.1", take_port())

    async def ask(request):
        async with await trio.open_tcp_stream(*address) as stream:
            await stream.send_all(f"{request} HTTP/1.1\r\nHost: a\r\n\r\n".encode())
            response = b"".join([data async for data in stream]).decode()
        return int(response.split()[1]), response.partition("\r\n\r\n")[2]

    async with WorkerProbes(lambda: report, others).serving(address):
        yield ask


async def test_pages_say_whether_the_worker_is_ready():
    report = WorkerReport(["starting", "waiting"])
    async with serving(report) as ask:
        assert await ask("GET /readyz") == (503, "starting\nwaiting\n")
        assert await ask("GET /livez") == (200, "ok\n")
        report.problems.clear()
        assert await ask("GET /readyz") == (200, "ready\n")
        assert await ask("HEAD /readyz") == (200, "")
        assert [(await ask(one))[0] for one in ("GET /", "DELETE /livez")] == [404, 405]


async def test_metrics_add_the_applications_own_but_not_ours_again():
    def others():
        yield GaugeMetricFamily("own", "", value=7)
        yield GaugeMetricFamily("brokertrio_worker_ready", "", value=9)

    async with serving(WorkerReport([]), others) as ask:
        status, text = await ask("GET /metrics")
    values = [line for line in text.splitlines() if not line.startswith("#")]
    assert (status, values) == (200, ["brokertrio_worker_ready 1.0", "own 7.0"])


async def test_broken_collector_fails_only_its_scrape(caplog):
    async with serving(WorkerReport([]), lambda: 1 / 0) as ask:
        assert await ask("GET /metrics") == (500, "see the worker's log\n")
        assert (await ask("GET /livez"))[0] == 200
    assert "ZeroDivisionError" in caplog.text


async def test_taken_port_is_named():
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = taken.getsockname()
        with pytest.raises(ConfigError, match=f"--http 127.0.0.1:{address[1]}: Address already"):
            async with WorkerProbes(pytest.fail, list).serving(address):
                pass


async def test_port_that_the_system_chose_is_logged(caplog):
    caplog.set_level("INFO", "broker_trio.worker")
    async with WorkerProbes(pytest.fail, list).serving(("127.0.0.1", 0)):
        port = int(caplog.messages[-1].rpartition(":")[2])
        await (await trio.open_tcp_stream("127.0.0.1", port)).aclose()
