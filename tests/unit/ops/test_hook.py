"""The hook runs once for each change of master, in virtual time; and its command as a process."""

import os
from collections.abc import Awaitable, Callable
from pathlib import Path

import msgspec
import pytest
import trio
from trio.testing import MockClock

from broker_trio.broker.config import BrokerConfig
from broker_trio.model.pair import NO_EPOCH_RECORD, DurableState, Epoch, MemberStatus, PairState
from broker_trio.ops.hook import MasterHook, run_command
from broker_trio.remoting.client import Unreachable

Step = MemberStatus | None  # None: the broker is down
STEP_S = 8.0


def status(state: PairState, epoch: Epoch, prev: Epoch) -> MemberStatus:
    record = msgspec.structs.replace(NO_EPOCH_RECORD, epoch=epoch, prev=prev)
    return MemberStatus(
        broker_name="a", state=state, kept=DurableState(store_id="A", established=record)
    )


def master(counter: int, prev: str = "A") -> MemberStatus:
    return status(PairState.MASTER, Epoch(counter, "A"), Epoch(counter - 1, prev))


SLAVE = status(PairState.SLAVE, Epoch(2, "B"), Epoch(1, "A"))
NO_LEASE = status(PairState.NO_LEASE, Epoch(1, "A"), Epoch(0, "A"))


def follow(steps: list[Step], attempt: Callable[[int], Awaitable[str]]) -> None:
    """Each status lasts STEP_S."""
    stopping = trio.Event()

    async def ask() -> MemberStatus:
        number = int(trio.current_time() // STEP_S)
        if number >= len(steps):
            stopping.set()
        if (found := steps[min(number, len(steps) - 1)]) is None:
            raise Unreachable("h:1", "down", sent=False)
        return found

    trio.run(MasterHook(ask, attempt).run, stopping, clock=MockClock(autojump_threshold=0))


CASES: dict[str, tuple[list[Step], list[int]]] = {
    "slave": ([SLAVE], []),
    "master at the start": ([master(1)], [1]),
    "no lease": ([NO_LEASE], []),
    "promotion": ([SLAVE, master(3, "B")], [3]),
    "degrade and restore": ([master(1), master(2), master(3)], [1]),
    "restart of the master": ([master(1), None, master(2)], [1]),
    "lease lost and regained": ([master(1), NO_LEASE, master(1)], [1]),
    "there and back": ([master(1), SLAVE, master(3, "B")], [1, 3]),
    "there and back between two polls": ([master(1), master(3, "B")], [1, 3]),
    "back and degraded between two polls": ([master(1), master(4)], [1, 4]),
}


@pytest.mark.parametrize("case", CASES)
def test_hook_runs_once_for_each_change_of_master(case: str) -> None:
    (steps, expected), ran = CASES[case], []

    async def attempt(epoch: int) -> str:
        ran.append(epoch)
        return ""

    follow(steps, attempt)
    assert expected == ran


def test_failed_hook_is_retried_only_while_the_broker_is_master() -> None:
    times = []

    async def attempt(epoch: int) -> str:
        times.append(trio.current_time())
        return "exit code 1" if len(times) < 3 else ""

    follow([master(1), NO_LEASE, NO_LEASE, master(1), master(1)], attempt)
    assert times == [0, 5, 3 * STEP_S]


def test_slow_hook_of_a_former_master_is_cancelled() -> None:
    finished = []

    async def attempt(epoch: int) -> str:
        await trio.sleep(1.5 * STEP_S)
        finished.append(epoch)
        return ""

    follow([master(1), SLAVE, master(3, "B"), master(4)], attempt)
    assert finished == [3]


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        (["sh", "-c", 'test "$HOOK_BROKER_NAME $HOOK_EPOCH" = "a 7"'], ""),
        (["sh", "-c", "exit 3"], "exit code 3"),
        (["/no/such/hook"], "/no/such/hook: No such file or directory"),
    ],
)
def test_command_reports_its_failure(command: list[str], expected: str) -> None:
    assert expected == trio.run(run_command, command, BrokerConfig(broker_name="a"), 60, 7)


def test_timeout_kills_the_commands_children(tmp_path: Path) -> None:
    """The pipe ends once no process has it open."""
    os.mkfifo(pipe := tmp_path / "pipe")
    command = ["sh", "-c", f"sleep 600 > {pipe} & wait"]
    clock, results = MockClock(), []

    async def attempt() -> None:
        results.append(await run_command(command, BrokerConfig(broker_name="a"), 60, 7))

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(attempt)
            async with await trio.open_file(pipe, "rb") as reader:
                clock.jump(61)
                await reader.read()

    trio.run(main, clock=clock)
    assert results == ["killed after 60 s"]
