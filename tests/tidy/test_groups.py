"""Every test belongs to a group that CI runs, and every group has its turn within a few runs."""

import subprocess
import sys
from pathlib import Path

import pytest
import steps
from rotation import OVERDUE_COMMITS, Record, Wait, in_turn
from schedule import Step, duration, planned, startable

from tests.groups import BY_HAND, BY_NAME, FAILURE, FAST, GROUPS, group_of
from tests.selection import COLLECTED, FAST_MARKS, marks_of

ROOT = Path(__file__).parents[2]
RUNS_MAX = 11
INSTALL_S = 120


def test_every_collected_test_belongs_to_a_group(pytestconfig):
    """`uv run pytest` collects the slow tests too. A group without a test is a slip as well."""
    found = {
        item.nodeid: group_of(item.nodeid, marks_of(item)) for item in pytestconfig.stash[COLLECTED]
    }
    homeless = [test for test, group in found.items() if group is None]
    assert [test for test in homeless if not test.startswith(tuple(BY_HAND))] == []
    if not (pytestconfig.option.file_or_dir or pytestconfig.option.group):
        assert set(found.values()) == {FAST, None, *BY_NAME}
        assert [each for each in BY_HAND if not any(t.startswith(each) for t in homeless)] == []


def test_readme_command_deselects_only_grouped_tests(pytestconfig):
    assert FAST_MARKS in pytestconfig.getini("addopts")
    assert steps.README_COMMAND in (ROOT / "README.md").read_text().splitlines()


def test_every_test_file_is_named_so_that_pytest_collects_it():
    files = [path for path in (ROOT / "tests").rglob("*.py") if not path.name.startswith("test_")]
    starts = ("def test_", "async def test_")
    assert [
        path for path in files if any(ln.startswith(starts) for ln in path.read_text().splitlines())
    ] == []


def test_groups_name_only_paths_that_exist():
    paths = {path for group in GROUPS for path in group.paths + group.code}
    assert [path for path in paths if not any(ROOT.glob(path.partition("::")[0] + "*"))] == []


@pytest.mark.parametrize("folder", ["fleet", "interop", "sim", "unit/new", "new"])
def test_new_slow_test_has_a_group_without_being_listed(folder):
    assert group_of(f"tests/{folder}/test_new.py::test_it", {"slow"}) in BY_NAME


def left_out(runs, commit, changed=()):
    """The groups that so many runs on a good machine miss, if these files change before each."""
    required = [steps.fast_step(FAST, {}), *steps.other_steps(commit)]
    within_s = steps.LEAST_S * (1 - steps.RESERVE) - INSTALL_S
    waits = {name: Wait("", 0, changed) for name in BY_NAME} if changed else {}
    for run in range(runs):
        order = in_turn({group.name: group.code for group in GROUPS}, waits, commit)
        groups = [steps.group_step(BY_NAME[name], {}) for name in order]
        chosen = planned(required + groups, within_s, 1.0)
        assert duration(chosen, 1.0) <= within_s
        waits |= {step.name: Wait(f"{run:02}", 0, changed) for step in chosen}
    return [name for name in BY_NAME if name not in waits or not waits[name].since]


@pytest.mark.parametrize("commit", "abcdefgh")
def test_every_group_runs_within_one_round(commit):
    """In whatever order it begins."""
    assert left_out(RUNS_MAX, commit) == []
    assert len(steps.TURNS) <= RUNS_MAX


@pytest.mark.parametrize("changed", ["playbooks/site.yml", "broker_trio/broker/pair/lease.py"])
def test_code_that_keeps_changing_starves_no_group(changed):
    assert left_out(2 * RUNS_MAX, "a", (changed,)) == []


@pytest.mark.parametrize("group", GROUPS, ids=lambda group: group.name)
def test_group_fits_beside_the_required_steps_on_the_slowest_machine(group):
    required = [steps.fast_step(FAST, {}), *steps.other_steps("")]
    groups = [steps.group_step(each, {}) for each in GROUPS if each.is_required or each is group]
    slowness = steps.MOST_S / steps.LEAST_S
    within_s = steps.MOST_S * (1 - steps.RESERVE) - slowness * INSTALL_S
    assert duration(required + groups, slowness) <= within_s


