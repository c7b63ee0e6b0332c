"""Each promise of docs/operating/promises.md has a scenario in internals/promises-proved.md."""

import re

import pytest
import trio

from broker_trio.sim.world import World
from tests.docs.promise_tables import DOCS, PROOF, named, table_of, tables
from tests.simulator.cluster.pair import MODES, mode_of
from tests.simulator.scenarios.catalogue import SCENARIOS

PAGE = DOCS / "operating/promises.md"
IN_EVERY_MODE = "A change of the wall clock loses and refuses nothing"
FAILURES = {  # the simulator's name of each fault, and the page's
    "kill −9": "crash of the master",
    "power loss": "power loss",
    "disk failure": "disk failure",
    "slave loss": "slave down",
    "cut between the two": "partition between the replicas",
    "cut from the nameservers": "partition from the nameservers",
    "both cuts": "partition from both",
    "clock step": IN_EVERY_MODE,
}
FAULTS = list(FAILURES)
HEADINGS = {
    "no pair": "Single broker",
    "ASYNC_MASTER": "Asynchronous pair",
    " SYNC_MASTER, 2": "Synchronous pair",
    "degraded": "Degraded pair",
}


def test_every_cell_names_a_scenario_that_checks_it() -> None:
    """Flush × role × in-sync minimum, against every fault; "–" where there is no such thing."""
    head, *rows = table_of(PROOF, FAULTS[0])
    assert head[1:] == FAULTS
    for row in rows:
        assert len(row) == len(head), row[0]
        for fault, cell in zip(FAULTS, row[1:], strict=True):
            what = f"{row[0]} / {fault}: {cell}"
            is_pair = "no pair" not in row[0]
            if cell == "–":
                assert not is_pair, what
                continue
            assert named(cell), what
            assert all(name.startswith("pair_") == is_pair for name in named(cell)), what


def failures_of(mode: str) -> set[str]:
    """The failures in the table under that heading, without qualifiers such as ", SYNC_FLUSH"."""
    section = PAGE.read_text().split(f"\n## {mode}\n")[1].partition("\n## ")[0]
    ((_, *rows),) = tables(section)
    assert all(all(row) for row in rows), mode
    return {row[0].partition(",")[0] for row in rows}


def test_guarantees_and_scenarios_cover_the_same_failures() -> None:
    """Each mode's table lists exactly the faults that have a scenario in that mode."""
    for mode, *cells in table_of(PROOF, FAULTS[0])[1:]:
        (heading,) = [heading for words, heading in HEADINGS.items() if words in mode]
        proved = {FAILURES[fault] for fault, cell in zip(FAULTS, cells, strict=True) if cell != "–"}
        assert proved == failures_of(heading) | {IN_EVERY_MODE}, mode
    assert IN_EVERY_MODE in PAGE.read_text()
    events = [row[0] for row in table_of(PAGE, "guarantee")]
    assert events == [row[0] for row in table_of(PROOF, "checked by")]


def test_every_mode_and_scenario_of_a_pair_is_on_the_page() -> None:
    """The rows are the modes that scenarios take turns with; no scenario is left out."""
    rows = [row[0] for row in table_of(PROOF, FAULTS[0])[1:]]
    for mode in MODES:
        flush = "SYNC" if mode.flushes else "ASYNC"
        role = "SYNC_MASTER" if mode.copies == 2 else "ASYNC_MASTER"
        assert f"{mode.letter}: {flush}, {role}, {mode.copies}" in rows
    pairs = {name for name in SCENARIOS if name.startswith("pair_")}
    assert pairs <= named(PROOF.read_text())


def test_scenario_names_on_the_page_exist() -> None:
    looks = set(re.findall(r"`(pair_[a-z0-9_]+)`", PROOF.read_text()))
    assert looks <= SCENARIOS.keys()


@pytest.mark.parametrize("first", [0, 50])
def test_four_seeds_in_a_row_are_all_modes(first: int) -> None:
    """So fifty of each scenario are a dozen of each cell."""

    async def letters() -> set[str]:
        async with trio.open_nursery() as nursery:
            return {mode_of(World(seed, nursery)).letter for seed in range(first, first + 4)}

    assert trio.run(letters) == set("DCBA")
