"""Says why `bench capacity` could not hold a rate, from the figures of that step alone. No I/O.

`bench capacity` raises the rate of sends to a master and its slave until the latency exceeds a
limit. report.py passes the lowest step that failed to `judge_step`. A send is delayed in four
places, and each is measured on its own:

    load generator   its event loop is late when it sends, and again when it reads the response
    CPU              the master's event loop is late in the same two ways
    disk             the send waits for the running flush, and then for its own
    slave            it waits for the slave's acknowledgement for longer than for those flushes

If these delays make up half of the latency, the largest is the cause. Otherwise the sends have
queued in front of the master, which either was saturated or held them back for its disk or slave.
The master's saturation (ops/doctor/load.py) is 1 at its limit. High CPU usage alone proves nothing,
because a master uses a whole core long before its limit. Nor does a late event loop: a master that
is late while it has time to spare has stalled, as it does on a busy host.

A proxy is a fifth place. It reports no saturation, so its CPU usage has to stand in for that.
"""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from broker_trio.ops.capacity.steps import LoadStep

BUSY_CPU_RATIO: Final = 0.85  # A process that uses less spends time waiting.
SATURATION_MIN: Final = 0.8
SPARE_RATIO: Final = 0.5  # A saturation or CPU usage below this contradicts a limit by the CPU.
# Only a wait of at least this for confirmations makes a master hold sends back.
HELD_BACK_MS: Final = 25.0


class Bottleneck(StrEnum):
    """What limited a step. The values appear in the JSON report."""

    CPU = "cpu"
    STALLS = "master_stalls"
    DISK = "disk"
    SLAVE = "slave"
    PROXY = "proxy"
    GENERATOR = "load_generator"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class CapacityVerdict:
    """The cause, and the observed figures that show it, in words."""

    cause: Bottleneck
    evidence: str


def is_out_of_cpu(step: LoadStep) -> bool:
    """Whether the master's core was full: by saturation or CPU usage, with neither being low."""
    cpu_ratio = step.master.cpu_ratio
    is_full = step.saturation >= SATURATION_MIN or cpu_ratio >= BUSY_CPU_RATIO
    return is_full and min(step.saturation, cpu_ratio) >= SPARE_RATIO


def split_delay(step: LoadStep) -> dict[Bottleneck, float]:
    """Return how many milliseconds each place has added to the slowest sends.

    A master notices the end of a flush or an acknowledgement only when its event loop gets to it,
    so its lag is taken out of both. Histograms are coarse, so no wait counts beyond the latency.
    The part of a wait for which the slave's own event loop was late is the slave's in any case.
    """
    master = step.master
    latency_ms = step.load.p99_ms
    flushes_ms = min(2 * master.flush_ms, latency_ms) if step.waits_for_flush else 0.0
    lag_ms = min(2 * master.loop_lag_ms, latency_ms)
    replication_ms = min(master.replication_wait_ms, latency_ms)
    beyond_master_ms = replication_ms - max(flushes_ms, lag_ms)
    slave_ms = 0.0
    if step.slave is not None:
        slave_ms = max(beyond_master_ms, min(step.slave.loop_lag_ms, replication_ms))
    return {
        Bottleneck.GENERATOR: min(2 * step.load.generator_lag_ms, latency_ms),
        Bottleneck.CPU if is_out_of_cpu(step) else Bottleneck.STALLS: lag_ms,
        Bottleneck.DISK: max(flushes_ms - lag_ms, 0.0),
        Bottleneck.SLAVE: slave_ms,
        Bottleneck.PROXY: min(2 * step.proxy.loop_lag_ms, latency_ms) if step.proxy else 0.0,
    }


