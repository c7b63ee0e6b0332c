"""The harness compares with no cold peer, takes fair turns, and writes only what it measured."""

import json
import os
import re
from itertools import count

import msgspec
import pytest

from tests.bench import command
from tests.bench.benchmarks.catalogue import BENCHMARKS
from tests.bench.harness import machine, pages, steady_cost
from tests.bench.harness.go_load import LoadError, Outcome
from tests.bench.harness.steady_cost import Window
from tests.bench.harness.turns import Rounds, take_turns

OUTCOME = Outcome(0, 2, 4, {"proxy": 1}, 800, 200, refused=0, received=1_000, missing=0, broken=0)


def warm(costs, compiler_share=0.0):
    windows = (Window(5, cost, compiler_share) for cost in costs)
    return steady_cost.warm_up(lambda: next(windows), seconds_max=100)


def test_warm_up_ends_once_the_cost_is_flat():
    windows = warm([600, 400, 200, 120, 100, 102, 99, 101, 100, 100, 100])
    assert "levelled off after 45 s of load, from 6.0 times" in steady_cost.describe(windows)


@pytest.mark.parametrize(
    ("factor", "compiler_share"),
    [(0.97, 0), (1.03, 0), (1, 0.1)],
    ids=["falling", "rising", "flat while the JVM compiles"],
)
def test_warm_up_that_does_not_level_off_ends_in_time_and_says_so(factor, compiler_share):
    windows = warm((factor**number for number in count()), compiler_share)
    assert "had not levelled off after 100 s" in steady_cost.describe(windows)


def test_a_few_equal_windows_are_no_proof():
    assert len(warm([100] * 9)) == 6


def test_process_without_compilers_does_not_pass_as_warm():
    with pytest.raises(AssertionError, match="no compiler threads"):
        machine.compiler_cpu_s(os.getpid())


def test_each_round_begins_with_another_side():
    clock = count()
    rounds = take_turns("ab", lambda _: {"at": next(clock)}, 3)
    assert [[turn["at"] for turn in rounds.turns[side]] for side in "ab"] == [[0, 3, 4], [1, 2, 5]]


def test_ratio_is_the_median_of_the_rounds_ratios_and_not_the_ratio_of_medians():
    rates = {"a": (12, 20, 60), "b": (10, 25, 40)}
    rounds = Rounds({side: [{"rate": rate} for rate in rates[side]] for side in rates})
    cells = map(pages.format_cell, rounds.compare("a", "b", "rate"))
    assert list(cells) == ["20", "25", "1.20 (0.80–1.50)"]


@pytest.mark.parametrize("fault", [{"refused": 1}, {"missing": 1}, {"broken": 1}, {"received": 0}])
def test_one_failure_makes_a_load_incomplete(fault):
    assert OUTCOME.is_complete
    assert not msgspec.structs.replace(OUTCOME, **fault).is_complete


def test_late_sends_share_the_cpu_time_but_add_nothing_to_the_rate():
    figures = OUTCOME.list_figures()
    assert (figures["per_s"], figures["proxy_us"], figures["proxy_percent"]) == (200, 1_000, 25)


def good(run):
    rounds = run.take_turns("sends", {"ours": 1_234.5}, lambda rate: {"rate": rate})
    return pages.Table(
        ["turns", "rate"], [[len(rounds.turns["ours"]), rounds.median("ours", "rate")]]
    )


def broken(run):
    good(run)
    raise LoadError("a message is missing")


def partly_broken(run):
    with run.noting_failure("the second case"):
        broken(run)
    return good(run)


FAKES = {
    "broken": broken,
    "empty": lambda _: pages.Table(["rate"], []),
    "without-java": lambda _: pytest.skip("not installed: java"),
    "good": good,
}


@pytest.fixture
def page(tmp_path, monkeypatch):
    monkeypatch.setattr(command, "BENCHMARKS", FAKES)
    monkeypatch.setattr(command, "raise_open_files", lambda: None)
    monkeypatch.setattr(pages, "DIRECTORY", tmp_path)
    monkeypatch.setattr(machine, "measure_busy_cores", lambda: 0.9)
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: {0, 1})
    monkeypatch.setattr(os, "sched_setaffinity", lambda *_: None)
    blocks = [f"{pages.BEGIN.format(name)}old {name}\n{pages.END.format(name)}" for name in FAKES]
    (tmp_path / "page.md").write_text("prose\n".join(["", *blocks, ""]))
    return tmp_path / "page.md"


def test_failed_benchmarks_keep_their_tables_and_the_next_one_is_written(page, capsys):
    before = page.read_text()
    assert command.main(["all"]) == 1
    block, progress = capsys.readouterr()
    assert "not measured: broken, empty, without-java\n" in progress
    assert page.read_text() == before.replace("old good\n", block)
    for text in ("| 7 | 1,234 |", "tests.bench good`", machine.describe(), "used 0.9 cores"):
        assert text in block


def test_only_a_quick_run_takes_one_core_and_it_writes_no_page(page, monkeypatch):
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: {1})
    before = page.read_text()
    assert command.main(["good", "--quick"]) == 0
    with pytest.raises(SystemExit, match="2"):
        command.main(["good"])
    assert page.read_text() == before


def test_turns_before_a_failure_are_saved(page):
    file = page.with_name("turns.json")
    command.main(["broken", "--json", str(file)])
    saved = [json.loads(line)["figures"] for line in file.read_text().splitlines()]
    assert saved == [{"rate": 1_234.5}] * 7


def test_failed_case_keeps_the_page_and_loses_no_other_result(page, monkeypatch, capsys):
    monkeypatch.setattr(command, "BENCHMARKS", {"good": partly_broken})
    before = page.read_text()
    assert command.main(["good"]) == 1
    block, progress = capsys.readouterr()
    assert "| 7 | 1,234 |" in block
    assert "a message is missing" in progress
    assert "has failed: the second case" in progress
    assert page.read_text() == before


def test_run_of_only_some_cases_writes_no_page(page):
    before = page.read_text()
    command.measure("good", is_quick=False, only=["dlq"])
    assert page.read_text() == before


def test_page_without_the_end_marker_is_not_cut_off(page):
    page.write_text(f"{pages.BEGIN.format('good')}prose\n")
    assert command.main(["good"]) == 1
    assert page.read_text().endswith("prose\n")


def test_each_benchmark_has_one_place_in_the_manual():
    text = "".join(page.read_text() for page in pages.DIRECTORY.glob("*.md"))
    for marker in (pages.BEGIN, pages.END):
        assert sorted(re.findall(marker.format(r"(\S+)"), text)) == sorted(BENCHMARKS)


@pytest.mark.parametrize("name", BENCHMARKS)
def test_published_table_has_rows_and_no_cold_peer(name):
    _, _, block, _ = pages.split_page(name)
    assert "---|\n| " in block
    assert "not levelled off" not in block