def test_changed_code_goes_first_and_overdue_before_that():
    code = {name: (f"{name}/",) for name in ("young", "old", "changed", "overdue")}
    waits = {
        "young": Wait("03", 1, ("changed/a.py",)),
        "old": Wait("02", 9, ("changed/a.py",)),
        "changed": Wait("04", 1, ("changed/a.py",)),
        "overdue": Wait("01", OVERDUE_COMMITS + 1, ()),
    }
    assert in_turn(code, waits, "c") == ["overdue", "changed", "old", "young"]


def test_groups_rotate_without_a_committed_record():
    code = dict.fromkeys("abcd", ())
    assert {in_turn(code, {}, f"commit {n}")[0] for n in range(40)} == set(code)


def test_required_step_is_planned_without_time():
    required, optional = Step("r", [], 100, 1), Step("o", [], 1, 1, is_required=False)
    assert planned([optional, required], 0, 1.0) == [required]


def test_small_groups_do_not_starve_a_required_step():
    first, large = Step("first", [], 1, 1.4), Step("large", [], 1, 1.4)
    small = [Step(name, [], 1, 0.5, is_required=False) for name in "abc"]
    assert startable([large, *small[1:]], [first, small[0]]) == [small[1]]
    assert startable([large, small[2]], small[:2]) == [large]
    assert startable([Step("larger", [], 1, 2.0), *small], [first]) == []


def test_nothing_starts_beside_a_step_that_needs_all_cores():
    alone, light = Step("alone", [], 1, 64), Step("light", [], 1, 0.5)
    assert startable([alone, light], []) == [alone]
    assert startable([alone, light], [light]) == [light]


@pytest.fixture
def record(tmp_path):
    """In a repository of its own."""
    (tmp_path / "passed.json").write_text("{}")
    subprocess.run(["git", "init", "-q"], cwd=tmp_path, check=True)
    commit(tmp_path)
    return Record(tmp_path / "passed.json")


def commit(folder):
    subprocess.run(["git", "add", "."], cwd=folder, check=True)
    who = ["-c", "user.name=a", "-c", "user.email=a@example.com", "-c", "commit.gpgsign=false"]
    subprocess.run(["git", *who, "commit", "-qm", "Change"], cwd=folder, check=True)


def test_record_lists_changes_since_a_pass(record, tmp_path):
    record.note("a")
    (tmp_path / "code.py").touch()
    dirty = Record(record.file)
    dirty.note("b")
    commit(tmp_path)
    (name, wait), *others = Record(record.file).waits().items()
    assert (name, wait.commits, others) == ("a", 1, [])
    assert "code.py" in wait.changed


@pytest.mark.parametrize(("said", "result"), [("", steps.LATE), (FAILURE, steps.FAILED)])
def test_failure_before_the_time_limit_is_not_excused(tmp_path, said, result):
    step = Step("group", ["sh", "-c", f"echo {said}; sleep 60"], 100, 1, is_required=False)
    running = steps.Running.start(step, tmp_path, stop_at=0)
    running.process.wait()
    assert running.result(1.0) == result


def test_end_of_the_output_repeats_each_error(tmp_path):
    (tmp_path / "java.log").write_text(f"..\n{FAILURE} test_a\nsource\nE  refused\nE  refused\n")
    (tmp_path / "sim.log").write_text("seed 7 lost a message\n")
    results = {"check": steps.PASSED, "java": steps.FAILED, "sim": steps.FAILED}
    assert steps.failures(results, tmp_path) == [
        "--- java", f"{FAILURE} test_a", "E  refused", "--- sim", "seed 7 lost a message",
    ]  # fmt: skip


def test_run_notes_passes_only_and_names_the_longest_wait(record, tmp_path_factory, capsys):
    """A group that cannot end in time is not begun; a required step is."""
    good, bad = [sys.executable, "-c", ""], [sys.executable, "-c", "exit(1)"]
    table = [
        Step("deploy", good, 10_000, 1),
        Step("java", bad, 1, 1),
        Step("rest", good, 10_000, 1, is_required=False),
    ]
    results = steps.run(table, record, tmp_path_factory.mktemp("logs"), 1.0, (0, float("inf")))
    assert results == {"deploy": steps.PASSED, "java": steps.FAILED}
    assert list(Record(record.file).passed) == ["deploy"]
    steps.report(results, record, ["loop devices"])
    *_, waited, excuse, counts = capsys.readouterr().out.splitlines()
    assert waited == "has waited longest: install, which has never passed"
    assert excuse.startswith("NOT DEPLOYED")
    assert counts == "1 passed, 1 failed"
