"""Checks that a broker which keeps what somebody waits for has deleted none of that (I65).

A message that a group has tried may wait as a retry or a reservation, which these checks cannot
see. The model does not forgive it, so its loss fails the check of delivery (I46) later.
"""

from collections.abc import Collection

from broker_trio.model.names import dlq_topic
from tests.simulator.checkers.verdict import Violation
from tests.simulator.scenarios.mixed.group import ModelGroup, StoredCopy
from tests.simulator.scenarios.mixed.model import KEPT
from tests.simulator.scenarios.mixed.steps import TOPIC

StoredRecords = Collection[tuple[str, StoredCopy]]  # each with its topic


def check_kept(group: ModelGroup, host: str, deleted: StoredRecords, left: StoredRecords) -> None:
    """Raise `Violation` for a lost debt or dead letter, and forgive the dismissed letters."""
    letters = dlq_topic(group.name)
    kept = {copy.name for topic, copy in left if topic in (TOPIC, letters)}
    kept_letters = {copy.name for topic, copy in left if topic == letters}
    for topic, copy in sorted(deleted):
        if topic != letters or copy.name in kept_letters or copy in group.returned:
            continue
        if (copy.broker, copy.offset) not in group.maybe_dismissed and not group.maybe_returned:
            raise Violation(KEPT, f"{host} deleted the dead letter {copy.name} of {group.name}")
        group.forgive([copy.name])
    gone = {copy.name for topic, copy in deleted if topic == TOPIC} - kept
    for message in group.list_untouched_debts():
        if (
            message.name in gone
            and message.is_acknowledged
            and group.is_known_to_wait(message.name)
        ):
            raise Violation(KEPT, f"{host} deleted {message.name}, for which {group.name} waits")
