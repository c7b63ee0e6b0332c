"""The simulator's command runs a scenario again, from its seed."""

import errno
import json
import subprocess
import sys
from pathlib import Path

import pytest
import trio
from click.testing import CliRunner

from broker_trio.sim.promises import Cells
from broker_trio.sim.world import Node, World
from tests.simulator.command import sim
from tests.simulator.many import Floor, Ran, run_many, tell, what_failed
from tests.waiting import wait_for

HERE = f"{__name__}:"


def invoke(*words, code=None, **options):
    result = CliRunner().invoke(sim, words, **options)
    assert code is None or result.exit_code == code, result.output
    return result


async def wanderer(world: World) -> None:
    entropy = world.rng("wanderer")
    for _ in range(3):
        await trio.sleep(entropy.random())
        world.log("step", entropy.randrange(100))


async def broken(world: World) -> None:
    world.log("about to break")
    raise AssertionError("the promise was broken")


async def harmed(world: World) -> None:
    """Every fault that the world sees by itself, one that it is told, and an end that is none."""

    async def write(node: Node) -> None:
        file = node.disk.open("commitlog/0", create=True)
        while not node.stopping.is_set():
            with trio.move_on_after(1):
                await node.stopping.wait()
            file.write_at(file.size(), b"x")

    one, two = world.node("a", write, tolerates=(OSError,)), world.node("b", write)
    one.start(), two.start()
    await trio.sleep(1.5)
    world.network.cut("a", "b")
    world.network.stall("b", "a", 2.0)
    world.network.cut_one_way("a", "b")
    world.strike("clock +5 s", "a")
    two.disk.faults.power_off_at(1)
    await two.stopped()
    two.kill(power=True)  # the same power
    one.disk.faults.fail("write", number=errno.EIO)
    await one.stopped()
    one.start()
    await trio.sleep(0.25)
    await one.restart()
    await one.stop()
    assert world.seed != 13, "unlucky"


STRUCK = [
    (1.5, "cut", "a – b"),
    (1.5, "stall", "b – a, 2.0 s"),
    (1.5, "cut one way", "a → b"),
    (1.5, "clock +5 s", "a"),
    (2.0, "power off", "b"),
    (3.0, "EIO at write", "a:commitlog"),
    (3.0, "ended by OSError", "a"),
    (3.25, "kill -9", "a"),
    (3.25, "stopped", "a"),
]


def test_faults_are_listed_with_the_virtual_clock() -> None:
    """What broke where and when, for programs and for people; a failure shows them, too."""
    words = [HERE + "harmed", "--seed", "7"]
    figures = json.loads(invoke(*words, "--json").stdout)
    assert [(one["at_s"], one["what"], one["where"]) for one in figures["struck"]] == STRUCK
    assert figures["faults"] == len(STRUCK)
    lines = invoke(*words).stdout.splitlines()
    head = next(number for number, line in enumerate(lines) if line.startswith("AT S"))
    for line, (at_s, what, where) in zip(lines[head + 1 :], STRUCK, strict=False):
        assert line.split() == [f"{at_s:.3f}", *what.split(), *where.split()]
    broke = invoke(HERE + "harmed", "--seed", "13").exception
    notes = "\n".join(broke.__notes__)
    assert f"faults until then, {len(STRUCK)}:" in notes
    assert "2.000000 s  power off  b\n" in notes


class Lone:
    """A broker `a` that flushes before it responds, without a pair."""

    broker_names, nameserver_names = ("a",), ("ns0",)

    def row(self, name: str) -> str:
        return "SYNC" if name == "a" else ""

    def partner(self, name: str) -> str:
        return ""

    def follows(self, name: str) -> bool:
        return False


async def promised(world: World) -> None:
    world.cells = Cells(Lone(), world.network)  # type: ignore[arg-type]
    await harmed(world)


def test_the_promises_that_were_put_to_the_test_are_listed() -> None:
    """Row and column of docs/operating/promises.md, and when first, for programs and for people."""
    words = [HERE + "promised", "--seed", "7"]
    figures = json.loads(invoke(*words, "--json").stdout)
    assert [(one["row"], one["fault"], one["at_s"]) for one in figures["cells"]] == [
        ("SYNC", "clock step", 1.5),
        ("SYNC", "kill −9", 3.25),
    ], "an end by OSError is none that a broker has"
    lines = invoke(*words).stdout.splitlines()
    head = next(number for number, line in enumerate(lines) if "GUARANTEE OF" in line)
    assert lines[head + 1].split() == ["1.500", "SYNC", "clock", "step"]


def test_equal_seeds_print_equal_traces() -> None:
    """The digest of the trace is the run's identity."""

    def replay(seed: int) -> dict[str, object]:
        words = [HERE + "wanderer", "--seed", str(seed), "--json"]
        result = invoke(*words, code=0)
        figures: dict[str, object] = json.loads(result.stdout)
        return figures

    one, two, other = replay(7), replay(7), replay(8)
    assert one["trace"] == two["trace"] != other["trace"]
    assert one["events"] >= 3


