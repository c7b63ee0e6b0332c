"""A store as plain files, and the replica that a backup asks about it."""

from types import SimpleNamespace

from broker_trio.broker.pair.state_file import STATE_PATH
from broker_trio.model.pair import DurableState
from broker_trio.ops.backup.copying import BackupSource, ConfirmedEnd
from broker_trio.ops.integrity.running import ReplicaResult
from broker_trio.sim.clock import ManualClock
from broker_trio.store import snapshot

STORE_ID = "a" * 32
LOG = bytes(range(200))


def write(path, content):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)


class Replica:
    """Its log has two segments, from offset 100 to 300, and is confirmed up to 250."""

    def __init__(self, root, disk):
        self.root, self.clock = root, ManualClock()
        self.confirmed = ConfirmedEnd(250, STORE_ID, (1, STORE_ID))
        self.repairs, self.found, self.verified_from, self.warnings = 0, (), [], []
        self.lost_count = 0
        write(self.segment(100), LOG[:100])
        write(self.segment(200), LOG[100:])
        write(root / "config/topics.json", b"{}")
        write(root / STATE_PATH, snapshot.encode(DurableState(store_id=STORE_ID)))
        self.source = BackupSource(
            "c", "b", "b/2", disk, None, lambda: self.confirmed, self.clock.wall_ms
        )

    def segment(self, base):
        return self.root / f"commitlog/{base:020d}"

    def verify(self, offset):
        self.verified_from.append(offset)
        return self.fetch_report(self.found)

    def fetch_report(self, found=()):
        report = SimpleNamespace(
            damaged=(), repaired_count=self.repairs, lost_count=self.lost_count
        )
        return ReplicaResult(
            replica="b/2", address="", is_paired=True, found=found,
            report=None if self.repairs is None else report,
        )  # fmt: skip
