"""A backup asks the replica that it copies, whatever the state of its pair."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
import trio

from broker_trio.client.admin.pairs.view import PairView
from broker_trio.model.pair import DurableState, MemberStatus, PairState
from broker_trio.ops.backup.copying import ConfirmedEnd
from broker_trio.ops.backup.directory import source
from broker_trio.ops.errors import NobodyReached


def connect(address, *, is_paired=True):
    slave = MemberStatus(
        broker_name="b", address="slave:1", kept=DurableState(store_id="b" * 32),
        state=PairState.SLAVE, durable_end=700,
    )  # fmt: skip
    cluster = AsyncMock()
    cluster.admin.pairs.look.return_value = PairView.of("b", [slave])
    cluster.admin.statistics.runtime.return_value = {
        "commitLogMinOffset": "1",
        "commitLogMaxOffset": "9",
    }
    return source.CopiedReplica(lambda work: trio.run(work, cluster), "b", address, is_paired)


def test_end_without_a_master_is_that_of_the_replicas_own_log():
    assert connect("single:1", is_paired=False).ask_end() == ConfirmedEnd(9)
    assert connect("slave:1").ask_end()[:2] == (700, "b" * 32)
    with pytest.raises(NobodyReached):
        connect("master:1").ask_end()


def test_only_the_copied_replica_verifies_its_log(monkeypatch):
    async def verify(_cluster, replicas, request):
        return [(one.address, request.from_offset) for one in replicas]

    both = [SimpleNamespace(address=address) for address in ("master:1", "slave:1")]
    monkeypatch.setattr(source, "fetch_reports", AsyncMock(return_value=both))
    monkeypatch.setattr(source, "verify_replicas", verify)
    assert connect("slave:1").verify(5) == ("slave:1", 5)
