"""Starts, kills and watches a nameserver and a synchronous pair with automatic failover."""

import random
import secrets
import shutil
import subprocess
import sys

import trio

from broker_trio.cli.up.plan import make_plan, toml_of
from broker_trio.cli.up.ports import free_block
from broker_trio.ops.http import http_get
from tests.bench.peers import begin
from tests.bench.soak.record import SoakFailed
from tests.bench.soak.schedule import RETENTION_S, SCRUB_INTERVAL_S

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


class Servers:
    """The processes of one run, on free ports of the loopback."""

    def __init__(self, directory):
        entropy = random.Random()
        self.plan = make_plan(
            directory, pairs=1, nameservers=1, nameserver_port=0, broker_port=0,
            free_block=lambda offsets, taken: free_block(offsets, taken, entropy),
        )  # fmt: skip
        self.nameserver = self.plan.nameservers[0].address
        self.survivor, self.victim = self.plan.brokers  # Only the victim is ever killed.
        self.running = {}
        key = secrets.token_bytes(32)
        for server in self.plan.processes:
            server.store.mkdir(parents=True)
            text = toml_of(server, self.plan.nameservers, new=True)
            if server.kind == "broker":
                server.key_link.write_bytes(key)
                text += BROKER_SETTINGS  # The text ends in the section [replication].
            server.config.write_text(text)

    async def start(self, server):
        program = [sys.executable, "-m", "tests.bench.soak.short_hours"]
        # In a session of its own it does not get the Ctrl-C that ends the run early.
        self.running[server] = begin(
            [*program, server.kind, "--config", server.config],
            server.directory,
            stdin=subprocess.DEVNULL,
            start_new_session=True,
        )
        with trio.move_on_after(START_S_MAX):
            while await http_get(server.http, "/livez") is None:
                self.require_running()
                await trio.sleep(0.2)
            return
        raise SoakFailed(f"{server.label} did not respond within {START_S_MAX} s of its start")

    def kill(self, server):
        process = self.running.pop(server)
        process.kill()
        process.wait()

    def kill_all(self):
        for server in list(self.running):
            self.kill(server)

    def require_running(self):
        for server, process in self.running.items():
            if process.poll() is not None:
                log = server.directory / "out.log"
                raise SoakFailed(f"{server.label} exited with {process.returncode}: see {log}")

    def rotate_logs(self):
        for server in self.running:
            log = server.directory / "out.log"
            if log.stat().st_size > LOG_BYTES_MAX:
                shutil.copyfile(log, log.with_suffix(".log.1"))
                log.write_bytes(b"")  # The server appends, so it goes on at the new end.
