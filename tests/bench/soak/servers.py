"""Starts, kills and watches a nameserver, a pair and a set of three, with automatic failover."""

import shutil
from dataclasses import replace

import trio

from broker_trio.cli.up.plan import make_plan
from broker_trio.ops.http import http_get
from tests.bench.harness.servers import OurCluster
from tests.bench.soak.record import SoakFailed
from tests.bench.soak.schedule import PAIR, RETENTION_S, SCRUB_INTERVAL_S, THREE
from tests.ports import take_port
from tests.waiting import async_wait_for

START_S_MAX = 120
LOG_BYTES_MAX = 8 << 20
# The files are so small that retention deletes some of each kind in every cycle.
BROKER_SETTINGS = f"""\
[store]
commit_log_segment_bytes = {512 << 10}
message_size_max = {64 << 10}
reserve_bytes = {64 << 10}
consume_queue_segment_units = 500
index_slots = 1_000
index_items = 4_000
retention_hours = {RETENTION_S}
retention_interval_ms = 2_000
delete_when_hours = {list(range(24))}
scrub_interval_s = {SCRUB_INTERVAL_S}
"""


def plan_processes(directory):
    """Plan two sets of three as `up` does, and take the third replica from the first."""
    plan = make_plan(
        directory, pairs=2, nameservers=1, nameserver_port=0, broker_port=0, replicas=3,
        free_block=lambda _offsets, _taken: take_port(),
    )  # fmt: skip
    pair = [replace(one, others=()) for one in plan.brokers[:2]]
    return replace(plan, brokers=(*pair, *plan.brokers[3:]))


class ServerLog:
    """Looks at each line of a log once, since what is excused now may not be so later."""

    def __init__(self, path):
        self._path = path
        self._checked_bytes = 0
        # The store of a killed server knows nothing of a deletion that was confirmed afterwards.
        self.unconfirmed_at_kill = set()

    def check(self, unconfirmed_deletions=()):
        """Look for findings in the new lines, and then rotate the log if it is large."""
        with self._path.open("rb") as file:
            file.seek(self._checked_bytes)
            lines = [line for line in file if line.endswith(b"\n")]
        for line in lines:
            self._require_no_restored_topic(
                line.decode(errors="replace").rstrip(), unconfirmed_deletions
            )
            self._checked_bytes += len(line)
        if self._checked_bytes > LOG_BYTES_MAX:
            shutil.copyfile(self._path, self._path.with_suffix(".log.1"))
            self._path.write_bytes(b"")  # The server appends, so it goes on at the new end.
            self._checked_bytes = 0

    def _require_no_restored_topic(self, line, unconfirmed_deletions):
        """A broker recreates a topic whose entry it has lost, and logs a warning.

        Every topic here is created by a confirmed request, so this one was lost or had been
        deleted. Only a deletion that was not confirmed may be undone, as when a kill or a
        switchover met it.
        """
        if "topics.restored" not in line:
            return
        excused = {*unconfirmed_deletions, *self.unconfirmed_at_kill}
        if not any(line.endswith(f"topics=[{one!r}]") for one in excused):
            raise SoakFailed(f"{self._path} reports a restored topic: {line}")


class Servers:
    """The processes of one run. `running` has those that must be alive, by their plan."""

    def __init__(self, directory):
        self.plan = plan_processes(directory)
        self._cluster = OurCluster(
            directory,
            plan=self.plan,
            settings={"BROKER_TRIO__REPLICATION__TAKEOVER": "auto"},
            module="tests.bench.soak.short_hours",
        )
        self.nameserver = self._cluster.nameserver.address
        self.sets = {
            name: [one for one in self.plan.brokers if one.broker_name == name]
            for name in (PAIR, THREE)
        }
        self._logs = {one: ServerLog(one.directory / "out.log") for one in self.plan.processes}
        self.running = {}
        self._processes = dict(zip(self.plan.processes, self._cluster.servers, strict=True))
        for process in self._cluster.servers:
            # In a session of its own it does not get the Ctrl-C that ends the run early.
            process.command.insert(0, "setsid")
        for broker in self.plan.brokers:  # The file ends in the section [replication].
            broker.config.write_text(broker.config.read_text() + BROKER_SETTINGS)

    async def start(self, server):
        self.running[server] = await trio.to_thread.run_sync(self._processes[server].start)
        await async_wait_for(lambda: http_get(server.http, "/livez"), server.label, START_S_MAX)

    def kill(self, server, unconfirmed_deletions):
        self.running.pop(server).stop(kill=True)
        self._logs[server].unconfirmed_at_kill = set(unconfirmed_deletions)

    def kill_all(self):
        self.running.clear()
        self._cluster.kill()

    def require_running(self):
        for server, process in self.running.items():
            if not process.running:
                log = server.directory / "out.log"
                raise SoakFailed(f"{server.label} exited with {process.exit_code}: see {log}")

    def check_logs(self, unconfirmed_deletions):
        for log in self._logs.values():
            log.check(unconfirmed_deletions)
