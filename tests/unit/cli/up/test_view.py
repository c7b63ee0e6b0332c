"""`up` while it runs: what is read from children, and what is reported."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from broker_trio.cli.up.children import Child, Ready
from broker_trio.cli.up.pairs import ReplicaSeen
from broker_trio.cli.up.plan import Process
from broker_trio.cli.up.run import Ending
from broker_trio.cli.up.scrape import Totals, sum_of
from broker_trio.cli.up.view import (
    JsonView,
    UpScreen,
    advice,
    ending,
    memory_text,
    option_of,
    rates_text,
    waiting_text,
)
from broker_trio.model.pair import (
    DurableState,
    Epoch,
    EpochRecord,
    MemberStatus,
    PairState,
    ReplicationLag,
)
from tests.unit.cli.up.fake_process import FakeProcess

PAGE = b"""# HELP rocketmq_messages_in_total Messages stored for producers.
# TYPE rocketmq_messages_in_total counter
rocketmq_messages_in_total{topic="a"} 3.0
rocketmq_messages_in_total{topic="b b"} 4.0
rocketmq_messages_in_total_other{topic="a"} 9.0
rocketmq_consumer_lag_messages{topic="a"} 2.0
brokertrio_connections 5.0
"""

CONSOLE = "http://127.0.0.1:9880"
PROXY = "127.0.0.1:8081"


@pytest.fixture
def child(tmp_path: Path) -> Callable[..., Child]:
    def make(
        kind: str = "broker", exit_code: int | None = None, replica_id: int = 1, peer: str = ""
    ) -> Child:
        name = "broker-a" if kind == "broker" else ""
        port = 10901 + 10 * replica_id if kind == "broker" else 9876
        instance = f"{kind}-{replica_id}"
        plan = Process(kind, instance, name, replica_id, port, tmp_path / kind, peer)
        plan.directory.mkdir(exist_ok=True)
        return Child(plan, FakeProcess(4711, exit_code))

    return make


def test_totals_add_up_over_series_and_brokers() -> None:
    """Only the family itself counts, with or without labels."""
    totals = Totals()
    totals.add(PAGE)
    totals.add(PAGE)
    assert totals == Totals(messages_in=14, messages_out=0, lag=4, connections=10)
    assert sum_of(PAGE, "rocketmq_messages") == 0


def test_the_lag_of_a_pair_counts_once() -> None:
    """Master and slave both report how far behind the same groups are."""
    totals = Totals()
    for role in (b"master", b"slave"):
        totals.add(
            PAGE + b'brokertrio_broker_info{broker_id="0",role="%s",address="h:1"} 1\n' % role
        )
    assert totals.lag == 2


def test_rates_are_the_change_between_two_polls() -> None:
    """Totals and time before and after make the live line; a restarted counter is no minus."""
    before, now = Totals(100, 50, 0, 1), Totals(300, 40, 7, 2)
    text = " ".join(rates_text(before, now, 2.0).split())
    assert text == "in 100/s out 0/s lag 7 connections 2 received 300"


def test_the_ready_line_is_the_design_s(
    child: Callable[..., Child], capsys: pytest.CaptureFixture[str]
) -> None:
    """One line of JSON with everything that a script needs to go on."""
    nameserver, broker = child("nameserver"), child("broker")
    JsonView().ready([nameserver, broker], {}, CONSOLE, [PROXY])
    (line,) = capsys.readouterr().out.splitlines()
    assert json.loads(line) == {
        "nameservers": ["127.0.0.1:9876"],
        "brokers": [
            {
                "name": "broker-a",
                "id": 0,
                "role": "master",
                "address": "127.0.0.1:10911",
                "http": "127.0.0.1:10913",
                "store": str(broker.plan.store),
                "pid": 4711,
            }
        ],
        "console": CONSOLE,
        "proxies": [{"address": PROXY}],
    }


def test_events_are_lines_of_json(
    child: Callable[..., Child], capsys: pytest.CaptureFixture[str]
) -> None:
    """A death comes with the end of its log; every event is a line of its own."""
    dead = child("broker", exit_code=-9)
    dead.plan.log.write_text("\n".join(f"line {number}" for number in range(100)))
    view = JsonView()
    end = Ending(view)
    end.died(dead, 0.0)
    end.died(child("nameserver", exit_code=1), 0.0)
    end.signalled(15)
    view.stopped(1)
    events = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert [event["event"] for event in events] == ["died", "stopping", "died", "stopped"]
    assert (events[0]["exit_code"], events[0]["log"][-1]) == (-9, "line 99")
    assert len(events[0]["log"]) == 20
    assert end.failed


def test_views_show_the_addresses_that_a_variable_gave(
    child: Callable[..., Child], capsys: pytest.CaptureFixture[str]
) -> None:
    moved = child()
    moved.reported = Ready("127.0.0.1:12000", "127.0.0.1:12002")
    for view in (UpScreen(live=False), JsonView()):
        view.ready([child("nameserver"), moved], {}, CONSOLE, [PROXY])
        text = capsys.readouterr().out
        assert "127.0.0.1:12000" in text
        assert "127.0.0.1:12002" in text
        assert "127.0.0.1:109" not in text


def test_screen_shows_addresses_and_next_steps(
    child: Callable[..., Child], capsys: pytest.CaptureFixture[str]
) -> None:
    UpScreen(live=False).ready([child("nameserver"), child("broker")], {}, CONSOLE, [PROXY])
    text = capsys.readouterr().out
    for expected in (
        "127.0.0.1:10911",
        "http://127.0.0.1:10913/metrics",
        f"Console: {CONSOLE}",
        f"gRPC clients: {PROXY}",
        "nameserver-1",
        "4711",
        "with SYNC_FLUSH",
        "broker-trio consume hello",
    ):
        assert expected in text


def test_advice_names_nameservers_that_are_not_the_default(child: Callable[..., Child]) -> None:
    """The commands work as they are printed: only a default needs no option."""
    assert option_of([child("nameserver").plan]) == ""
    option = option_of([child("nameserver").plan] * 2)
    assert option == " -n '127.0.0.1:9876;127.0.0.1:9876'"
    assert f"topic list{option}" in advice([child()], option, "ASYNC_FLUSH", "sync")


@pytest.mark.parametrize("name", ["BROKER_TRIO__LISTEN", "BROKER_TRIO__HTTP__ADDRESS"])
def test_advice_names_a_listener_that_other_machines_reach(
    child: Callable[..., Child], monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    monkeypatch.setenv(name, "127.0.0.1:10911")
    assert "only this machine" in advice([child()], "", "ASYNC_FLUSH", "sync", width=500)
    monkeypatch.setenv(name, "0.0.0.0:10911")
    text = advice([child()], "", "ASYNC_FLUSH", "sync", width=500)
    assert "only this machine" not in text
    assert f"listens on 0.0.0.0:10911 ({name})" in text


def test_on_a_deployed_host_its_own_cluster_is_not_meant(
    child: Callable[..., Child], config_directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Root tries `up` there: without -n, `promote … --one-copy` would reach production."""
    config_directory.mkdir()
    file = config_directory / "broker-a-1.toml"
    file.write_text('nameservers = ["10.0.0.1:9876"]')
    assert option_of([child("nameserver").plan]) == " -n 127.0.0.1:9876"
    file.write_text('nameservers = ["127.0.0.1:9876"]')
    assert option_of([child("nameserver").plan]) == ""
    monkeypatch.setenv("BROKER_TRIO_NAMESERVER", "10.0.0.1:9876")
    assert option_of([child("nameserver").plan]) == " -n 127.0.0.1:9876"


