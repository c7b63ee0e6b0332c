"""The one sequence of a drill's steps, and the playbook that injects its faults on hosts."""

import base64
import json
import os
import re
import shutil
import subprocess
import sys
from contextlib import ExitStack
from importlib.util import find_spec
from pathlib import Path

import msgspec
import pytest
import trio
import trio.testing

from broker_trio.ops.drill.catalogue import BREAKS, DRILLS, Step
from broker_trio.ops.drill.conductor.archive import MODULES
from broker_trio.ops.drill.conductor.marks import MarkFile
from broker_trio.ops.drill.conductor.sequence import TIMED_FROM_THE_HIT, Conductor, command_of
from broker_trio.ops.drill.records import DrillMark, HostClock
from broker_trio.ops.errors import Failure
from broker_trio.ops.lab.processes import wait_until
from tests.unit.ops.drill.drills import FAULT_S, ONE, TWO, Made, run_of
from tests.unit.ops.ledger.ledgers import wall
from tests.unit.playbooks.playbooks import PLAYBOOKS, filters

KILL = Step("kill", "master")
HEAL = Step("heal")
FAILOVER = DrillMark(at_ms=1, name="automatic", text="takeover", who=TWO)


class Rig:
    """Records the calls of `FaultInjector`, and replies in the place of the watchers."""

    def __init__(self, directory: Path, *marked: str) -> None:
        self.marks = MarkFile(directory)
        for name in marked or ["ready"]:
            self.marks.add(name)
        self.calls: list[str] = []
        self.lines: list[str] = []
        self.failing: set[str] = set()
        self.after_fault: list[DrillMark] = []
        self.health = DrillMark(at_ms=1, name="whole")

    def note(self, call: str) -> None:
        self.calls.append(call)
        if call in self.failing:
            raise Failure(f"{call} failed")

    async def arm(self, seconds):
        self.note("arm")
        if "sends" in self.failing:
            self.marks.add("unsteady")

    async def inject(self, step):
        self.note(step.do)
        for mark in self.after_fault:
            self.marks.append(mark)
        return 1234

    async def corrupt(self, step, position):
        self.note(f"corrupt {position}")

    async def keep_down(self):
        pass

    async def heal(self):
        self.note("heal")
        self.marks.add("quiet")

    async def disarm(self):
        await trio.lowlevel.checkpoint()
        self.note("disarm")

    async def watch(self):
        with trio.CancelScope(shield=True) as self.watching:
            while True:
                await trio.sleep(0.01)
                if self.marks.latest_name("awaited", self.health.name) == "awaited":
                    self.marks.append(self.health)

    async def conduct(self, *steps: Step, script: str = "true", **changes) -> list[str]:
        """Returns the names of the marks after `ready`, without `quiet`."""
        run = run_of(steps=steps, **changes)
        program = ["sh", "-c", script]
        await Conductor(run, self.marks, self, self.lines.append, program=program).run()
        return self.names

    @property
    def names(self) -> list[str]:
        return [mark.name for mark in self.marks.read()[1:] if mark.name != "quiet"]

    def why_aborted(self) -> str:
        return self.marks.latest("aborted").text


@pytest.fixture
async def rig(tmp_path, nursery):
    made = Rig(tmp_path)
    nursery.start_soon(made.watch)
    await trio.testing.wait_all_tasks_blocked()
    yield made
    made.watching.cancel()


def test_the_archive_has_every_module_that_the_conductor_imports():
    """On a host it finds no other module of ours."""
    sources = "".join(Path(find_spec(module).origin).read_text() for module in MODULES)
    assert set(re.findall(r"(?:from|import) (broker_trio\S*)", sources)) <= set(MODULES)


@pytest.mark.parametrize(
    ("reply", "calls"), [("verified", ["corrupt 7", "heal"]), ("not_verified", [])]
)
async def test_message_is_damaged_only_after_its_other_copy_was_verified(rig, reply, calls):
    rig.marks.add(reply, "7")
    await rig.conduct(Step("verify", "slave"), Step("corrupt", "master"), HEAL)
    assert rig.calls == ["arm", *calls, "disarm"]


