"""Two clusters with one name cannot share a directory, and one cluster is never taken for two."""

import json
import shutil
from contextlib import closing
from pathlib import Path

import pytest

from broker_trio.broker.pair.state_file import STATE_PATH
from broker_trio.model.pair import DurableState, Epoch, EpochRecord, EpochStart
from broker_trio.ops.backup.copying import BackupSource, ConfirmedEnd
from broker_trio.ops.backup.directory.schedule import BackupSeries
from broker_trio.ops.backup.directory.source import CopiedReplica
from broker_trio.ops.errors import SafetyRefusal
from broker_trio.runtime.disk import RealDisk
from broker_trio.store import snapshot
from broker_trio.store.integrity.findings import INTEGRITY_PATH, IntegrityState
from tests.unit.cli.commands import invoke
from tests.unit.ops.backup.directory.backup_host import FakeReplica, run_backup

CLUSTER = "DefaultCluster"
BEGIN_MS = 1_700_000_000_000
HOUR_MS = 3_600_000


class Site:
    """Makes stores, and backs them up into one directory. Times are in hours."""

    def __init__(self, root: Path, replica: FakeReplica) -> None:
        self.root = root
        self.parent = root / "backups"
        self.replica = replica
        self.warnings = []

    def create(self, name, hour, *, members="", masters=""):
        """A store's id is its letter. Without `members` it is a single broker's."""
        data = self.root / name
        for part in ("commitlog", "config", "broker_trio"):
            (data / part).mkdir(parents=True)
        (data / "commitlog" / ("0" * 20)).write_bytes(name.encode() * 4_096)
        since = IntegrityState(since_ms=BEGIN_MS + hour * HOUR_MS + ord(name))
        (data / INTEGRITY_PATH).write_bytes(snapshot.encode(since))
        if members:
            epoch = Epoch(9, members[0] * 32)
            ids = tuple(one * 32 for one in members)
            record = EpochRecord(epoch=epoch, members=ids, min=2, floor=epoch, prev=epoch, start=0)
            epochs = tuple(EpochStart(Epoch(at, one * 32), at) for at, one in enumerate(masters))
            state = DurableState(store_id=name * 32, established=record, epochs=epochs)
            (data / STATE_PATH).write_bytes(snapshot.encode(state))

    def take(self, name, hour, keep=None):
        copied = CopiedReplica(None, "broker-a", "", is_paired=False)
        with closing(RealDisk(str(self.root / name), read_only=True)) as disk:
            source = BackupSource(
                CLUSTER, "broker-a", name, disk, None, copied.ask_end,
                lambda: BEGIN_MS + hour * HOUR_MS,
            )  # fmt: skip
            series = BackupSeries(self.parent, source, self.warnings.append)
            return Path(series.add(copied, keep).directory)

    def restore(self, name="broker-a", code=0):
        shutil.rmtree(self.root / "restored", ignore_errors=True)
        words = ("--backups", str(self.parent), "--to", str(self.root / "restored"))
        return invoke("backup", "restore", name, *words, code=code)

    def list_takers(self):
        manifests = sorted(self.parent.glob("*/manifest.json"))
        return "".join(json.loads(path.read_text())["replica"] for path in manifests)


@pytest.fixture
def site(tmp_path, monkeypatch):
    monkeypatch.setattr("os.fsync", lambda _: None)
    monkeypatch.setattr("broker_trio.ops.backup.directory.writing.SHARED_SPARE_RATIO", 0)
    replica = FakeReplica(monkeypatch, ConfirmedEnd(1_000))
    replica.repairs = 0
    return Site(tmp_path, replica)


@pytest.mark.parametrize("members", [("", ""), ("ab", "cd")])
@pytest.mark.parametrize("created", [0, 2])
def test_second_cluster_is_refused_at_its_first_backup(site, members, created):
    site.create("a", 1, members=members[0])
    site.create("c", created, members=members[1])
    first = site.take("a", 3)
    with pytest.raises(SafetyRefusal, match=f"another cluster named {CLUSTER} .* {first}"):
        site.take("c", 4)
    site.take("a", 5)
    assert (site.list_takers(), site.warnings) == ("aa", [])
    site.restore()


def test_playbook_is_refused_by_the_backups_on_its_controller(site):
    site.create("a", 0)
    site.create("c", 0)
    site.take("a", 1)
    named = {"cluster": CLUSTER, "broker_name": "broker-a"}
    base = run_backup(state="latest", folder=str(site.parent), **named).result["base"]
    staged = {"folder": str(site.root / "staged"), "data": str(site.root / "c")}
    played = run_backup(state="taken", base=base, base_is_here=False, **staged, **named)
    assert f"another cluster named {CLUSTER}" in played.result["msg"]


def test_cluster_that_looked_like_a_replacement_is_refused_once_the_first_goes_on(site):
    site.create("a", 0)
    site.take("a", 1, keep=1)
    site.create("c", 2)
    others = site.take("c", 3, keep=1)
    site.take("a", 4, keep=1)
    assert str(others) in site.warnings[0]
    with pytest.raises(SafetyRefusal, match="another cluster"):
        site.take("c", 5, keep=1)
    assert site.list_takers() == "ca"
    assert f"two clusters named {CLUSTER}" in site.restore(code=3).stderr
    site.restore(str(others))


def test_failovers_and_rebuilt_replicas_stay_one_cluster(site):
    site.create("a", 0, members="ab", masters="a")
    site.create("b", 0, members="ab", masters="a")
    site.create("d", 2, members="cd", masters="abc")  # Only the epochs lead back to a and b.
    for hour, name in enumerate("abdad", 3):
        site.take(name, hour, keep=2)
    assert (site.list_takers(), site.warnings) == ("ad", [])
    site.restore()


@pytest.mark.parametrize("members", [("", ""), ("ab", "cd")])
def test_restored_broker_goes_on_in_its_directory(site, members):
    site.create("a", 0, members=members[0])
    for hour in (1, 2):
        site.take("a", hour, keep=2)
    site.create("c", 3, members=members[1])
    for hour in (4, 5, 6):
        newest = site.take("c", hour, keep=2)
    assert (site.list_takers(), site.warnings) == ("acc", [])
    assert str(newest) in site.restore().stdout
