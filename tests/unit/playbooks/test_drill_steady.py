"""A drill on hosts injects no fault once sends have begun to fail."""

import json
import subprocess
import sys
from pathlib import Path

import pytest
import trio

from broker_trio.ops.drill.records import DrillMark, lines_of, marks_in
from broker_trio.ops.drill.run.session import note_steady
from tests.unit.ops.drills import run_of
from tests.unit.playbooks.playbooks import PLAYBOOKS


class Sends:
    """Holds the counters and marks of an observer, whose steady state takes 10 s."""

    def __init__(self) -> None:
        self.run = run_of()
        self.acknowledged = 1
        self.failed = 0
        self.names: list[str] = []

    def mark(self, name: str, _text: str = "") -> None:
        self.names.append(name)

    def marks(self) -> list[DrillMark]:
        return [DrillMark(at_ms=0, name=name) for name in self.names]

    def quiet_s(self) -> float:
        return self.run.steady_s

    def is_barred(self) -> bool:
        return False


async def test_a_failed_send_before_the_fault_withdraws_the_readiness(autojump_clock) -> None:
    sends = Sends()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(note_steady, sends)
        await trio.sleep(11)
        sends.failed += 1
        await trio.sleep(1)
        assert sends.names == ["steady", "ready", "unsteady", "steady"]
        await trio.sleep(10)
        sends.mark("fault")
        sends.failed += 1
    assert sends.names[4:] == ["ready", "fault"]


@pytest.mark.slow
def test_the_playbook_records_and_injects_no_fault_after_a_failed_send(tmp_path: Path) -> None:
    """Each inventory host is one case, on this machine, and the step has no targets."""
    cases = {
        "steady": ["ready"],
        "failing": ["ready", "unsteady"],
        "recovered": ["ready", "unsteady", "ready"],
        "second_fault": ["ready", "fault", "unsteady"],
    }
    for case, names in cases.items():
        (tmp_path / case).mkdir()
        marks = lines_of(DrillMark(at_ms=1, name=name) for name in names)
        (tmp_path / case / "marks.jsonl").write_bytes(marks)
    variables = {
        "ansible_python_interpreter": sys.executable,
        "drill_folder": f"{tmp_path}/{{{{ inventory_hostname }}}}",
        "drill_step": {"do": "kill", "whom": "master", "targets": []},
        "drill_person": False,
    }
    tasks = [{"import_tasks": str(PLAYBOOKS / "drills/tasks/fault.yml")}]
    play = {"hosts": "all", "gather_facts": False, "vars": variables, "tasks": tasks}
    (tmp_path / "play.yml").write_text(json.dumps([play]))
    program = Path(sys.executable).with_name("ansible-playbook")
    done = subprocess.run(
        [program, "-i", ",".join(cases), "-c", "local", "play.yml"],
        cwd=tmp_path, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert "sends began to fail before the fault" in done.stdout, done.stdout + done.stderr
    for case, names in cases.items():
        found = [mark.name for mark in marks_in((tmp_path / case / "marks.jsonl").read_bytes())]
        assert found == (names if case == "failing" else [*names, "fault"]), case