def test_commands_name_the_replicas_of_the_run():
    assert command_of(Step("promote", "slave"), run_of()) == ["promote", TWO, "--one-copy"]
    assert command_of(Step("switchover", "slave"), run_of()) == ["switchover", ONE, TWO]
    assert command_of(Step("degrade", "master"), run_of()) == ["degrade", ONE]


async def test_a_command_is_marked_before_and_after_with_the_time_of_the_fault(rig):
    names = await rig.conduct(KILL, Step("promote", "slave"), HEAL)
    assert names == ["fault", "hit", "decided", "promoted", "healed"]
    assert rig.marks.latest("hit").by_host_ms == 1234
    assert rig.calls == ["arm", "kill", "heal", "disarm"]


async def test_progress_has_the_times_of_the_report_although_the_playbook_is_slow(rig, monkeypatch):
    """The fault reaches its host 13 s after the request, and the reply takes 2.6 s more."""
    now_ms = 100_000
    for module in ("sequence", "marks"):
        monkeypatch.setattr(f"broker_trio.ops.drill.conductor.{module}.wall_ms", lambda: now_ms)

    async def inject(_step):
        nonlocal now_ms
        rig.marks.append(msgspec.structs.replace(FAILOVER, at_ms=114_800, cause="it died"))
        now_ms = 115_600
        return 113_000

    rig.inject = inject
    await rig.conduct(KILL, Step("await", "slave"), HEAL)
    assert [line.strip() for line in rig.lines[1:4]] == [
        f"+0.00 s  kill the master {ONE} on 127.0.0.1",
        f"+1.80 s  {TWO} on 127.0.0.1 started an automatic failover, because it died",
        "+2.60 s  reverting the fault",
    ]


@pytest.mark.parametrize("ahead_ms", [0, 40, 1_500, 60_000, -40, -1_500, -60_000])
async def test_recovery_time_does_not_depend_on_the_clock_of_the_hit_host(
    rig, monkeypatch, ahead_ms
):
    """The fault comes 3 s after its request. The clock was measured 2 ms too low, ± 3 ms."""
    now_ms = wall(FAULT_S - 3)
    monkeypatch.setattr("broker_trio.ops.drill.conductor.marks.wall_ms", lambda: now_ms)

    async def inject(_step):
        nonlocal now_ms
        now_ms = wall(FAULT_S + 2)
        return wall(FAULT_S) + ahead_ms

    rig.inject = inject
    clocks = {ONE: HostClock(ahead_ms - 2, 3), TWO: HostClock(700, 3)}
    await rig.conduct(KILL, Step("promote", "slave"), HEAL, clocks=clocks)
    made = Made()
    made.marks = [
        rig.marks.latest(mark.name) if mark.name == "fault" else mark for mark in made.marks
    ]
    made.marks.append(rig.marks.latest("hit"))
    outcome = made.outcome()
    assert (outcome.verdict, outcome.reasons) == ("pass", [])
    assert outcome.rto_s == pytest.approx(Made().outcome().rto_s + 0.001)


def test_every_fault_that_its_host_dates_hits_a_replica():
    """Only the replicas' clocks are measured."""
    timed = [
        drill
        for drill in DRILLS
        if drill.automatic or any(step.do in TIMED_FROM_THE_HIT for step in drill.steps)
    ]
    targets = {next(step.whom for step in drill.steps if step.do in BREAKS) for drill in timed}
    assert targets == {"master", "slave"}


@pytest.mark.parametrize(("steps", "human"), [((), False), ((Step("promote", "slave"),), True)])
async def test_outage_and_practice_drill_count_from_the_request_of_the_fault(rig, steps, human):
    rig.after_fault = [DrillMark(at_ms=1, name="served")]
    assert "hit" not in await rig.conduct(KILL, *steps, HEAL, human=human)


@pytest.mark.parametrize(
    ("script", "expected"),
    [("exit 3", ["decided", "refused"]), ("true", ["decided", "not_refused", "aborted"])],
)
async def test_a_command_that_must_be_refused_is_run_once(rig, script, expected):
    assert expected == await rig.conduct(Step("refused", "slave"), script=script)


