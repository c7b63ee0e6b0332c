"""`group why` states no figure that it has not observed."""

import pytest

from broker_trio.ops.diagnosis.causes import Diagnosis, diagnosis_to_json
from broker_trio.ops.diagnosis.facts import GroupFacts
from broker_trio.ops.diagnosis.judge import judge

MISSED = {"broker-b": "no response"}


def test_group_whose_only_broker_is_missed_has_no_figures() -> None:
    found = judge(GroupFacts("gb", 0, silent_masters=MISSED, missed_brokers=MISSED))
    tree = diagnosis_to_json(found)
    assert (tree["summary"], tree["members"], tree["lag"]) == ("group gb has 1 problem", None, None)


@pytest.mark.parametrize(
    ("members", "lag", "figures"),
    [
        (2, 3, "at least 2 members online, a lag of at least 3 messages"),
        (2, 0, "at least 2 members online"),
        (0, 3, "a lag of at least 3 messages"),
    ],
)
def test_figures_of_some_brokers_are_lower_bounds(members: int, lag: int, figures: str) -> None:
    found = Diagnosis("g", lag, members, (), (), {}, missed=MISSED)
    assert found.summary.partition(": ")[2] == figures


def test_broadcast_has_no_lag() -> None:
    tree = diagnosis_to_json(Diagnosis("g", 0, 2, (), (), {}, is_broadcast=True))
    assert tree["summary"].endswith(": 2 members online")
    assert (tree["members"], tree["lag"]) == (2, None)
