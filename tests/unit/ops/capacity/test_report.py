"""The summary names the observed cause, and gives each piece of advice once."""

import pytest

from broker_trio.ops.capacity.report import evaluate, suggest_p99_ms, summarize
from broker_trio.ops.capacity.run import PairMeasurement
from broker_trio.ops.capacity.safety import LoadedPair, LoadedReplica
from tests.unit.ops.capacity.steps import LIMIT_MS, make_step

BUSY_HOST = make_step(130, master={"loop_lag_ms": 60, "cpu_ratio": 0.1}, saturation=0.08)


def evaluate_step(step, pair="broker-a"):
    replicas = tuple(LoadedReplica(f"{pair}/{n}", f"mq-{n}:10911", "", 0) for n in (2, 1))
    loaded = LoadedPair(pair, replicas, waits_for_flush=True, epoch=1)
    return evaluate(PairMeasurement(loaded, [step], "limit"), LIMIT_MS)


def test_busy_host_gets_its_own_advice_once_and_no_further_pair():
    results = [evaluate_step(BUSY_HOST, pair) for pair in ("broker-a", "broker-b", "broker-c")]
    text = "\n".join(summarize(results, LIMIT_MS))
    assert "limited by stalls of the master (broker-a/2 on mq-2): " in text
    assert text.count("other work on the master's host") == 1
    assert "CPU" not in text
    assert "add a pair" not in text


@pytest.mark.parametrize(
    ("step", "text"),
    [
        (make_step(600, saturation=0.95), "limited by the master's CPU (broker-a/2 on mq-2)"),
        (
            make_step(90, master={"replication_wait_ms": 85}),
            "limited by the slave (broker-a/1 on mq-1)",
        ),
        (make_step(90, generator_lag_ms=40), "limited by the load generator"),
        (make_step(200), "no cause was observed"),
        (make_step(9), "the limit was not reached"),
    ],
)
def test_cause_names_its_replica_or_says_that_none_was_observed(step, text):
    assert evaluate_step(step).limit_text == text


@pytest.mark.parametrize(
    ("step", "suggested"),
    [
        (BUSY_HOST, 150),
        (make_step(600, saturation=0.95), None),
        (make_step(130, failed=3), None),
        (make_step(2_500), None),
        (make_step(9), None),
    ],
)
def test_higher_latency_limit_is_suggested_only_if_the_step_would_pass(step, suggested):
    assert suggest_p99_ms([evaluate_step(step)], LIMIT_MS) == suggested
