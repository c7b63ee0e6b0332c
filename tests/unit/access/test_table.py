"""The table of accounts merges in any order, keeps its limits, and is safe on disk."""

import random
from itertools import permutations

import pytest
from msgspec.structs import replace

from broker_trio.access import table as tables
from broker_trio.access.table import DAY_MS, AccountTable
from broker_trio.access.table_file import AccountFile
from broker_trio.runtime.disk import RealDisk
from broker_trio.sim.clock import ManualClock
from broker_trio.wire.access.rows import decode_row
from tests.unit.access.rig import account

SHOP = account("shop", "Topic:t Pub")


def merged(*others):
    table = AccountTable()
    for other in others:
        table.merge(decode_row(row.data) for row in other.rows())
    return table


def with_shop():
    table = AccountTable()
    table.put(SHOP, 1_000)
    return table


@pytest.mark.parametrize("seed", range(10))
def test_tables_merge_to_the_same_in_any_order(seed):
    rng, three = random.Random(seed), [AccountTable() for _ in range(3)]
    for _ in range(30):
        table, name, now_ms = rng.choice(three), rng.choice("abc"), rng.randrange(20)
        match rng.randrange(4):
            case 0:
                table.delete(name, now_ms)
            case 1:
                table.merge(rng.choice(three).rows())
            case _:
                right, kind = f"Topic:{rng.choice('tu')} Pub", rng.choice(("Super", "Normal"))
                table.put(account(name, right, type=kind), now_ms)
    results = [merged(*order) for order in permutations(three)]
    assert len({(one.fingerprint, one.size, *map(one.get, "abc")) for one in results}) == 1


def test_change_wins_over_known_entries_despite_a_slow_clock():
    table = with_shop()
    assert (table.put(SHOP, 5), table.put(account("shop"), 5)) == (False, True)
    assert merged(table, with_shop()).get("shop") == account("shop")


def test_a_later_change_does_not_undo_a_deletion_and_a_new_account_inherits_nothing():
    deleting, changing = with_shop(), with_shop()
    deleting.delete("shop", 2_000)
    changing.put(account("shop", "* All", type="Super"), 3_000)
    both = merged(deleting, changing)
    assert both.get("shop") is None
    both.put(account("shop"), 4_000)
    assert merged(both, changing).get("shop") == account("shop")


def test_deletions_are_kept_for_400_days_and_then_not_learnt_again():
    table = with_shop()
    table.delete("shop", 2_000)
    other = merged(table)
    table.forget_deletions(400 * DAY_MS + 2_000)
    assert len(table.rows()) == 2
    table.forget_deletions(401 * DAY_MS)
    assert (table.merge(other.rows()), table.size, table.fingerprint) == (False, 0, 0)


@pytest.mark.parametrize("limit", ["ACCOUNTS_MAX", "TABLE_BYTES_MAX"])
def test_a_full_table_takes_nothing_new_but_still_revokes(limit, monkeypatch):
    table = with_shop()
    monkeypatch.setattr(tables, limit, 1)
    with pytest.raises(ValueError, match=r"limit 1$"):
        table.put(account("more"), 1)
    assert table.put(replace(SHOP, status="disable"), 1)
    assert table.delete("shop", 1)


def test_an_account_has_at_most_256_entries():
    table = with_shop()
    with pytest.raises(ValueError, match="257 entries, limit 256"):
        table.put(account("shop", *(f"Topic:t{n} Pub" for n in range(257))), 1)
    assert table.get("shop") == SHOP


@pytest.mark.parametrize("harm", ["none", "empty", "cut", "flipped", "400 days"])
async def test_table_file_is_private_and_trusted_only_if_intact_and_recent(tmp_path, harm):
    disk, clock, path = RealDisk(str(tmp_path)), ManualClock(), tmp_path / "accounts.cbor"
    file = AccountFile(disk, clock)
    file.table.put(SHOP, 1)
    file.met()
    await file.save()
    assert path.stat().st_mode & 0o777 == 0o600
    data = path.read_bytes()
    harmed = {"empty": b"", "cut": data[:-1], "flipped": data.replace(b"Pub", b"Sub")}
    path.write_bytes(harmed.get(harm, data))
    clock.step((400 if harm == "400 days" else 399) * DAY_MS)
    again = AccountFile(disk, clock)
    again.load()
    found = again.table.get("shop"), again.is_complete, disk.exists("accounts.cbor.refused")
    assert found == ((SHOP, True, False) if harm == "none" else (None, False, True))
