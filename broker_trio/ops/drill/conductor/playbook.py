"""Takes the steps of a drill on a fleet, and has the playbook inject and undo its faults.

The drill's playbook starts this process, the conductor, from the zip that archive.py packs. It runs
on the same host as the ledger. It talks to the playbook through two files:

    conductor ─▶ DIRECTORY/.request ─▶ playbooks/drills/tasks/serve.yml ─▶ fault.sh on the hosts
              ◀─ DIRECTORY/.reply   ◀─

Only the playbook reaches the other hosts. If its controller dies, no reply comes: the hosts then
heal by their own timers, and systemd stops this process together with the ledger.
"""

import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Literal, final

import msgspec
import trio

from broker_trio.ops.drill.catalogue import Step
from broker_trio.ops.drill.conductor.marks import MarkFile
from broker_trio.ops.drill.conductor.sequence import Conductor
from broker_trio.ops.drill.records import DrillRun
from broker_trio.ops.drill.run.polling import until
from broker_trio.ops.errors import Failure

PlaybookAction = Literal["arm", "inject", "heal", "disarm", "end"]
"""What the playbook can be asked for. All but `end` name a file in playbooks/drills/tasks.

`arm` starts timers on the hosts that undo the faults even if the drill dies, and `disarm` cancels
them. `inject` causes one step's fault, and `heal` undoes all faults.
"""


class PlaybookRequest(msgspec.Struct, frozen=True):
    """What the conductor asks the playbook to do next.

    `step` is the index of the step to inject. `output` has the lines since the last request.
    """

    do: PlaybookAction
    step: int
    output: list[str]
    arguments: tuple[str, ...] = ()  # fault.sh gets them after those from the inventory.


class PlaybookReply(msgspec.Struct, frozen=True):
    """The playbook's response to a request.

    `error` is empty after a success. `hit_ms` is the time of a fault on the host that it hit.
    """

    error: str = ""
    hit_ms: int = 0


@final
class PlaybookFaults:
    """Implements `FaultInjector` by requests to the playbook, one at a time."""

    def __init__(self, directory: Path, run: DrillRun) -> None:
        self._directory = directory
        self._steps = run.steps
        self._output: list[str] = []

    def say(self, line: str) -> None:
        """Have the playbook print a line when it gets the next request."""
        self._output.append(line)

    async def arm(self, seconds: float) -> None:
        await self._request("arm")  # the playbook has read the seconds from run.json

    async def inject(self, step: Step) -> int | None:
        reply = await self._request("inject", self._steps.index(step))
        return reply.hit_ms or None

    async def corrupt(self, step: Step, position: int) -> None:
        await self._request("inject", self._steps.index(step), (str(position),))

    async def keep_down(self) -> None:
        """Do nothing: fault.sh has told systemd not to restart what it killed."""

    async def heal(self) -> None:
        await self._request("heal")

    async def disarm(self) -> None:
        await self._request("disarm")

    def end(self) -> None:
        """Tell the playbook that no more requests come."""
        self._write("end")

    async def _request(
        self, action: PlaybookAction, step: int = 0, arguments: tuple[str, ...] = ()
    ) -> PlaybookReply:
        """Have the playbook take an action, and wait for its response.

        Raises `Failure` if a task of the playbook failed.
        """
        self._write(action, step, arguments)
        path = self._directory / ".reply"
        await until(path.exists)
        reply = msgspec.json.decode(path.read_bytes(), type=PlaybookReply, strict=False)
        path.unlink()
        if reply.error:
            raise Failure(reply.error)
        return reply

    def _write(
        self, action: PlaybookAction, step: int = 0, arguments: tuple[str, ...] = ()
    ) -> None:
        unfinished = self._directory / ".request.new"
        unfinished.write_bytes(
            msgspec.json.encode(PlaybookRequest(action, step, self._output, arguments))
        )
        unfinished.replace(self._directory / ".request")
        self._output = []


async def conduct(directory: Path, run: DrillRun, program: str, reasons: Mapping[str, str]) -> None:
    """Take the run's steps, and then tell the playbook that they are over.

    `program` is the path of `broker-trio`, and `reasons` has the words for each cause of an
    automatic failover action.
    """
    faults = PlaybookFaults(directory, run)
    marks = MarkFile(directory)
    try:
        await Conductor(run, marks, faults, faults.say, program=[program], reasons=reasons).run()
    except Failure as error:
        faults.say(f"{error.message}; try broker_trio.cluster.drills.heal")
    faults.end()


def main(steps_json: str, reasons: Mapping[str, str]) -> None:
    """Run the conductor. `sys.argv` has the drill's directory and the path of `broker-trio`.

    The steps are packed into the archive, so that `ps` does not reveal them to a drilled operator.
    """
    directory = Path(sys.argv[1])
    run = msgspec.json.decode((directory / "run.json").read_bytes(), type=DrillRun)
    steps = msgspec.json.decode(steps_json, type=tuple[Step, ...])
    trio.run(conduct, directory, msgspec.structs.replace(run, steps=steps), sys.argv[2], reasons)
