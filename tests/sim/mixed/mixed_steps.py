"""Reads the steps that `python -m tests.simulator mixed` prints, so that a test can paste them."""

import re
from functools import partial
from string import Formatter
from typing import get_type_hints

from broker_trio.sim.simulate import simulate
from tests.simulator.scenarios.catalogue import silence
from tests.simulator.scenarios.mixed.run import run_plan
from tests.simulator.scenarios.mixed.steps import (
    AT_ONCE,
    BrokerMode,
    MixedPlan,
    MixedStep,
    StepVerb,
)

TYPES = get_type_hints(MixedStep)


def read_step(line):
    if line.startswith(AT_ONCE):
        return read_step(line.removeprefix(AT_ONCE))._replace(is_at_once=True)
    for verb in StepVerb:
        pattern = "".join(
            re.escape(text) + (f"(?P<{name}>.+?)" if name else "")
            for text, name, _, _ in Formatter().parse(verb)
        )
        if found := re.fullmatch(pattern, line):
            fields = {name: TYPES[name](text) for name, text in found.groupdict().items()}
            return MixedStep(verb, **fields)
    raise ValueError(f"no step reads {line!r}")


def read_plan(text):
    first, *lines = (line.strip() for line in text.strip().splitlines())
    mode = BrokerMode(first.removeprefix("broker-a is "))
    return MixedPlan(mode, tuple(map(read_step, lines)))


def take_steps(text, seed=0):
    """Raises `Violation` if a check fails."""
    with silence():
        return simulate(seed, partial(run_plan, read_plan(text))).value
