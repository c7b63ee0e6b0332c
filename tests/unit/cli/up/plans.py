"""Makes the plan of an `up`."""

from pathlib import Path

from broker_trio.cli.up.plan import UpPlan, make_plan


def plan_of(directory: Path, *, single: bool = False, **options: int) -> UpPlan:
    given = {"pairs": 1, "nameservers": 1, "nameserver_port": 9876, "broker_port": 10911}
    return make_plan(
        directory,
        **(given | options),
        single=single,
        free_block=lambda offsets, taken: max((20_000, *taken)) + 10,
    )