@pytest.mark.slow
async def test_a_command_is_repeated_until_its_time_is_over(rig, tmp_path, monkeypatch):
    counter = tmp_path / "counter"
    script = f'echo x >> {counter}; [ "$(wc -l < {counter})" -ge 3 ]'
    assert await rig.conduct(Step("promote", "slave"), script=script) == ["decided", "promoted"]
    assert counter.read_text() == "x\n" * 3
    monkeypatch.setattr("broker_trio.ops.drill.conductor.sequence.TRY_S", 0.5)
    names = await rig.conduct(Step("degrade", "master"), script="false")
    assert names[-2:] == ["not_degrade", "aborted"]


@pytest.mark.medium
@pytest.mark.parametrize("is_after", [True, False])
async def test_only_an_automatic_action_after_the_fault_counts(tmp_path, autojump_clock, is_after):
    rig = Rig(tmp_path)
    if is_after:
        rig.after_fault = [FAILOVER]
    else:
        rig.marks.append(msgspec.structs.replace(FAILOVER, text="renew"))
    names = await rig.conduct(KILL, Step("await", "slave"), HEAL)
    assert ("not_decided" in names, "aborted" in names) == (not is_after, not is_after)


@pytest.mark.parametrize("reply", ["whole", "not_whole"])
async def test_an_earlier_mark_of_health_is_no_reply(rig, reply):
    rig.marks.add("whole")
    rig.health = DrillMark(at_ms=3, name=reply, text="b is silent")
    names = await rig.conduct(Step("whole"))
    assert names[:3] == ["whole", "awaited", reply]
    assert names[3:] == ([] if reply == "whole" else ["aborted"])
    assert reply == "whole" or "b is silent" in rig.why_aborted()


async def test_no_fault_is_injected_after_a_failed_send(rig):
    rig.failing = {"sends"}
    assert await rig.conduct(KILL, HEAL) == ["unsteady", "aborted"]
    assert "sends began to fail before the fault" in rig.why_aborted()
    assert rig.calls == ["arm", "disarm"]


@pytest.mark.parametrize(
    ("actions", "reason"),
    [
        (["takeover", "restore"], "the master changed"),
        (["handover"], "the master changed"),
        (["degrade", "renew"], f"{TWO} runs degraded"),
    ],
)
async def test_no_fault_is_injected_after_the_pair_has_changed(rig, actions, reason):
    for action in actions:
        rig.marks.append(msgspec.structs.replace(FAILOVER, text=action))
    await rig.conduct(KILL, HEAL)
    assert rig.calls == ["arm", "disarm"]
    assert reason in rig.why_aborted()


async def test_a_slave_that_is_in_sync_again_does_not_abort(rig):
    for action in ("degrade", "restore"):
        rig.marks.append(msgspec.structs.replace(FAILOVER, text=action))
    await rig.conduct(KILL, HEAL)
    assert rig.calls == ["arm", "kill", "heal", "disarm"]


async def test_failed_sends_before_a_recovery_or_after_the_first_fault_do_not_abort(tmp_path):
    rig = Rig(tmp_path, "ready", "unsteady", "ready")
    rig.after_fault = [DrillMark(at_ms=1, name="unsteady")]
    assert "aborted" not in await rig.conduct(KILL, Step("stall", "slave"), HEAL)
    assert rig.calls == ["arm", "kill", "stall", "heal", "disarm"]


async def test_nothing_is_broken_without_a_steady_state(tmp_path, autojump_clock):
    rig = Rig(tmp_path, "steady")
    assert await rig.conduct(KILL, HEAL) == ["aborted"]
    assert (rig.calls, rig.why_aborted()) == (["disarm"], "no steady state within 90 s")


async def test_harm_beyond_the_plan_ends_the_hold_and_heals(rig):
    rig.after_fault = [DrillMark(at_ms=1, name="beyond", text="ns3 has not responded")]
    names = await rig.conduct(KILL, Step("hold", seconds=3_600), HEAL)
    assert names == ["fault", "beyond", "aborted", "healed", "awaited", "whole"]
    assert rig.why_aborted() == "ns3 has not responded"


async def test_an_interrupted_drill_heals(rig):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(rig.conduct, KILL, Step("hold", seconds=3_600), HEAL)
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    assert (rig.calls, rig.why_aborted()) == (["arm", "kill", "heal", "disarm"], "interrupted")


