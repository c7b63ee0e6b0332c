"""The advice to promote claims a complete copy only if every acknowledgement needed that copy."""

import msgspec
import pytest

from tests.unit.cli.commands import Run
from tests.unit.cli.pair.fake_pair import ADDRESSES, NAME, NAMESERVERS, A, FakePair


class AsynchronousPair(FakePair):
    def status(self, address, *, table=False):
        status = super().status(address, table=table)
        if status.kept is None:
            return status
        established = msgspec.structs.replace(status.kept.established, min=1)
        kept = msgspec.structs.replace(status.kept, established=established)
        return msgspec.structs.replace(status, kept=kept, mode="async")


@pytest.mark.parametrize(
    ("make_pair", "claim"),
    [
        (FakePair, "holds everything acknowledged"),
        (AsynchronousPair, "may lack the last acknowledged messages"),
    ],
)
def test_only_a_synchronous_slave_is_said_to_hold_everything(make_pair, claim):
    pair = make_pair()
    pair.down.add(ADDRESSES[A])
    printed = Run(pair.connect, ("-n", ";".join(NAMESERVERS)))("pair", "status", NAME).stdout
    assert f"broker-a/2 on 127.0.0.1 {claim}" in printed
    assert "broker-trio promote broker-a/2" in printed