def find_cause(step: LoadStep, p99_ms_max: float) -> Bottleneck:
    """Return the bottleneck of a failed step, by the first case that applies."""
    if step.master.refused_for_disk:
        return Bottleneck.DISK
    is_slow = step.load.p99_ms > p99_ms_max
    # The latency was within its limit, but the slave did not keep up.
    if step.is_slave_behind and not is_slow:
        return Bottleneck.SLAVE
    delays = split_delay(step)
    # The measured delays explain at least half of the latency, so blame the largest.
    if is_slow and sum(delays.values()) >= step.load.p99_ms / 2:
        return max(delays, key=delays.__getitem__)
    # The master had CPU time to spare, and waited for its disk or slave for long enough to have
    # held sends back.
    awaited = max(Bottleneck.DISK, Bottleneck.SLAVE, key=delays.__getitem__)
    if delays[awaited] >= HELD_BACK_MS and step.master.cpu_ratio < BUSY_CPU_RATIO:
        return awaited
    # The master reports being near its limit. Either its core was full, or its event loop ran late
    # without using the core, as on a busy host.
    if step.saturation >= SATURATION_MIN:
        if is_out_of_cpu(step):
            return Bottleneck.CPU
        if delays[Bottleneck.STALLS] >= HELD_BACK_MS:
            return Bottleneck.STALLS
    return find_full_core(step, is_slow=is_slow)


def find_full_core(step: LoadStep, *, is_slow: bool) -> Bottleneck:
    """Return the process in front of the master that had no CPU time left, if there was one.

    A direct send costs the generator little, so there its full core explains only a late consumer.
    """
    generator_ratio = step.load.generator_cpu_ratio
    if step.proxy and step.proxy.busiest_cpu_ratio >= max(generator_ratio, BUSY_CPU_RATIO):
        return Bottleneck.PROXY
    if generator_ratio >= BUSY_CPU_RATIO and (step.proxy or not is_slow):
        return Bottleneck.GENERATOR
    return Bottleneck.UNKNOWN


def judge_step(step: LoadStep, p99_ms_max: float) -> CapacityVerdict:
    """Return what limited a step that has failed."""
    cause = find_cause(step, p99_ms_max)
    return CapacityVerdict(cause, describe_evidence(step, cause))


def describe_evidence(step: LoadStep, cause: Bottleneck) -> str:
    """Return the figures that show the cause, or those of all places if it is unknown."""
    master = step.master
    generator = (
        f"the load generator ran {step.load.generator_lag_ms:,.0f} ms late "
        f"on {step.load.generator_cpu_ratio:.0%} of a core"
    )
    cpu = (
        f"the master's saturation was {step.saturation:.0%}, and it ran "
        f"{master.loop_lag_ms:,.0f} ms late on {master.cpu_ratio:.0%} of a core"
    )
    if cause is Bottleneck.STALLS:
        return (
            f"the master ran {master.loop_lag_ms:,.0f} ms late, although it had time to spare: "
            f"its saturation was {step.saturation:.0%}, on {master.cpu_ratio:.0%} of a core"
        )
    disk = f"the master's flushes took {master.flush_ms:,.0f} ms"
    if master.refused_for_disk:
        disk += f", and it refused {master.refused_for_disk:,} sends for that"
    slave = "there is no slave"
    if step.slave is not None:
        effect = f"sends waited {master.replication_wait_ms:,.0f} ms for the slave"
        if step.is_slave_behind:
            effect = f"the slave lacked {master.slave_behind:,} messages"
        slave = (
            f"{effect}; its flushes took {step.slave.flush_ms:,.0f} ms, "
            f"and it ran {step.slave.loop_lag_ms:,.0f} ms late"
        )
    texts = {
        Bottleneck.GENERATOR: generator,
        Bottleneck.CPU: cpu,
        Bottleneck.DISK: disk,
        Bottleneck.SLAVE: slave,
    }
    if step.proxy is not None:
        texts[Bottleneck.PROXY] = (
            f"the proxy ran {step.proxy.loop_lag_ms:,.0f} ms late, and its busiest worker used "
            f"{step.proxy.busiest_cpu_ratio:.0%} of a core"
        )
    return texts.get(cause) or "; ".join(texts.values())