def test_the_promise_is_the_one_of_flush_and_replication(child: Callable[..., Child]) -> None:
    """Nobody is told that sends are durable when they are in memory."""
    alone, paired = [child()], [child(peer="127.0.0.1:10921")]
    for brokers, flush, mode, words in (
        (alone, "ASYNC_FLUSH", "sync", "acknowledged from memory"),
        (alone, "SYNC_FLUSH", "sync", "on its disk"),
        (paired, "ASYNC_FLUSH", "sync", "when master and slave have it in memory"),
        (paired, "SYNC_FLUSH", "sync", "on the disks of master and slave"),
        (paired, "ASYNC_FLUSH", "async", "loses what was not copied yet"),
        (paired, "SYNC_FLUSH", "async", "on the master's disk"),
    ):
        assert words in advice(brokers, "", flush, mode, width=500)


def status_of(state: str, master: str, members: tuple[str, ...], me: str) -> MemberStatus:
    epoch = Epoch(2, master)
    record = EpochRecord(epoch=epoch, members=members, min=2, floor=epoch, prev=epoch, start=0)
    kept = DurableState(store_id=me, established=record, promised=epoch)
    slave = ReplicationLag(replica_id=2, bytes=0, messages=0, ms=0, in_sync=True)
    return MemberStatus(
        broker_name="broker-a",
        replica_id=1 if state == "owner" else 2,
        address=me,
        state=PairState(state),
        kept=kept,
        follower="A" if state == "owner" else "",
        slaves=(slave,) if state == "owner" else (),
    )