def test_a_failing_scenario_exits_with_1() -> None:
    """Its own error is shown, with the seed in its notes."""
    result = invoke(HERE + "broken", "--seed", "3", code=1)
    assert isinstance(result.exception, AssertionError)
    assert any("seed 3" in note for note in result.exception.__notes__)


def test_an_unknown_scenario_is_a_usage_error() -> None:
    """Names, modules and functions that are not there."""
    for scenario in ("nothing", "no.such.module:f", HERE + "no_such_function"):
        result = invoke(scenario, "--seed", "1")
        assert result.exit_code == 2, scenario


def test_without_a_scenario_it_lists_them() -> None:
    """Each name with a line about it, for people and for programs."""
    result = invoke("--json")
    listed = {row["scenario"]: row["summary"] for row in json.loads(result.stdout)}
    assert {"send_and_pull", "power_loss", "nameserver_loss"} <= listed.keys()
    assert all(listed.values())
    assert "power_loss" in invoke(env={"COLUMNS": "200"}).stdout


def test_count_runs_one_seed_after_the_other() -> None:
    """A line for each; the first failure ends it."""
    words = [HERE + "wanderer", "--seed", "4", "--count", "3", "--json"]
    lines = invoke(*words).stdout.splitlines()
    assert [json.loads(line)["seed"] for line in lines] == [4, 5, 6]
    result = invoke(HERE + "broken", "--count", "3", "--json")
    assert (result.exit_code, result.stdout) == (1, "")


def test_one_run_is_a_table() -> None:
    """A number a line for people, its verdict first; several runs have a line each."""
    words = [HERE + "wanderer", "--seed", "4"]
    lines = invoke(*words).stdout.splitlines()
    assert [line.split() for line in lines[1:3]] == [["seed", "4"], ["verdict", "passed"]]
    several = invoke(*words, "--count", "2").stdout.splitlines()
    assert [line.split(": ")[1][:6] for line in several] == ["passed", "passed"]


@pytest.mark.slow
def test_many_runs_are_summed_up() -> None:
    """One scenario's sums and the total; an unknown name is a usage error."""
    words = ["send_and_pull", "--seed", "3", "--seeds", "2", "--json"]
    result = invoke(*words, code=0)
    figures = json.loads(result.stdout)
    assert figures["failed"] == []
    assert figures["scenarios"][0]["runs"] == figures["total"]["runs"] == 2
    assert figures["total"]["acked"] > 0
    assert invoke("nothing", "--seeds", "2").exit_code == 2


@pytest.mark.slow
def test_runs_without_a_consumer_do_not_read_as_if_nothing_arrived() -> None:
    lines = invoke("cuts", "--seeds", "1", code=0).stdout.splitlines()
    assert "acknowledged" in lines[-1]
    assert "delivered" not in lines[-1]
    (total,) = (line for line in lines if line.startswith("total"))
    assert total.split()[-2] == "-"


def test_failed_run_is_reported_in_one_line() -> None:
    """The innermost error and where it was raised, however deep its group."""
    group = ExceptionGroup("outer", [ExceptionGroup("inner", [ValueError("lost")])])
    assert what_failed(group) == "ValueError: lost"


def test_many_runs_tell_how_far_they_are(capsys: pytest.CaptureFixture[str]) -> None:
    """On stderr: a failure at once, with its replay, and the end of each round of scenarios."""
    work = [("one", 0), ("two", 0), ("one", 1)]
    done = []
    for scenario, seed in work:
        failure = "Violation: I1" if seed else ""
        done.append(Ran(scenario, seed, failure, 0.1, 1, 1, 1, 0.5, False))
        tell(done, 2, len(work), 7.4)
    reported = capsys.readouterr()
    assert reported.out == ""
    assert reported.err.splitlines() == [
        "2 of 3 runs, 7 s",
        "Violation: I1",
        "  uv run python -m tests.simulator one --seed 1",
    ]


@pytest.mark.medium
def test_many_runs_end_in_time(capsys: pytest.CaptureFixture[str]) -> None:
    """What would begin later is left out and counted; too little is no failure then."""
    passed = run_many(["delays"], range(3), as_json=True, floor=Floor(), minutes=1e-9)
    reported = json.loads(capsys.readouterr().out)
    assert (passed, reported["left_out"], reported["total"]["runs"]) == (True, 3, 0)


@pytest.mark.slow
def test_pool_processes_exit_with_their_parent() -> None:
    """This holds if the parent is killed: their shared pipe closes with the last of them."""
    command = [sys.executable, "-m", "tests.simulator", "delays", "--seeds", "1000"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as running:
        children = Path(f"/proc/{running.pid}/task/{running.pid}/children")
        wait_for(lambda: len(children.read_text().split()) >= 2, "two child processes")
        running.kill()
        running.communicate(timeout=60)
