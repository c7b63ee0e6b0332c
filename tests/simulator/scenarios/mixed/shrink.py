"""Shrinks the steps of a failed simulation (its plan) to a few that fail in the same way.

A plan of the simulation `mixed` has dozens of random steps. explain.py calls `shrink_plan` with
`fails`, which runs a candidate plan and says whether the same failure comes back. The search tries
a single broker first. It then drops whole kinds of steps, then single steps, and simplifies those
that remain, until nothing changes.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from typing import Final, final

from tests.simulator.scenarios.mixed.steps import (
    EVERY_TAG,
    BrokerMode,
    Handling,
    MessageForm,
    MixedPlan,
    MixedStep,
    StepVerb,
)

RUNS_MAX: Final = 100


def shrink_plan(
    plan: MixedPlan, fails: Callable[[MixedPlan], bool], runs_max: int = RUNS_MAX
) -> MixedPlan:
    """Return the simplest plan that `fails`, of those that `runs_max` runs can find."""
    shrinker = PlanShrinker(plan, fails, runs_max)
    shrinker.attempt(plan._replace(mode=BrokerMode.SINGLE))
    shrinker.drop_kinds_of_steps()
    before = None
    while shrinker.best != before:
        before = shrinker.best
        shrinker.drop_steps()
        shrinker.simplify_steps()
    return shrinker.best


@final
class PlanShrinker:
    """Keeps the simplest plan that has failed so far."""

    def __init__(self, plan: MixedPlan, fails: Callable[[MixedPlan], bool], runs_max: int) -> None:
        self.best = plan
        self._fails = fails
        self._runs_max = runs_max
        self._tried = {plan}

    def attempt(self, plan: MixedPlan) -> bool:
        """Run a plan that is new, and keep it if it fails."""
        if plan in self._tried or len(self._tried) > self._runs_max:
            return False
        self._tried.add(plan)
        if not self._fails(plan):
            return False
        self.best = plan
        return True

    def drop_kinds_of_steps(self) -> None:
        """Leave out the second half while that works, and then all steps of one verb at a time."""
        while self.attempt(self.best._replace(steps=self.best.steps[: len(self.best.steps) // 2])):
            pass
        for verb, _ in Counter(step.verb for step in self.best.steps).most_common():
            if verb not in (StepVerb.SEND, StepVerb.JOIN):
                others = tuple(step for step in self.best.steps if step.verb is not verb)
                self.attempt(self.best._replace(steps=others))

    def drop_steps(self) -> None:
        """Leave out steps from the end on: one at first, and twice as many after a success."""
        end = len(self.best.steps)
        size = 1
        while end > 0:
            begin = max(end - size, 0)
            steps = self.best.steps
            if self.attempt(self.best._replace(steps=steps[:begin] + steps[end:])):
                end = begin
                size *= 2
            elif size > 1:
                size = 1
            else:
                end = begin

    def simplify_steps(self) -> None:
        for index in range(len(self.best.steps)):
            for change in _list_simplifications(self.best.steps[index]):
                steps = list(self.best.steps)
                steps[index] = change(steps[index])
                self.attempt(self.best._replace(steps=tuple(steps)))


def _list_simplifications(step: MixedStep) -> Iterator[Callable[[MixedStep], MixedStep]]:
    if step.verb is StepVerb.SEND:
        yield lambda step: step._replace(form=MessageForm.PLAIN)
        yield lambda step: step._replace(handling=Handling.SUCCEEDS)
        yield lambda step: step._replace(messages=1)
    elif step.verb in (StepVerb.JOIN, StepVerb.SEND_BACK):
        yield lambda step: step._replace(tag=EVERY_TAG)
