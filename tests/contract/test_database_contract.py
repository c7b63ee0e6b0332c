"""Tests the databases of RealDisk, SimDisk and DirectoryDisk by the same suite."""

import errno
import random

import pytest
import trio

from broker_trio.runtime.database import DatabaseDamaged, Statement
from broker_trio.runtime.disk import RealDisk
from broker_trio.sim.disk import SimDisk
from broker_trio.testing.directory_disk import DirectoryDisk

PATH = "folder/test.sqlite"
CREATE = Statement("CREATE TABLE IF NOT EXISTS numbers (n INTEGER PRIMARY KEY)", {})
SELECT = Statement("SELECT n FROM numbers ORDER BY n", {})


def insert(*numbers: int) -> Statement:
    return Statement("INSERT INTO numbers SELECT value FROM json_each(:n)", {"n": str([*numbers])})


@pytest.fixture(params=["real", "simulated", "folder"])
def disk(request, tmp_path):
    if request.param == "simulated":
        disk = SimDisk(random.Random(1))
        disk.slow = 0.0
        return disk
    return RealDisk(str(tmp_path)) if request.param == "real" else DirectoryDisk(str(tmp_path))


@pytest.fixture
async def database(disk):
    database = disk.open_database(PATH)
    await database.commit([CREATE, insert(1, 2)])
    yield database
    await database.aclose()


async def test_commits_outlive_the_database_in_one_file(disk, database):
    await database.commit([insert(3)])
    await database.aclose()
    assert disk.list("folder") == ["test.sqlite"]
    again = disk.open_database(PATH)
    await again.commit([CREATE])
    assert await again.query(SELECT) == [(1,), (2,), (3,)]
    await again.aclose()


async def test_commit_with_a_failing_statement_changes_nothing(database):
    with pytest.raises(DatabaseDamaged, match="UNIQUE"):
        await database.commit([insert(3), insert(1)])
    await database.commit([insert(4)])
    assert await database.query(SELECT) == [(1,), (2,), (4,)]


async def test_queries_beside_commits_see_only_whole_commits(database):
    counts = []

    async def count():
        for _ in range(10):
            rows = await database.query(SELECT)
            counts.append(len(rows))

    async with trio.open_nursery() as nursery:
        for number in range(10, 70, 10):
            nursery.start_soon(database.commit, [insert(number), insert(number + 1)])
            nursery.start_soon(count)
    assert {count % 2 for count in counts} == {0}
    assert len(await database.query(SELECT)) == 14


async def test_file_that_is_no_database_is_reported_as_damaged(disk):
    await disk.replace(PATH, b"no database " * 100)
    database = disk.open_database(PATH)
    with pytest.raises(DatabaseDamaged, match=PATH):
        await database.commit([CREATE])
    await database.aclose()


async def test_commit_without_space_raises_enospc_and_can_be_repeated(database):
    many = insert(*range(3, 5_000))
    with pytest.raises(OSError, match="full") as caught:
        await database.commit([Statement("PRAGMA max_page_count = 3", {}), many])
    assert caught.value.errno == errno.ENOSPC
    assert await database.query(SELECT) == [(1,), (2,)]
    await database.commit([Statement("PRAGMA max_page_count = 9999", {}), many])
    assert len(await database.query(SELECT)) == 4_999


async def test_closed_database_refuses_calls(database):
    await database.aclose()
    with pytest.raises(trio.ClosedResourceError):
        await database.query(SELECT)
    with pytest.raises(trio.ClosedResourceError):
        await database.commit([insert(3)])


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_verify_finds_damage_that_caches_would_hide(disk, database, is_deleted):
    await database.verify()
    assert await database.query(SELECT) == [(1,), (2,)]
    if is_deleted:
        disk.unlink(PATH)
    else:
        file = disk.open(PATH)
        file.write_at(file.size() // 2, bytes(64))
        file.close()
    with pytest.raises(DatabaseDamaged):
        await database.verify()
