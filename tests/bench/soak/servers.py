"""Starts, kills and watches a nameserver and a synchronous pair with automatic failover."""

import shutil

import trio

from broker_trio.ops.http import http_get
from tests.bench.harness.servers import OurCluster
from tests.bench.soak.record import SoakFailed
from tests.bench.soak.schedule import RETENTION_S, SCRUB_INTERVAL_S
from tests.waiting import async_wait_for

START_S_MAX = 120
LOG_BYTES_MAX = 8 << 20
# The files are so small that retention deletes some of each kind in every cycle.
BROKER_SETTINGS = f"""\
takeover = "auto"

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


def require_no_restored_topic(log, unconfirmed_deletions=()):
    """A broker recreates a topic whose entry it has lost, and logs a warning.

    Every topic here is created by a confirmed request, so this one was lost or had been deleted.
    Only a deletion that was not confirmed may be undone, as when a kill or a switchover met it.
    """
    for line in log.read_text(errors="replace").splitlines():
        is_undone_deletion = any(
            line.endswith(f"topics=[{one!r}]") for one in unconfirmed_deletions
        )
        if "topics.restored" in line and not is_undone_deletion:
            raise SoakFailed(f"{log} reports a restored topic: {line}")


class Servers:
    """The processes of one run. `running` has those that must be alive, by their plan."""

    def __init__(self, directory):
        self._cluster = OurCluster(directory, is_pair=True, module="tests.bench.soak.short_hours")
        self.plan = self._cluster.plan
        self.nameserver = self._cluster.nameserver.address
        self.survivor, self.victim = self.plan.brokers  # Only the victim is ever killed.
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

    def kill(self, server):
        self.running.pop(server).stop(kill=True)

    def kill_all(self):
        self.running.clear()
        self._cluster.kill()

    def require_running(self):
        for server, process in self.running.items():
            if not process.running:
                log = server.directory / "out.log"
                raise SoakFailed(f"{server.label} exited with {process.exit_code}: see {log}")

    def check_logs(self, unconfirmed_deletions):
        """Look for findings in each log, and then rotate it if it is large."""
        for server in self.running:
            log = server.directory / "out.log"
            require_no_restored_topic(log, unconfirmed_deletions)
            if log.stat().st_size > LOG_BYTES_MAX:
                shutil.copyfile(log, log.with_suffix(".log.1"))
                log.write_bytes(b"")  # The server appends, so it goes on at the new end.
