"""Makes steps of a capacity measurement for tests."""

from broker_trio.ops.capacity.steps import LoadFigures, LoadStep, ProxyFigures, ReplicaFigures

LIMIT_MS = 50.0
QUICK = {"loop_lag_ms": 2, "flush_ms": 2, "replication_wait_ms": 6}
QUICK_SLAVE = ReplicaFigures(cpu_ratio=0.4, loop_lag_ms=2, flush_ms=2)
FULL_PROXY = ProxyFigures(workers=4, cpu_s=5, busiest_cpu_ratio=0.97)
HALF_PROXY = ProxyFigures(workers=4, cpu_s=5, busiest_cpu_ratio=0.5)


def make_step(
    p99_ms,
    *,
    rate=4_000,
    master=None,
    slave=QUICK_SLAVE,
    proxy=None,
    saturation=0.5,
    waits_for_flush=True,
    **load,
):
    """A step in which nothing is slow but what the arguments say. Both cores are nearly full."""
    load = {"generator_lag_ms": 2, "generator_cpu_ratio": 0.6, "p50_ms": p99_ms / 4, **load}
    return LoadStep(
        load=LoadFigures(rate=rate, p99_ms=p99_ms, **load),
        master=ReplicaFigures(**{"cpu_ratio": 0.97, **QUICK, **(master or {})}),
        slave=slave,
        proxy=proxy,
        saturation=saturation,
        waits_for_flush=waits_for_flush,
    )
