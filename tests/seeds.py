"""Draws seeds from BROKER_TRIO_SEED, which CI takes from the commit: each commit tries others.

A failure shows the drawn seed as the test's argument `seed`; the same BROKER_TRIO_SEED repeats it.
"""

import os
import random
from typing import Any, Final

import pytest

DEFAULT_SEED: Final = "0"
SEED: Final = os.environ.get("BROKER_TRIO_SEED", DEFAULT_SEED)


def drawn(count: int, *marks: pytest.MarkDecorator) -> list[Any]:
    """Values of a parameter `seed`. Their ids are the same for every BROKER_TRIO_SEED."""
    rng = random.Random(SEED)
    return [
        pytest.param(rng.randrange(1 << 32), id=f"drawn{number}", marks=marks)
        for number in range(count)
    ]


def short_and_long(seed: int, short: int, long: int) -> pytest.MarkDecorator:
    """Parameters `seed` and `rounds`: a short run of this seed, a long one (`fuzz`) of a drawn."""
    (other,) = drawn(1)[0].values
    long_run = pytest.param(other, long, id="long", marks=pytest.mark.fuzz)
    return pytest.mark.parametrize(
        ("seed", "rounds"), [pytest.param(seed, short, id="short"), long_run]
    )
