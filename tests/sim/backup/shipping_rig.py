"""Runs the real shipper beside each replica of a simulated pair, with a bucket in memory.

The shipper blocks, so it has a thread. That thread and the event loop take turns and never run at
once, which keeps virtual time and lets a seed repeat.
"""

from functools import partial
from queue import SimpleQueue

import outcome
import trio

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.routes.calls import Calls
from broker_trio.client.routes.nameservers import Nameservers
from broker_trio.ops.backup.bucket.lineages import DAY_MS
from broker_trio.ops.backup.bucket.seams import BucketBusy, BucketUnreachable
from broker_trio.ops.backup.bucket.shipping import Shipper, ShipperHost
from broker_trio.ops.backup.live_store import LiveStore
from broker_trio.ops.connection.advice import failure_of
from broker_trio.ops.connection.target import ClusterTarget
from broker_trio.ops.errors import sole_error
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient
from tests.memory_bucket import MemoryObjects
from tests.sim.clients import wall_clock

KEEP_DAYS = 2
PACKET_BYTES = 500


class Site:
    """A pair, its two shippers, and the uplink that they share."""

    def __init__(self, pair, names="ab"):
        self.pair = pair
        self.objects = MemoryObjects()
        self.bucket = self.objects.open_bucket()  # This view has no faults.
        self.day = 0
        self.error_share = 0.0
        self.is_down = lambda _host, _verb, _size: False
        self.bytes_per_s = 0  # It limits only the pieces of the log, and 0 does not.
        self._uplink = trio.StrictFIFOLock()
        self._entropy = pair.world.rng("bucket")
        self.hosts = {name: ShippingHost(self, name) for name in names}

    def wall_ms(self):
        return wall_clock().wall_ms() + self.day * DAY_MS

    async def carry_request(self, host, verb, name, size):
        await trio.lowlevel.checkpoint()
        if self.is_down(host, verb, size):
            raise BucketUnreachable(f"cannot {verb} {name}")
        if self._entropy.random() < self.error_share:
            raise BucketBusy(f"cannot {verb} {name}: SlowDown")
        if self.bytes_per_s and verb == "put" and "/log/" in name:
            for _ in range(size // PACKET_BYTES):
                async with self._uplink:
                    await trio.sleep(PACKET_BYTES / self.bytes_per_s)


class ShippingHost:
    """One shipper, for which this object is the clock. `disk` replaces that of its replica."""

    def __init__(self, site, name, disk=None):
        self._pair = site.pair
        self._requests = SimpleQueue()
        self._responses = SimpleQueue()
        self._network = site.pair.world.network.boot(f"shipper-{name}")
        self.wall_ms = partial(self.call, site.wall_ms)
        self.monotonic = partial(self.call, trio.current_time)
        self.sleep = partial(self.wait, trio.sleep)
        objects = MemoryObjects(self, site.objects.stored)
        objects.on_request = partial(self.wait, site.carry_request, name)
        node = site.pair.node(name)
        config = site.pair.broker_config(node)
        segment_bytes = config.store.commit_log_segment_bytes
        store = LiveStore(DiskInLoop(disk or node.disk, self), segment_bytes, self.wait)
        host = ShipperHost(store, partial(self.wait, self._ask), self, node.entropy)
        bucket = objects.open_bucket(patience_s=0.4)
        self.shipper = Shipper(config, None, bucket, host, keep_days=KEEP_DAYS)
        self.status = self.shipper.status

    async def ship_once(self, overdue_s=0.0):
        await self._run(partial(self.shipper.run_round, overdue_s=overdue_s))

    async def keep_shipping(self, interval_s):
        await self._run(partial(self.shipper.run, interval_s, lambda _status: None))

    async def _run(self, blocking):
        """Do what the thread waits for. A cancellation ends the thread as a signal would."""
        trio.lowlevel.start_thread_soon(blocking, self._requests.put)
        while callable(request := self._requests.get()):
            self._responses.put(await outcome.acapture(request))
        request.unwrap()

    def wait(self, work, *arguments):
        self._requests.put(partial(work, *arguments))
        return self._responses.get().unwrap()

    def call(self, function, *arguments):
        async def call_in_loop():
            return function(*arguments)

        return self.wait(call_in_loop)

    async def _ask(self, work):
        target = ClusterTarget(tuple(self._pair.nameserver_addresses), timeout_s=1.0)
        try:
            async with RemotingClient(through(self._network)) as client:
                calls = Calls(client, timeout_s=target.timeout_s)
                return await work(Cluster(calls, Nameservers(calls, target.nameservers)))
        except ExceptionGroup as group:
            raise failure_of(sole_error(group), target, changes=False) from group


class DiskInLoop:
    """Lets the shipper's thread use a simulated disk, which needs the event loop's clock."""

    def __init__(self, disk, host):
        self._disk = disk
        self._host = host

    def __getattr__(self, name):
        member = getattr(self._disk, name)
        if callable(member) and not trio.lowlevel.in_trio_run():
            return partial(self._host.call, member)
        return member
