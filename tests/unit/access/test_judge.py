"""The judge's memory is limited and never stale, and a failed signature reveals nothing."""

from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from broker_trio.access import judge
from broker_trio.model.access.policy import read_entry
from broker_trio.wire.access.rights import ADMINISTRATION, to_send
from tests.unit.access.lone_server import ROOT, SHOP, LoneServer


def test_first_missing_right_is_named_and_no_entry_makes_an_administrator():
    entries = (read_entry("*", ["All"]), read_entry("Topic:U", ["Pub"], decision="Deny"))
    holder, rights = replace(SHOP, entries=entries), LoneServer(SHOP).gate.judge
    for need in (to_send("U"), ADMINISTRATION) * 2:
        assert rights.lacking(holder, [to_send("T"), need], "h") == need


def test_limited_number_of_decisions_about_short_names_is_remembered(monkeypatch):
    deciding = Mock(wraps=judge.deciding)
    monkeypatch.setattr(judge, "deciding", deciding)
    monkeypatch.setattr(judge, "DECISIONS_MAX", 2)
    server, counts = LoneServer(SHOP), []
    rights = server.gate.judge
    server.table.put(ROOT, 1)
    assert rights.active("shop") is rights.active("shop")
    for length in (295, 295, 294, 294, 1, 294, 2, 294):
        rights.lacking(SHOP, [to_send("T" * length)], "h")
        counts.append(deciding.call_count)
    assert counts == [1, 2, 3, 3, 4, 4, 5, 6]


@pytest.mark.parametrize("count", [0, 1, 2])
def test_failure_costs_two_signatures_whatever_the_account(monkeypatch, count):
    compare = Mock(wraps=judge.compare_digest)
    monkeypatch.setattr(judge, "compare_digest", compare)
    keys = LoneServer(SHOP).gate.judge.active("shop").keys[:count]
    assert (judge.signed_with(keys, b"", b"", b"wrong"), compare.call_count) == (None, 2)
