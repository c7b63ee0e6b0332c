"""Runs async tests in the simulator.

@simulated(7)                        async def test_it(world: World): …
@simulated(7, nameservers=2)         async def test_it(cluster: SimCluster): …     it has started
"""

from collections.abc import Awaitable, Callable
from functools import wraps
from inspect import signature
from typing import Any

from broker_trio.sim.simulate import simulate
from broker_trio.sim.world import World
from tests.simulator.cluster.cluster import SimCluster


def simulated(
    seed: int, **options: Any
) -> Callable[[Callable[..., Awaitable[None]]], Callable[..., None]]:
    """Run a test in a new world of this seed; `options` are those of its SimCluster."""

    def decorate(test: Callable[..., Awaitable[None]]) -> Callable[..., None]:
        first, *others = signature(test).parameters.values()

        @wraps(test)
        def run(**arguments: Any) -> None:
            async def scenario(world: World) -> None:
                if first.name == "world":
                    await test(world, **arguments)
                    return
                cluster = SimCluster(world, **options)
                await cluster.start()
                await test(cluster, **arguments)

            simulate(seed, scenario)

        setattr(run, "__signature__", signature(test).replace(parameters=others))  # noqa: B010
        return run

    return decorate
