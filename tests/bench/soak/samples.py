"""Measures each server from outside, and counts what its retention and its scrubber report."""

import os
from collections import defaultdict
from contextlib import suppress
from pathlib import Path

import trio

from broker_trio.cli.up.scrape import sum_of
from broker_trio.ops.http import http_get
from tests.bench.harness.machine import memory_mb
from tests.bench.soak.record import Sample, SoakFailed
from tests.bench.soak.schedule import SAMPLE_INTERVAL_S
from tests.bench.soak.visitors import VISITOR

DISK_MB_MAX = 1_000  # This is for each server. At the default rate a store needs about 10 MB.
# Nobody damages a store here, so each of these is a finding.
DAMAGE_METRICS = (
    "brokertrio_store_corrupt_records_total",
    "brokertrio_store_damaged_ranges",
    "brokertrio_store_repairs_total",
    "brokertrio_store_lost_messages_total",
)


def is_of_visitor(name, numbers):
    found = VISITOR.search(name)
    return found is not None and int(found[1]) in numbers


def measure_directory(root, unswept):
    """Return the number of files and directories below it, and the MB that they take.

    The queues of the `unswept` visitors are left out, because their number follows the machine's
    load. What remains of a deleted topic counts.
    """
    count = blocks = 0
    for parent, directories, files in os.walk(root):
        directories[:] = [name for name in directories if not is_of_visitor(name, unswept)]
        for name in (*directories, *files):
            with suppress(FileNotFoundError):  # The server has just deleted or renamed it.
                blocks += Path(parent, name).stat().st_blocks
                count += 1
    return count, blocks * 512 / 1e6


class Sampler:
    def __init__(self, servers, record):
        self._servers = servers
        self._record = record
        self._deleted = defaultdict(dict)  # The counter begins again in each process.
        self._verified_at = defaultdict(set)

    async def run(self, began):
        while True:
            at_s = round(trio.current_time() - began, 1)
            self._servers.require_running()
            self._servers.check_logs(self._record.unconfirmed_deletions)
            running = {server: process.pid for server, process in self._servers.running.items()}
            for server, pid in running.items():
                self._measure(server, pid, at_s)
            for server, pid in running.items():
                if server.kind == "broker":
                    await self._scrape(server, pid)
            await trio.sleep(SAMPLE_INTERVAL_S)

    def _measure(self, server, pid, at_s):
        files, disk_mb = measure_directory(server.store, self._record.unswept)
        descriptors = len(list(Path(f"/proc/{pid}/fd").iterdir()))
        self._record.samples.append(
            Sample(at_s, server.label, pid, memory_mb(pid), descriptors, files, disk_mb)
        )
        if disk_mb > DISK_MB_MAX:
            raise SoakFailed(f"{server.store} has {disk_mb:,.0f} MB, the limit is {DISK_MB_MAX:,}")

    async def _scrape(self, server, pid):
        response = await http_get(server.http, "/metrics")
        if response is None or response.status != 200:
            return  # It is starting or was killed. A broker that never responds has no counts.
        page, name, counts = response.body, server.label, self._record.counts
        for metric in DAMAGE_METRICS:
            if value := sum_of(page, metric):
                raise SoakFailed(f"{name} reports damage: {metric} is {value:g}")
        self._deleted[name][pid] = int(sum_of(page, "brokertrio_store_expired_files_total"))
        counts[f"segments deleted by {name}"] = sum(self._deleted[name].values())
        if verified_at := sum_of(page, "brokertrio_store_verified_timestamp_seconds"):
            self._verified_at[name].add(verified_at)
        counts[f"scrub passes of {name}"] = len(self._verified_at[name])
