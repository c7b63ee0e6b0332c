"""`broker-trio status` on real processes: its exit codes, options, and what servers report."""

import json
import os
import signal
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread

import pytest

from tests.unit.cli.commands import invoke
from tests.unit.cli.up.real_up import running

PATIENT = ("--down-after", "20")
ALERTS = [
    {"labels": {"alertname": "Watchdog", "severity": "none"}},
    {"labels": {"alertname": "DiskFull"}, "annotations": {"summary": "[red]\x1b[2J full"}},
]


class FakeAlertmanager(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200 if self.path.startswith("/api/v2/alerts?") else 404)
        self.end_headers()
        self.wfile.write(json.dumps(ALERTS).encode())

    def log_message(self, *_args: object) -> None:
        """Keep the test's output clean."""


@pytest.fixture
def alertmanager() -> Iterator[str]:
    with HTTPServer(("127.0.0.1", 0), FakeAlertmanager) as server:
        Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def test_status_is_the_first_command_of_the_help():
    assert invoke("--help").stdout.split("Every day:")[1].split()[0] == "status"


def test_bad_list_of_expected_servers_is_a_usage_error(tmp_path: Path):
    (tmp_path / "expected").write_text('[{"kind": "brokre", "address": "a:1"}]')
    assert "brokre" in invoke("status", "--expect", str(tmp_path / "expected"), code=2).stderr


@pytest.mark.slow
def test_exit_code_is_0_only_while_nothing_needs_a_person(tmp_path: Path, alertmanager: str):
    with running(tmp_path, "--replicas", "3", "--restart-after", "600") as up:
        ready = up.line()
        status = ("status", "-n", ready["nameservers"][0], *PATIENT)
        assert invoke(*status, "--wait-for", code=0).stdout.endswith("\nhealthy\n")
        assert len(invoke(*status, "--json", "--watch", "--times", "1").stdout.splitlines()) == 1

        env = {"BROKER_TRIO_ALERTMANAGER": alertmanager}
        text = invoke(*status, env=env, code=1).stdout
        assert "alert DiskFull is firing: [red] [2J full" in text
        assert "needs attention: 1 problem" in text
        text = invoke(*status, "--alertmanager", f"{alertmanager}/wrong", code=1).stdout
        assert "alerts could not be checked" in text

        for instance in ("broker-a-2", "nameserver-1"):
            config = tmp_path / instance / "config.toml"
            before = config.read_text()
            config.write_text(f"{before}\n[remoting]\nconnections_max = 77\n")
            servers = json.loads(invoke(*status, "--json", code=1).stdout)["servers"]
            pending = [one["pending_restart"] for one in servers if one["pending_restart"]]
            assert pending == [["remoting.connections_max"]]
            invoke(*status, "--wait-for", "servers", code=0)
            config.write_text(f"{before}\n[remo")
            found = json.loads(invoke(*status, "--json", code=1).stdout)
            assert ["has a mistake" in one["waiting"] for one in found["servers"]].count(True) == 1
            assert [one["kind"] for one in found["concerns"]] == ["settings"]
            config.write_text(before)

        master = ready["brokers"][0]
        os.kill(master["pid"], signal.SIGKILL)
        assert up.process_event()["event"] == "died"
        found = json.loads(invoke(*status, "--wait-for", "writable", "--json", code=0).stdout)
        assert [one["address"] for one in found["servers"] if not one["is_up"]] == [
            master["address"]
        ]
        last_line = invoke(*status, code=1).stdout.splitlines()[-1]
        assert last_line == "next: on 127.0.0.1: sudo broker-trio doctor --host"
        assert "not reached in 1 s" in invoke(*status, "--wait-for", "--within", "1", code=1).stderr
    assert "no nameserver responded" in invoke(*status, code=4).stderr


def test_expected_servers_in_utf_16_are_refused_with_the_remedy(tmp_path):
    (tmp_path / "servers.json").write_text("[]", encoding="utf-16")
    refusal = invoke("status", "--expect", str(tmp_path / "servers.json"), code=2).stderr
    assert "save it as UTF-8" in refusal
