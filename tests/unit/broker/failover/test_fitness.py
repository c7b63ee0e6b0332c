"""A replica judges from the nameservers' responses whether it can serve, and whether others can."""

from itertools import product
from math import inf

import pytest
from msgspec.structs import replace

from broker_trio.broker.failover import fitness
from broker_trio.broker.failover.fitness import AgedStatus, Rival
from broker_trio.model.pair import FailoverStatus, Fitness, Reach, Sighting
from tests.unit.broker.failover.situations import HEARS, A, B, peer, state

REACHED = Reach(address="host:1", was_reached=True, probed_ms=0)
FAILING = replace(REACHED, failing_ms=0)


def response(reach=REACHED, *, age_s=0.0, **sighting):
    fields = {"heard_ms": 0, "fitness": Fitness.UNKNOWN} | sighting
    return AgedStatus(age_s, replace(HEARS, sightings={A: Sighting(reach=reach, **fields)}))


GOOD = response()
BAD = response(FAILING)


@pytest.mark.parametrize("count", range(1, 6))
def test_replica_can_serve_exactly_if_a_majority_hears_and_reaches_it(count):
    for each in product((GOOD, BAD, None), repeat=count):
        responses = [one for one in each if one is not None]
        if 2 * responses.count(GOOD) > count:
            expected = Fitness.ABLE
        else:
            expected = Fitness.UNREACHED if 2 * len(responses) > count else Fitness.UNHEARD
        assert fitness.judge_network(A, responses, count) is expected


@pytest.mark.parametrize(
    ("second", "expected"),
    [
        (response(Reach(address="never probed:1")), Fitness.UNKNOWN),
        (response(replace(REACHED, was_reached=False, problem="no DNS")), Fitness.UNKNOWN),
        (response(replace(REACHED, problem="no DNS")), Fitness.ABLE),
        (response(replace(REACHED, probed_ms=3_000)), Fitness.ABLE),
        (response(replace(REACHED, probed_ms=3_001)), Fitness.UNKNOWN),
        (AgedStatus(0.0, HEARS), Fitness.ABLE),  # It has no report yet.
        (AgedStatus(0.0, replace(HEARS, forgot=True)), Fitness.UNREACHED),
    ],
)
def test_only_a_failed_probe_counts_against_a_replica(second, expected):
    assert fitness.judge_network(A, [GOOD, second, BAD], 3) is expected


@pytest.mark.parametrize(
    ("second", "expected"),
    [
        (response(replace(REACHED, probed_ms=250), age_s=0.25), True),
        (response(replace(REACHED, probed_ms=251), age_s=0.25), False),
        (response(age_s=0.51), False),
        (AgedStatus(0.5, HEARS), True),
        (BAD, False),
    ],
)
def test_probe_from_before_the_fault_proves_nothing(second, expected):
    assert fitness.is_reached_within(0.5, A, [GOOD, second], 3) is expected


def saying(verdict, store=A):
    return replace(peer(state(store)), failover=FailoverStatus(fitness=verdict))


WAS_ABLE = response(fitness=Fitness.ABLE, heard_ms=2_000, able_ms=2_000, age_s=1.0)


@pytest.mark.parametrize(
    ("status", "responses", "expected"),
    [
        (None, [], Rival(Fitness.UNKNOWN, inf)),
        (None, [WAS_ABLE], Rival(Fitness.UNKNOWN, 3.0)),
        (None, [WAS_ABLE._replace(age_s=0.5)], Rival(Fitness.ABLE, 2.5)),
        (None, [WAS_ABLE, response(fitness=Fitness.UNREACHED)], Rival(Fitness.UNREACHED, inf)),
        (None, [response(fitness=Fitness.ABLE, able_ms=0)], Rival(Fitness.ABLE, 0.0)),
        (saying(Fitness.ABLE), [], Rival(Fitness.ABLE, 0.0)),
        (saying(Fitness.UNHEARD), [WAS_ABLE], Rival(Fitness.UNHEARD, inf)),
        (saying(Fitness.NO_DISK), [WAS_ABLE], Rival(Fitness.NO_DISK, 3.0)),
        (saying(Fitness.ABLE, store=B), [], Rival(Fitness.UNKNOWN, inf)),
        (replace(saying(Fitness.ABLE), failover=None), [], Rival(Fitness.UNKNOWN, inf)),
    ],
)
def test_latest_word_of_a_rival_counts(status, responses, expected):
    assert fitness.judge_rival(A, status, responses) == expected


def test_verdict_of_a_later_release_is_unknown():
    assert Fitness("asleep") is Fitness.UNKNOWN
