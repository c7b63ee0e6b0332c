"""The limits, stamps and digests of the table of accounts, on which all servers must agree."""

from hashlib import sha256

import pytest
from msgspec.structs import replace

from broker_trio.access import table as tables
from broker_trio.model.errors import TooLarge
from tests.unit.access.lone_server import ROOT, SHOP

DAY_MS = 86_400_000


def holding(*accounts):
    table = tables.AccountTable()
    for account in accounts:
        table.seed(account)
    return table


def test_bucket_and_digest_of_a_row_are_those_of_earlier_releases():
    table = holding(ROOT)
    bucket = sha256(b"root").digest()[0] % 64
    (row,) = table.rows([bucket])
    assert (row.born_ms, row.stamp_ms, table.size) == (0, 0, len(row.data))
    assert table.digests[bucket].to_bytes(8) == sha256(row.data).digest()[:8]
    assert table.fingerprint == table.digests[bucket] % 2**32
    assert len(holding(SHOP).rows([sha256(b"shop").digest()[0] % 64])) == 2


def test_only_a_changed_account_keeps_its_birth():
    table = holding(SHOP)
    assert not table.put(SHOP, 0)
    assert not table.merge(table.rows())
    denied = replace(SHOP.entries[0], decision="Deny")
    assert table.put(replace(SHOP, status="disable", entries=(denied,)), 0)
    assert sorted(row[:2] for row in table.rows()) == [(0, 1), (1, 1)]
    table.delete("shop", 5)
    table.put(SHOP, 9)
    assert [row[:2] for row in table.rows()] == [(9, 9)] * 2
    assert table.size == sum(len(row.data) for row in table.rows())


def test_deletion_is_forgotten_at_the_first_midnight_after_400_days():
    table = holding(ROOT, SHOP)
    table.delete("shop", DAY_MS)
    table.forget_deletions(402 * DAY_MS - 1)
    assert len(table.rows()) == 3
    table.forget_deletions(402 * DAY_MS)
    assert table.digests == holding(ROOT).digests


@pytest.mark.parametrize("limit", ["ACCOUNTS_MAX", "TABLE_BYTES_MAX"])
def test_table_fills_exactly_to_its_limit_and_still_takes_changes(monkeypatch, limit):
    fitting = 2 if limit == "ACCOUNTS_MAX" else holding(ROOT, SHOP).size
    table = holding(ROOT)
    monkeypatch.setattr(tables, limit, fitting - 1)
    with pytest.raises(ValueError, match="limit"):
        table.put(SHOP, 1)
    monkeypatch.setattr(tables, limit, fitting)
    assert table.put(SHOP, 1)
    monkeypatch.setattr(tables, limit, 1)
    assert table.put(replace(SHOP, status="disable"), 1)


def test_merging_is_limited(monkeypatch):
    table = holding(ROOT)
    monkeypatch.setattr(tables, "MERGED_BYTES_MAX", table.size)
    with pytest.raises(TooLarge):
        table.merge(holding(SHOP).rows())
    assert len(table.rows()) == 2
