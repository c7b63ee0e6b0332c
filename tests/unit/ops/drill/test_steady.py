"""A drill is ready for its fault only while sends are steady."""

from pathlib import Path

import trio

from broker_trio.ops.drill.conductor.marks import MarkFile
from broker_trio.ops.drill.run.watchers import note_steady
from tests.unit.ops.drill.drills import run_of


class Sends:
    """Holds the counters and marks of an observer, whose steady state takes 10 s."""

    def __init__(self, directory: Path) -> None:
        self.run = run_of()
        self.acknowledged = 1_000
        self.failed = 0
        self.marks = MarkFile(directory)
        self.mark = self.marks.add

    @property
    def names(self) -> list[str]:
        return [mark.name for mark in self.marks.read()]

    def quiet_s(self) -> float:
        return self.run.steady_s

    def is_barred(self) -> bool:
        return False


async def test_a_failed_send_before_the_fault_withdraws_the_readiness(
    autojump_clock, tmp_path
) -> None:
    sends = Sends(tmp_path)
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


async def test_a_few_acknowledged_sends_are_no_steady_state(autojump_clock, tmp_path) -> None:
    sends = Sends(tmp_path)
    sends.acknowledged = 9
    with trio.move_on_after(15):
        await note_steady(sends)
    assert sends.names == ["steady", "steady"]
