"""The playbook `capacity` measures a deployed pair and its proxy, as its page says."""

import json
import os
import re
import shlex
import signal
from pathlib import Path

import pytest

from broker_trio.ops.capacity.load import NAME
from tests.fleet.controller import ROOT
from tests.fleet.small_cluster import CLUSTER, SENT, Small, unharmed
from tests.waiting import wait_for

pytestmark = pytest.mark.fleet
PAGE = (ROOT / "docs/operating/capacity.md").read_text()
LINES_MAX = 40


def has_leftovers(small: Small) -> bool:
    return NAME in small.program("topic", "list") + small.program("group", "list")


def test_command_of_the_page_reports_a_rate_its_limit_and_a_plot(small: Small) -> None:
    *_, playbook = shlex.split(re.findall(r"```sh\n(.*)\n", PAGE)[0])
    epoch = small.master_status()[1]["kept"]["settled"]["epoch"]
    play = small.play(playbook.removeprefix("broker_trio.cluster."), good=False)
    print(play.output)  # noqa: T201
    plot = Path(play.output.rpartition("plot: ")[2].partition("\n")[0])
    assert plot.is_relative_to(small.directory / ".capacity"), play.output
    (pair,) = json.loads(plot.with_name("report.json").read_text())["pairs"]
    # On a machine that is very busy no rate passes. The playbook must then fail.
    assert bool(pair["capacity"]) == (play.code == 0)
    assert pair["limited_by"] or pair["is_lower_bound"]
    assert pair["steps"][0]["load"]["acknowledged"] > 0
    assert re.search(r"\[ns1] .+ at [\d,]+ messages a second", play.output), "no progress"
    assert len(play.output.splitlines()) <= LINES_MAX
    assert not has_leftovers(small)
    assert epoch == small.master_status()[1]["kept"]["settled"]["epoch"]
    assert sorted(small.read("after-capacity", len(SENT))) == sorted(SENT)


def test_proxy_gets_a_worker_for_each_core_and_is_sized(small: Small) -> None:
    small.variables["grpc_proxy_worker_per_core"] = True
    small.play("proxies")
    # No busy machine passes this latency limit at the first rates.
    bounds = {"capacity_p99_ms": 2_000, "capacity_step_seconds": 2, "capacity_max_seconds": 6}
    play = small.play("capacity", capacity_proxy="ns1", capacity_rate=50_000, **bounds)
    print(play.output)  # noqa: T201
    cores = int(small.lab.execute("ns1", "nproc").stdout)
    settings = small.lab.execute("ns1", "cat", "/etc/broker-trio/proxy/proxy.toml").stdout
    assert f"\nworkers = {cores}\n" in settings
    sized = rf"proxy ns1: 50,000 messages a second need (about )?\d+ workers, .+ it has {cores}\b"
    assert re.search(sized, play.output), play.output
    assert not has_leftovers(small)


def test_other_clients_need_consent_and_ctrl_c_ends_the_load(small: Small) -> None:
    with small.load("capacity") as ledger:
        refused = small.play("capacity", good=False)
        assert f"-e confirm={CLUSTER}" in refused.output
        assert refused.code != 0
        assert not has_leftovers(small)
        run, log = small.begin("capacity", confirm=CLUSTER, capacity_step_seconds=170)
        wait_for(lambda: has_leftovers(small), log.read_text, 120)
        os.killpg(run.pid, signal.SIGINT)
        run.wait(60)
        wait_for(lambda: not has_leftovers(small), "the topic to be deleted", 60)
    unharmed(ledger.judge("capacity"))
