"""Tests that a seed gives the same run in this process and in one with other string hashes."""

import json
import os
import subprocess
import sys

import pytest

from tests.simulator.scenarios.catalogue import SCENARIOS, run

pytestmark = pytest.mark.medium


SEED = 3
TRACES = f"""
import json, sys
from tests.simulator.scenarios.catalogue import run
print(json.dumps({{name: run(name, {SEED}).trace for name in sys.argv[1:]}}))
"""


def elsewhere(names: list[str], hash_seed: int) -> dict[str, str]:
    """The trace of each scenario, from one new process whose str hashes are others."""
    environ = {**os.environ, "PYTHONHASHSEED": str(hash_seed)}
    return json.loads(subprocess.check_output([sys.executable, "-c", TRACES, *names], env=environ))


def test_equal_seeds_give_equal_traces() -> None:
    """Every event at the same virtual time; another seed is another run."""
    first, second, other = (run("kill9", seed) for seed in (SEED, SEED, SEED + 1))
    assert (first.trace, first.events, first.value) == (second.trace, second.events, second.value)
    assert first.trace != other.trace


def test_another_process_gives_the_same_trace() -> None:
    """No order of a set, no address and no hash of a text reaches behaviour."""
    assert elsewhere(["send_and_pull"], 1) == elsewhere(["send_and_pull"], 2)


@pytest.mark.slow
def test_all_scenarios_are_functions_of_their_seed() -> None:
    """With two hash seeds, and in opposite orders, so that no run depends on those before it."""
    names = list(SCENARIOS)
    assert elsewhere(names, 1) == elsewhere(names[::-1], 2)
