"""`up` for real: child processes, sockets, signals. Slow, and the only tests here that wait."""

import json
import os
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest

from broker_trio.runtime.network import split_address
from tests.nearly_full_disk import FREE_BYTES, count_allocated_bytes, fill_disks
from tests.unit.cli.commands import invoke
from tests.unit.cli.up.real_up import COMMAND, DEADLINE_S, Up, running
from tests.waiting import wait_for

pytestmark = pytest.mark.slow


def alive(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


def wait_until_gone(pid: int) -> None:
    wait_for(lambda: not alive(pid), f"the end of process {pid}", DEADLINE_S, pause_s=0.05)


def test_messages_survive_a_restart_of_everything(tmp_path: Path) -> None:
    """Two pairs start, take messages, stop on SIGTERM with 0, and have the messages again."""
    with running(tmp_path, "--pairs", "2", "--nameservers", "2") as up:
        ready = up.line()
        roles = [(broker["name"], broker["role"], broker["id"]) for broker in ready["brokers"]]
        assert roles == [
            ("broker-a", "master", 0), ("broker-a", "slave", 2),
            ("broker-b", "master", 0), ("broker-b", "slave", 2),
        ]  # fmt: skip
        nameservers = ";".join(ready["nameservers"])
        sent = up.run("produce", "hello", "-n", nameservers, stdin="one\ntwo\nthree\n")
        assert sent.returncode == 0, sent.stderr
        assert sent.stdout.count("replicated_disk") == 3
        with urlopen(
            f"http://{ready['brokers'][0]['http']}/readyz", timeout=DEADLINE_S
        ) as response:
            assert json.load(response)["ready"] is True
        up.process.send_signal(signal.SIGINT)
        assert up.process_event() == {"event": "stopping", "why": "SIGINT"}
        assert up.process_event() == {"event": "stopped", "exit_code": 0}
        assert up.process.wait(DEADLINE_S) == 0
    assert not any(alive(broker["pid"]) for broker in ready["brokers"])
    with running(tmp_path, "--pairs", "2", "--nameservers", "2") as up:
        nameservers = ";".join(up.line()["nameservers"])
        got = up.run("consume", "hello", "-n", nameservers, "--from-first")
        assert sorted(got.stdout.split()) == ["one", "three", "two"], got.stderr


def test_nearly_full_disk_takes_sends_while_a_group_lags(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A laptop's disk is often above the limit at which unread messages make a broker refuse."""
    store = {
        "DISK_USED_RATIO_DELETE": "0.000001",
        "DISK_USED_RATIO_FORCE": "0.000001",
        "RETENTION_INTERVAL_MS": "10",
    }
    for key, value in store.items():
        monkeypatch.setenv(f"BROKER_TRIO__STORE__{key}", value)
    with running(tmp_path) as up:
        option = ("-n", ";".join(up.line()["nameservers"]))
        consume = ("consume", "hello", "--group", "slow", "--from-first", *option)
        assert up.run("produce", "hello", *option, stdin="one\ntwo\n").returncode == 0
        first = up.run(*consume, "--count", "1")
        sent = up.run("produce", "hello", *option, stdin="three\n")
        assert sent.returncode == 0, sent.stderr
        rest = up.run(*consume, "--count", "2")
        assert sorted((first.stdout + rest.stdout).split()) == ["one", "three", "two"]


@pytest.mark.parametrize("total_bytes", [6 << 30, 1 << 40], ids=["95 %", "99.97 %"])
def test_disk_that_other_files_have_nearly_filled_takes_sends_with_no_option(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, total_bytes: int
) -> None:
    fill_disks(monkeypatch, tmp_path / "site", total_bytes)
    with running(tmp_path / "up") as up:
        option = ("-n", ";".join(up.line()["nameservers"]))
        sent = up.run("produce", "hello", *option, stdin="one\ntwo\n")
        assert sent.returncode == 0, sent.stderr
        got = up.run("consume", "hello", "--group", "g", "--from-first", *option)
        assert sorted(got.stdout.split()) == ["one", "two"], got.stderr
        (row, *_) = json.loads(up.run("cluster", "list", "--json", *option).stdout)["brokers"]
        assert row["disk_used_ratio"] > 0.95
        assert count_allocated_bytes(tmp_path / "up") < FREE_BYTES / 2


def list_outputs(ready: dict[str, Any]) -> Iterator[tuple[str, str]]:
    """Everything that lists replicas, as a person reads it."""
    option = ("-n", ";".join(ready["nameservers"]))
    for typed in (
        "cluster list", "topic route orders", "pair status broker-a", "status", "doctor --all",
        "events", "verify",
    ):  # fmt: skip
        yield typed, invoke(*typed.split(), *option, env={"COLUMNS": "300"}).stdout
    for path in ("/", "/events"):
        with urlopen(ready["console"] + path, timeout=DEADLINE_S) as response:
            yield f"console {path}", re.sub(r"<[^>]*>", " ", response.read().decode())


def test_doctor_names_the_bundled_nghttp2(tmp_path: Path) -> None:
    with running(tmp_path, "--single") as up:
        ready = up.line()
        option = ("-n", ";".join(ready["nameservers"]))
        # `up` starts the proxy at its first connection.
        socket.create_connection(split_address(ready["proxies"][0]["address"])).close()
        named = r"HTTP/2 +this installation: .*ngh2 \d"
        wait_for(
            lambda: re.search(
                named, invoke("doctor", "--all", *option, env={"COLUMNS": "300"}).stdout
            ),
            "the line on HTTP/2",
            DEADLINE_S,
        )


def test_outputs_name_replicas_alike_before_and_after_a_switchover(tmp_path: Path) -> None:
    with running(tmp_path) as up:
        ready = up.line()
        option = ("-n", ";".join(ready["nameservers"]))
        invoke("topic", "create", "orders", *option, code=0)
        outputs = list(list_outputs(ready))
        slave_id = ready["brokers"][1]["id"]
        names = (f"broker-a/{3 - slave_id}", f"broker-a/{slave_id}")
        invoke("switchover", *names, "--yes", *option, code=0)
        swapped = rf"{names[1]} +master .*\n{names[0]} +slave "
        wait_for(
            lambda: re.search(swapped, invoke("cluster", "list", *option).stdout),
            "the new roles in the routes",
            DEADLINE_S,
        )
        outputs += list_outputs(ready)
    for typed, text in outputs:
        beside_host = r"broker-a/(\d) +(?:(?:on|at|master|slave) +)?127\.0\.0\.1"
        assert set(re.findall(beside_host, text)) == {"1", "2"}, f"{typed}:\n{text}"
        assert not re.search(r"broker-a-?\d|slave \d|\b\d=127", text), f"{typed}:\n{text}"


@pytest.mark.parametrize("failover", ["manual", "auto"])
def test_a_slave_takes_over_and_the_old_master_returns(tmp_path: Path, failover: str) -> None:
    """kill -9, promote, and the dead one comes back as the slave; Ctrl-C hands nothing over."""
    with running(tmp_path, "--restart-after", "3", "--takeover", failover) as up:
        ready = up.line()
        master, slave = ready["brokers"]
        option = ("-n", ready["nameservers"][0])
        os.kill(master["pid"], signal.SIGKILL)
        died = up.process_event()
        assert (died["event"], died["exit_code"], died["restart_s"]) == ("died", -9, 3.0)
        promoted = up.run("promote", "broker-a/2", "--one-copy", "--yes", *option)
        assert promoted.returncode == 0, promoted.stderr
        sent = up.run("produce", "hello", *option, stdin="one\n")
        assert sent.returncode == 0, sent.stderr
        events = [up.line()]
        while events[-1].get("name") != "broker-a-1" or events[-1].get("state") != "slave":
            events.append(up.line())
        assert any(one["event"] == "restarted" for one in events)
        assert any(one.get("role") == "master" and one["name"] == "broker-a-2" for one in events)
        up.process.send_signal(signal.SIGINT)
        last = up.line()
        while last["event"] != "stopped":
            last = up.line()
        assert last["exit_code"] == 0
    # With `auto`, a slave that starts before its master may take over.
    with running(tmp_path, "--takeover", "manual") as up:
        brokers = up.line()["brokers"]
        assert [one["id"] for one in brokers] == [0, 1]
        assert brokers[0]["store"] == slave["store"]


def test_ctrl_c_does_not_wait_for_a_dead_one_to_start_again(tmp_path: Path) -> None:
    """A killed replica comes back after a day: nobody waits for it at the end."""
    with running(tmp_path, "--restart-after", "86400") as up:
        os.kill(up.line()["brokers"][1]["pid"], signal.SIGKILL)
        assert up.process_event()["event"] == "died"
        up.process.send_signal(signal.SIGINT)
        assert up.process.wait(DEADLINE_S) == 0


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_up_stops_cleanly_without_a_reader(tmp_path: Path, number: signal.Signals) -> None:
    options = ["--ephemeral", "--single", "--nameserver-port", "0", "--broker-port", "0", "--json"]
    with subprocess.Popen(
        [*COMMAND, "up", *options],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env={**os.environ, "TMPDIR": str(tmp_path)},
    ) as process:
        ready = Up(process).line()
        assert process.stdout is not None
        process.stdout.close()
        process.send_signal(number)
        assert process.wait(DEADLINE_S) == 0
    assert list(tmp_path.iterdir()) == []
    assert not alive(ready["brokers"][0]["pid"])


def test_a_dead_child_ends_everything_with_its_log(tmp_path: Path) -> None:
    """Exit code 1, the child's end and the end of its log; no process is left behind."""
    with running(tmp_path, "--single") as up:
        (broker,) = up.line()["brokers"]
        os.kill(broker["pid"], signal.SIGKILL)
        died = up.process_event()
        assert (died["event"], died["name"], died["exit_code"]) == ("died", "broker-a-1", -9)
        assert any("broker.ready" in line for line in died["log"])
        assert up.process_event()["event"] == "stopping"
        assert up.process_event() == {"event": "stopped", "exit_code": 1}
        assert up.process.wait(DEADLINE_S) == 1


def test_no_child_outlives_a_killed_up(tmp_path: Path) -> None:
    """SIGKILL leaves no time to stop anybody: the children notice by themselves.

    `abort` tells who has the store open.
    """
    with running(tmp_path) as up:
        brokers = up.line()["brokers"]
        for broker in brokers:
            assert Path(broker["store"], "abort").read_text() == str(broker["pid"])
        up.process.kill()
        for broker in brokers:
            wait_until_gone(broker["pid"])


def test_a_second_up_in_the_same_directory_is_refused(tmp_path: Path) -> None:
    """Exit code 3, and the first one goes on."""
    with running(tmp_path) as up:
        up.line()
        second = up.run("up", "--dir", str(tmp_path), "--nameserver-port", "0")
        assert second.returncode == 3
        assert f"pid {up.process.pid}" in second.stderr
        assert up.process.poll() is None


def test_importing_the_command_line_imports_no_server() -> None:
    """Completion and --help cost what Click costs: no Trio, no Rich, no msgspec."""
    program = "import broker_trio.cli.main, sys; print(*sys.modules)"
    loaded = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    ).stdout.split()
    assert not {"trio", "anyio", "rich", "msgspec", "structlog", "starlette"} & set(loaded)


def test_a_role_does_not_import_rich() -> None:
    """structlog would take it along: 0.2 s of each start and 4 MB of each process."""
    program = """
import sys
from broker_trio.runtime.structlog_alone import import_structlog_alone
import_structlog_alone()
import broker_trio.broker.app, broker_trio.namesrv.app
assert "structlog" in sys.modules and "rich" not in sys.modules
import rich.console
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, check=False)
    assert done.returncode == 0, done.stderr.decode()


def test_console_starts_at_a_visit_and_its_death_stops_nothing(tmp_path: Path) -> None:
    def children() -> set[int]:
        tasks = Path(f"/proc/{up.process.pid}/task").glob("*/children")
        return {int(pid) for path in tasks for pid in path.read_text().split()}

    def visit() -> int:
        with urlopen(url, timeout=DEADLINE_S) as response:
            assert b"broker-a" in response.read()
        (pid,) = children() - servers
        return pid

    with running(tmp_path, "--single") as up:
        url, servers = up.line()["console"], children()
        assert len(servers) == 2
        os.kill(visit(), signal.SIGKILL)
        assert up.process_event()["event"] == "console_died"
        again = visit()
        up.process.send_signal(signal.SIGINT)
        assert up.process.wait(DEADLINE_S) == 0
    assert not alive(again)


def test_three_replicas_keep_two_copies_after_the_master_is_killed(tmp_path: Path) -> None:
    with running(tmp_path, "--replicas", "3", "--restart-after", "1000") as up:
        ready = up.line()
        assert [broker["id"] for broker in ready["brokers"]] == [0, 2, 3]
        assert [broker["role"] for broker in ready["brokers"]] == ["master", "slave", "learner"]
        option = ("-n", ready["nameservers"][0])
        assert "replicated" in up.run("produce", "hello", *option, stdin="one\n").stdout
        os.kill(ready["brokers"][0]["pid"], signal.SIGKILL)

        def has_stepped_in() -> bool:
            (pair,) = json.loads(invoke("status", "--json", *option).stdout)["pairs"]
            return bool(pair["copies"] == 2 and pair["missing"] == ["broker-a/1"])

        wait_for(has_stepped_in, "a slave in sync without a learner", DEADLINE_S, pause_s=0.5)
        assert "replicated" in up.run("produce", "hello", *option, stdin="two\n").stdout
        got = up.run("consume", "hello", *option, "--from-first")
        assert sorted(got.stdout.split()) == ["one", "two"], got.stderr
        up.process.send_signal(signal.SIGINT)
        assert up.process.wait(DEADLINE_S) == 0, "the killed master is not back yet"
