"""Fills the master's tmpfs to the last byte or inode, with real processes."""

import json
from itertools import count

import pytest

from tests.interop.breakable import Breakable, may_unshare, small_disks
from tests.interop.cache import give_up
from tests.interop.pairs import NAME, Probe
from tests.waiting import wait_for

pytestmark = pytest.mark.slow


class AutomaticPair(Breakable):
    def _replicating(self, number, peer):
        return super()._replicating(number, peer) | {"BROKER_TRIO__REPLICATION__TAKEOVER": "auto"}


@pytest.fixture
def pair(tmp_path):
    if not may_unshare():
        give_up("small disks need `unshare -rm`")
    with small_disks([tmp_path / f"{NAME}-{number}" / "store" for number in (1, 2)]) as disks:
        found = AutomaticPair(tmp_path, disks=disks).start()
        try:
            yield found
        finally:
            found.stop()


def take_all_bytes(pair):
    with pair.filler(pair.a).open("wb", buffering=0) as file:
        while True:
            file.write(bytes(1 << 20))


def take_all_inodes(pair):
    for number in count():
        (pair.store(1) / f"stray-{number}").touch()


@pytest.mark.parametrize(
    ("fill", "cause"), [(take_all_bytes, "by other files"), (take_all_inodes, "inodes are free")]
)
def test_replica_with_room_takes_over_and_the_full_one_can_restart(pair, fill, cause):
    assert Probe(pair.a.address).once() == "0"
    # The pause keeps the master from leaving before its disk is entirely full.
    assert pair.command("pair", "pause", NAME, "--for", "10m").returncode == 0
    with pytest.raises(OSError, match="No space left"):
        fill(pair)
    wait_for(lambda: pair.status(pair.a).disk.is_exhausted, "a full disk")
    todo = json.loads(pair.command("pair", "status", NAME, "--json").stdout)["instruction"]
    assert todo["verb"] == "free"
    assert cause in todo["text"]

    assert pair.command("pair", "resume", NAME).returncode == 0
    wait_for(lambda: pair.routed() == pair.b.address, "the route to the new master")
    assert pair.status(pair.b).failover.actions[0].cause == "master_full"
    assert [Probe(one.address).once() for one in pair.replicas] == ["0", "0"]

    pair.a.stop(kill=True)
    pair.a.start()
    wait_for(lambda: Probe(pair.a.address).once() == "0", "a forwarded send")
