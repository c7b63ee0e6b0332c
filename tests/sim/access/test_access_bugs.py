"""The scenarios of accounts find the bugs that are planted."""

import pytest

from broker_trio.access.table import AccountTable
from broker_trio.broker.consume import query
from broker_trio.wire.access.rights import READ, on_topic
from tests.simulator.checkers.verdict import Violation
from tests.simulator.scenarios.access import rotation
from tests.simulator.scenarios.catalogue import run


def drops_the_old_ca_too_early(patch):
    steps = rotation.ca_steps

    def hasty(secured, name):
        accept, use, drop = steps(secured, name)
        return [accept, use | drop, drop]

    patch.setattr(rotation, "ca_steps", hasty)


def forgets_deletions(patch):
    patch.setattr(AccountTable, "_is_forgotten", lambda _table, row: row.value is None)


def believes_the_header(patch):
    async def named_record(request, store, position):
        request.require(on_topic(READ, request.command.ext["topic"]))
        return await store.reader.record_at(position)

    patch.setattr(query, "named_record", named_record)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bug", "scenario", "seed", "found"),
    [
        (drops_the_old_ca_too_early, "access_rotation", 2, "I34: in step 2 .* cannot reach"),
        (forgets_deletions, "access_partition", 0, "I35: .* was deleted and is back"),
        (believes_the_header, "access_partition", 0, "I36: .* gives code 0"),
    ],
)
def test_planted_bug_is_found(bug, scenario, seed, found, monkeypatch):
    bug(monkeypatch)
    with pytest.raises(Violation, match=found):
        run(scenario, seed)
