"""The comparison takes turns, hides no failure and keeps earlier groups."""

import subprocess
from functools import partial

import pytest

from tests.bench import compare, light, peers
from tests.bench.compare_page import BEGIN, END, Group, cells, table
from tests.bench.java_load import SECURED
from tests.bench.turns import Row, Run, in_turns


def row(ours, theirs, what="sends"):
    return Row(what, "peer", [Run(ours, 1, 2)], [Run(theirs, 3, 4)])


def test_sides_take_turns_and_the_warm_up_does_not_count():
    order = []

    def run(side, turn):
        order.append(side)
        return Run(turn)

    runs = in_turns({"sends": {side: partial(run, side) for side in "ab"}}, 2, warm=1)
    assert "".join(order) == "abbaab"
    assert runs["sends"]["a"] == [Run(1), Run(2)]


@pytest.mark.parametrize("figures", [{"failed": 1}, {"not_ok": 1}, {"complete": False}])
def test_one_failed_message_fails_the_row_even_in_the_warm_up(figures):
    def run(turn):
        peers.checked({} if turn else figures)
        return Run(9)

    runs = in_turns({"sends": {"a": run, "b": lambda _: Run(1)}}, 3, warm=1)
    failed = Row("sends", "peer", *runs["sends"].values())
    assert cells(failed)[2:5] == ["failed", "1/s", "**failed**"]


def test_the_ratio_is_the_median_of_the_rounds_and_shows_their_range():
    drifting = Row("sends", "peer", [Run(12), Run(20), Run(48)], [Run(10), Run(25), Run(40)])
    assert cells(drifting)[4] == "1.20 (0.80–1.20)"


def test_secured_rows_have_their_own_table():
    rows = [row(100, 100), row(200, 100, "sends" + SECURED)]
    plain, secured = table({"java": Group("two cores", 3, 0.0, rows)}).split("With TLS")
    assert ("| 1.00 |" in plain, "| 2.00 |" in secured) == (True, True)


@pytest.mark.parametrize(("go", "own"), [(2, 4), (4, 2)])
def test_redis_counts_with_its_better_loader(go, own):
    runs = {"ours": [Run(1)], "redis": [Run(go)], "redis-benchmark": [Run(own)]}
    assert light.redis_row("sends", "Redis", runs).ratio() == 0.25


def test_a_busy_machine_is_named():
    assert "used 0.90 cores" in table({"open": Group("two cores", 3, 0.9, [])})


def test_only_the_groups_that_were_measured_in_full_are_replaced(tmp_path, monkeypatch):
    def broken(*_):
        raise RuntimeError("no start")

    rates = iter([100, 200, 300, 400])
    working = dict.fromkeys("ab", lambda *_: [row(next(rates), 100)])
    monkeypatch.setattr(compare, "GROUPS", {"broken": broken, **working})
    monkeypatch.setattr(compare, "DIRECTORY", tmp_path)
    monkeypatch.setattr(compare, "missing", lambda _: None)
    monkeypatch.setattr(compare, "busy_cores", lambda: 0.0)
    (tmp_path / "README.md").write_text(f"before\n{BEGIN}{END}after\n")
    with pytest.raises(SystemExit, match="broken was not measured"):
        compare.main([])
    compare.main(["--only", "a"])
    compare.main(["--only", "b", "--scale", "0.1"])
    lines = (tmp_path / "README.md").read_text().splitlines()
    assert (lines[0], lines[-1]) == ("before", "after")
    assert [line for line in lines if "sends" in line] == [
        "| sends | peer | 300/s | 100/s | 3.00 | 1.0 / 3.0 |",
        "| sends | peer | 200/s | 100/s | 2.00 | 1.0 / 3.0 |",
    ]


@pytest.mark.parametrize(
    ("kind", "options", "expected"),
    [("produce", {}, 40), ("produce", {"warmup": 5_000}, 100), ("consume", {}, 200)],
)
def test_cpu_time_is_divided_by_the_warm_up_too(monkeypatch, kind, options, expected):
    seconds, done = iter([0, 1]), subprocess.CompletedProcess([], 0, '{"messages": 5000}')
    monkeypatch.setattr(peers, "cpu_s", lambda _: next(seconds))
    monkeypatch.setattr(subprocess, "run", lambda *_, **__: done)
    assert peers.load(peers.Contender("ours", "", 0), kind, **options)["broker_cpu_us"] == expected
