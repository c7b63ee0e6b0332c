"""Switches over, takes and restores a backup, and kills the master, once in each cycle.

Switchovers and backups use the commands that an operator types. Each step is counted only once its
result has been seen.
"""

import json
import subprocess
import sys

import trio

from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.client.errors import ClientError
from broker_trio.store.replica import DIVERGENT_DIRECTORY
from tests.bench.soak.record import SoakFailed
from tests.bench.soak.schedule import CYCLE_S, KILL_AT_S, SWITCHOVER_AT_S

STEP_S_MAX = 120
BACKUPS_KEPT = 2


def remove_divergent_tails(store):
    """Delete the tails that a failover has cut, as an operator would, and return their number.

    A broker never deletes them. The ledgers show that they held nothing acknowledged.
    """
    tails = list((store / DIVERGENT_DIRECTORY).glob("*.log"))
    for tail in tails:
        tail.unlink()
    return len(tails)


class Chores:
    def __init__(self, mq, servers, directory, record, roles_lock):
        self._mq = mq
        self._servers = servers
        self._directory = directory
        self._counts = record.counts
        self._roles_lock = roles_lock
        self._survivor = servers.survivor
        self._victim = servers.victim

    async def run(self, ending):
        """Run until the event `ending` is set. A step that has begun is finished."""
        steps = (
            (SWITCHOVER_AT_S, self._switch_over),
            (SWITCHOVER_AT_S, self._back_up),
            (KILL_AT_S, self._kill_master),
        )
        cycle_began = trio.current_time()
        while True:
            for at_s, step in steps:
                with trio.move_on_at(cycle_began + at_s):
                    await ending.wait()
                if ending.is_set():
                    return
                await step()
            cycle_began += CYCLE_S

    async def wait_until_healthy(self):
        """Return the master's name, once the slave is in sync and could replace it."""

        def is_ready(view):
            barred = any(one.takeover and one.takeover.barred_ms for one in view.replicas.values())
            return verdict(view).whole and view.is_automatic and not barred

        return verdict(await self._wait_for("the pair to be healthy", is_ready)).owner

    async def _switch_over(self):
        """Make the victim the master. It already is after a failover that nobody asked for."""
        if await self.wait_until_healthy() == self._victim.label:
            self._counts["unplanned failovers"] += 1
            return
        replicas = (self._survivor.label, self._victim.label)
        async with self._roles_lock:
            await self._command("switchover", *replicas, "--yes", "-n", self._servers.nameserver)
            await self._wait_for_master(self._victim)
        self._counts["switchovers"] += 1

    async def _back_up(self):
        master = await self.wait_until_healthy()
        slave = self._victim if master == self._survivor.label else self._survivor
        backups = self._directory / "backups"
        epoch = await self._find_epoch()
        try:
            taken = await self._command(
                "backup", "take", "--config", slave.config, "--to", backups, "--keep", BACKUPS_KEPT,
                "-n", self._servers.nameserver,
            )  # fmt: skip
        except SoakFailed:
            if await self._find_epoch() == epoch:
                raise
            # A stalled machine makes the pair degrade, and a backup rightly refuses its slave then.
            self._counts["backups refused after an unplanned change of the pair"] += 1
            return
        if taken["backup"] is None:
            return  # The roles have changed meanwhile.
        self._counts["backups taken"] += 1
        drilled = await self._command(
            "backup", "drill", "--backups", backups, "--work-dir", self._directory / "restored"
        )
        (drill,) = drilled["drills"]
        if not drill["passed"] or not drill["messages"]:
            raise SoakFailed(f"the restore drill read no message back: {drill}")
        self._counts["backups restored and read back"] += 1

    async def _find_epoch(self):
        view = await self._wait_for("a master", lambda view: view.owner is not None)
        return view.owner.kept.settled.epoch

    async def _kill_master(self):
        if await self.wait_until_healthy() != self._victim.label:
            self._counts["unplanned failovers"] += 1
            return
        async with self._roles_lock:
            self._servers.kill(self._victim)
            await self._wait_for_master(self._survivor)
        self._counts["failovers after a kill"] += 1
        await self._servers.start(self._victim)
        await self.wait_until_healthy()
        self._counts["divergent tails removed"] += remove_divergent_tails(self._victim.store)

    async def _wait_for_master(self, server):
        await self._wait_for(
            f"{server.label} to be the master", lambda view: verdict(view).owner == server.label
        )

    async def _wait_for(self, what, holds):
        state = "no response"
        with trio.move_on_after(STEP_S_MAX):
            while True:
                try:
                    view = await self._mq.admin.pairs.look(self._survivor.broker_name)
                except ClientError as error:
                    state = str(error)
                else:
                    if holds(view):
                        return view
                    state = verdict(view).instruction.text
                await trio.sleep(0.5)
        raise SoakFailed(f"waited {STEP_S_MAX} s for {what}: {state}")

    async def _command(self, *words):
        """Return the JSON that a command of ours prints."""
        words = [str(word) for word in words]
        with trio.move_on_after(STEP_S_MAX):
            done = await trio.run_process(
                [sys.executable, "-m", "broker_trio", *words, "--json"],
                stdin=subprocess.DEVNULL, capture_stdout=True,
                capture_stderr=True, check=False, start_new_session=True,
            )  # fmt: skip
            if done.returncode == 0:
                return json.loads(done.stdout)
            output = (done.stderr + done.stdout).decode(errors="replace").strip()
            raise SoakFailed(f"`{' '.join(words)}` exited with {done.returncode}: {output}")
        raise SoakFailed(f"`{' '.join(words)}` did not end within {STEP_S_MAX} s")
