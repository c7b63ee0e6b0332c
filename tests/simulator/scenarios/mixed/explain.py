"""Repeats a failed run of the simulation `mixed`, to find the few steps that make it fail.

When a seed fails, the simulator calls `explain_plan`. It shrinks the plan: it runs shorter and
simpler versions with the same seed, and keeps those that break the same invariant.
"""

from functools import partial
from textwrap import indent
from typing import NamedTuple

from broker_trio.sim.simulate import simulate
from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.scenarios.mixed.run import run_plan
from tests.simulator.scenarios.mixed.shrink import RUNS_MAX, shrink_plan
from tests.simulator.scenarios.mixed.steps import MixedPlan


class PlanFailure(NamedTuple):
    """A plan and its error. `kind` is the broken invariant, or else the error's type."""

    plan: MixedPlan
    kind: str
    text: str

    def __str__(self) -> str:
        return f"{self.plan}\n=> {self.text}"


def find_failure(seed: int, plan: MixedPlan, plant: Plant = sound) -> PlanFailure | None:
    """Run the plan with this seed, and return its failure, or None if it passes."""
    try:
        simulate(seed, partial(run_plan, plan, plant=plant))
    except Exception as raised:  # noqa: BLE001 -- every error of a run is its result
        error: Exception = raised
        while isinstance(error, ExceptionGroup):
            error = error.exceptions[0]
        if isinstance(error, Violation):
            return PlanFailure(plan, error.invariant, str(error))
        return PlanFailure(plan, type(error).__name__, repr(error))
    return None


def shrink_failure(
    seed: int, failure: PlanFailure, plant: Plant = sound, runs_max: int = RUNS_MAX
) -> PlanFailure:
    """Return the simplest plan found that fails in the same way."""
    failures = {failure.plan: failure}

    def fails_alike(plan: MixedPlan) -> bool:
        found = find_failure(seed, plan, plant)
        if found is None or found.kind != failure.kind:
            return False
        failures[plan] = found
        return True

    return failures[shrink_plan(failure.plan, fails_alike, runs_max)]


def explain_plan(seed: int, plan: MixedPlan) -> str:
    """Return the shrunk steps of a plan that fails, as text for a person."""
    failure = find_failure(seed, plan)
    if failure is None:
        return "the same steps passed in a second run, so the run depends on more than its seed"
    return f"these steps are enough:\n{indent(str(shrink_failure(seed, failure)), '  ')}"
