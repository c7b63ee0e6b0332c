"""Turns a coroutine that takes a `DamageRig` into a test in a simulated world."""

import inspect
from functools import wraps

from broker_trio.sim.simulate import simulate
from tests.simulator.scenarios.damage.rig import open_rig

DAY_S = 86_400


def on_rig(*, seed=0, **options):
    """The options are those of `open_rig`. Arguments after `rig` are fixtures or parameters."""

    def decorate(steps):
        @wraps(steps)
        def run_steps(**arguments):
            async def scenario(world):
                async with open_rig(world, **options) as rig:
                    await steps(rig, **arguments)

            simulate(seed, scenario)

        _, *others = inspect.signature(steps).parameters.values()
        run_steps.__signature__ = inspect.Signature(others)
        return run_steps

    return decorate
