"""Passes the limits of a real broker whose memory, CPU time and descriptors are capped."""

import resource
from contextlib import ExitStack
from urllib.request import urlopen

import pytest

from broker_trio.model.codes import ResponseCode
from tests.hostile import asks
from tests.interop import raw
from tests.interop.clusters import ServerProcess, listens, ours
from tests.ports import take_port

CAPS = {
    resource.RLIMIT_DATA: (512 << 20, 512 << 20),  # each thread's stack counts with 8 MiB
    resource.RLIMIT_CPU: (30, 30),
    resource.RLIMIT_NOFILE: (64, 800),
}
CAPPED = f"""
import resource
for cap in {CAPS}.items():
    resource.setrlimit(*cap)
from broker_trio.cli.main import main
main()
"""
SETTINGS = {
    "store.flush_disk_type": "ASYNC_FLUSH",
    "topics.topics_max": 50,
    "topics.groups_max": 50,
    "pull.held_pulls_max": 0,
}


@pytest.mark.medium
def test_ten_times_each_limit_is_refused_by_name_and_sends_go_on(tmp_path):
    """800 descriptors leave room for 100 connections."""
    port = take_port()
    address, http = f"127.0.0.1:{port}", f"127.0.0.1:{port + 2}"
    settings = {"listen": address, "data": str(tmp_path / "data"), **SETTINGS}
    command = ours("broker", tmp_path, settings, http)
    command[1:3] = "-c", CAPPED

    def ask(client, request):
        return client.ask(request.code, request.ext, request.body)

    with ExitStack() as stack:
        stack.callback(
            ServerProcess(command, address, tmp_path, {}, listens).start().stop, kill=True
        )
        for _ in range(100):
            client = stack.enter_context(raw.connected(address))
            assert ask(client, asks.send()).code == 0
        for _ in range(1_000):
            with raw.connected(address) as late:
                response = ask(late, asks.send())
            assert response.code == ResponseCode.SYSTEM_BUSY
            assert "limit 100 (remoting.connections_max)" in response.remark
        for setting, request in (
            ("held_pulls_max", lambda _: asks.pull(offset=100, hold_ms=1_000)),
            ("topics_max", lambda n: asks.send(f"topic-{n}")),
            ("groups_max", lambda n: asks.pull(group=f"group-{n}")),
        ):
            remarks = [ask(client, request(number)).remark for number in range(500)]
            assert all(setting in remark for remark in remarks[50:]), remarks[-1]
        assert ask(client, asks.send()).ext["queueOffset"] == "100"
        with urlopen(f"http://{http}/metrics", timeout=30) as response:
            page = response.read().decode()
    assert 'reason="connections"} 1000' in page
    assert "process_max_fds 800" in page
    assert "brokertrio_event_loop_longest_step_seconds{" in page
    assert 1 <= (tmp_path / "out.log").read_text().count("connection.refused") < 300