def test_views_show_the_roles_that_replicas_report(
    child: Callable[..., Child], capsys: pytest.CaptureFixture[str]
) -> None:
    first, second = child(replica_id=1, peer="x:1"), child(replica_id=2, peer="x:1")

    def seen(states: tuple[str, str], members: tuple[str, ...]) -> list[ReplicaSeen]:
        pairs = zip((first, second), states, "AB", strict=True)
        return [
            ReplicaSeen(one.plan, status_of(state, "B", members, me)) for one, state, me in pairs
        ]

    healthy = seen(("slave", "owner"), ("A", "B"))
    table = {one.process.instance: one for one in healthy}
    JsonView().ready([first, second], table, CONSOLE, [PROXY])
    JsonView().changed(healthy[1])
    ready, changed = map(json.loads, capsys.readouterr().out.splitlines())
    assert [(one["id"], one["role"], one["address"]) for one in ready["brokers"]] == [
        (0, "master", "127.0.0.1:10921"),
        (1, "slave", "127.0.0.1:10911"),
    ]
    assert (changed["name"], changed["role"], changed["id"]) == ("broker-2", "master", 0)
    assert changed["state"] == "owner, epoch 2, 2 copies"
    screen = UpScreen(live=False)
    screen.ready([child("nameserver"), first, second], table, CONSOLE, [PROXY])
    screen.changed(healthy[0])
    text = capsys.readouterr().out
    assert "broker-trio promote broker-a/1 --one-copy" in text
    assert "broker-a/1 on 127.0.0.1: slave\n" in text
    assert memory_text([child("nameserver"), first]).endswith(" MB")


def test_dead_replica_is_announced_to_restart(
    child: Callable[..., Child], capsys: pytest.CaptureFixture[str]
) -> None:
    dead = child(exit_code=-9, peer="x:1")
    dead.plan.log.write_text("")
    view = UpScreen(live=False, option=" -n 127.0.0.1:1")
    end = Ending(view)
    end.died(dead, 30.0)
    view.restarted(dead)
    text = capsys.readouterr().out
    assert not end.failed
    assert not end.asked.is_set()
    assert "signal 9; restarting it in 30 s" in text
    assert "broker-a/1 on 127.0.0.1 is back, pid 4711" in text


def test_a_death_is_shown_with_the_end_of_its_log(
    child: Callable[..., Child], capsys: pytest.CaptureFixture[str]
) -> None:
    """What ended, how, and where the rest of its log is."""
    dead = child("broker", exit_code=74)
    dead.plan.log.write_text("all is well\nfsync failed\n")
    UpScreen(live=False).died(dead, 0.0)
    text = capsys.readouterr().err
    assert "broker-a on 127.0.0.1 (pid 4711) exited: exit code 74 (a write or fsync failed)" in text
    assert "  fsync failed\n" in text
    assert ending(-9) == "signal 9"


@pytest.mark.parametrize(
    "logged",
    [
        'error: mistake:\n  no "x"\n',
        'timestamp=1 level=critical event=process.cannot_start problem="mistake: no \\"x\\""\n',
        'level=critical event=process.crashed problem="mistake: no \\"x\\""\nTraceback\n  File\n',
    ],
)
def test_child_that_cannot_start_is_reported_in_one_line(
    child: Callable[..., Child], capsys: pytest.CaptureFixture[str], logged: str
) -> None:
    """The cause is that of this run, and a traceback stays in the log."""
    dead, earlier = child("broker", exit_code=1), "error: of an earlier run\n"
    dead.plan.log.write_text(earlier + logged)
    dead.log_start = len(earlier)
    UpScreen(live=False).died(dead, 0.0)
    expected = f'error: broker-a cannot start: mistake: no "x" (its log: {dead.plan.log})\n'
    assert expected == capsys.readouterr().err


def test_missing_log_is_reported(child: Callable[..., Child]) -> None:
    """No second error hides the first."""
    (line,) = child("broker").log_tail()
    assert line.startswith("its log cannot be read")


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        (
            b'{"ready":false,"reasons":["recovering the store"],"progress":{"scan":0.421}}',
            "recovering the store scan 42%",
        ),
        (b'{"ready":true,"reasons":[],"progress":{}}', "not ready"),
        (b"<html>", "not ready, and its response cannot be read"),
        (b"[]", "not ready, and its response cannot be read"),
    ],
)
def test_long_recovery_shows_its_progress(body: bytes, expected: str) -> None:
    """What /readyz says stands on one line; what is no such response is reported to be none."""
    assert waiting_text(body) == expected


def test_reason_for_a_wait_is_printed_again_only_when_it_changes(child, capsys) -> None:
    screen = UpScreen(live=False)
    for reason in ("no master yet", "no master yet", "degraded"):
        screen.waiting(child("nameserver"), "starting")
        screen.missing(reason)
    assert capsys.readouterr().out == "nameserver-1: starting\nno master yet\ndegraded\n"