async def test_the_revert_stays_armed_if_healing_fails(rig):
    rig.failing = {"heal"}
    with pytest.raises(Failure, match="heal failed"):
        await rig.conduct(KILL, HEAL)
    assert rig.calls == ["arm", "kill", "heal", "heal"]


@pytest.mark.parametrize("end", ["served", "given_up"])
async def test_a_practice_drill_leaves_the_promotion_to_the_operator(rig, end):
    rig.after_fault = [DrillMark(at_ms=1, name=end)]
    steps = (KILL, Step("promote", "slave"), Step("hold", seconds=3_600), HEAL)
    names = await rig.conduct(*steps, human=True)
    assert "decided" not in names
    assert ("aborted" in names) == (end == "given_up")


@pytest.mark.slow
def test_the_playbook_serves_the_packed_conductor_and_replies_with_a_failure(tmp_path):
    """The real loop and archive, with tasks that only note each request; the second fault fails."""
    plan = [
        {"do": "kill", "whom": "master", "seconds": 0},
        {"do": "stall", "whom": "slave", "seconds": 0},
    ]
    directory = tmp_path / "drill"
    directory.mkdir()
    (directory / "run.json").write_bytes(msgspec.json.encode(run_of()))
    marks = MarkFile(directory)
    marks.add("ready")
    marks.add("quiet")
    archive = tmp_path / "conductor.pyz"
    archive.write_bytes(base64.b64decode(filters().drill_conductor_archive(plan)))
    shutil.copytree(PLAYBOOKS / "drills", tmp_path, dirs_exist_ok=True)
    shutil.rmtree(tmp_path / "callback_plugins")
    scripts = {
        "inject": "; [ {{ drill_request.step }} = 0 ] || { echo 'no \"room\"' >&2; exit 1; }"
    }
    for request in ("arm", "inject", "heal", "disarm"):
        script = f"echo {request} >> {tmp_path}/served{scripts.get(request, '')}"
        (tmp_path / f"tasks/{request}.yml").write_text(
            json.dumps([{"name": request, "shell": script}])
        )
    variables = {
        "ansible_python_interpreter": sys.executable,
        "drill_directory": str(directory),
        "drill_conductor_unit": "conductor.service",
    }
    tasks = [{"include_tasks": "tasks/serve.yml"}]
    play = {"hosts": "all", "gather_facts": False, "vars": variables, "tasks": tasks}
    (tmp_path / "play.yml").write_text(json.dumps([play]))
    ansible = [Path(sys.executable).with_name("ansible-playbook"), "-i", "here,", "-c", "local"]
    with ExitStack() as stack:
        conductor = stack.enter_context(
            subprocess.Popen([sys.executable, "-I", archive, directory, "false"])
        )
        stack.callback(conductor.kill)
        (tmp_path / "systemctl").write_text(f"#!/bin/sh\necho {conductor.pid}\n")
        (tmp_path / "systemctl").chmod(0o755)
        playbook = stack.enter_context(
            subprocess.Popen(
                [*ansible, "play.yml"],
                cwd=tmp_path,
                env=os.environ | {"PATH": f"{tmp_path}:{os.environ['PATH']}"},
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
            )
        )
        stack.callback(playbook.kill)

        def is_waiting_for_health():
            assert conductor.poll() is None
            assert playbook.poll() is None, playbook.stdout.read()
            return marks.latest("awaited") is not None

        wait_until(is_waiting_for_health, "the healing", 120)
        marks.add("whole")
        output, _ = playbook.communicate(timeout=120)
        assert (playbook.returncode, conductor.wait(120)) == (0, 0), output
    served = (tmp_path / "served").read_text().split()
    assert served == ["arm", "inject", "inject", "heal", "disarm"]
    assert marks.latest("aborted").text == 'inject: no "room"'
    assert f"kill the master {ONE} on 127.0.0.1" in output


@pytest.mark.parametrize("mark", ["paged", "not_paged"])
async def test_clients_are_let_in_again_with_or_without_a_page(tmp_path, autojump_clock, mark):
    rig = Rig(tmp_path)
    rig.after_fault = [DrillMark(at_ms=1, name=mark)] if mark == "paged" else []
    names = await rig.conduct(Step("block", "master"), Step("page"), HEAL)
    assert [name for name in names if "paged" in name] == [mark]
    assert rig.calls == ["arm", "block", "heal", "disarm"]
