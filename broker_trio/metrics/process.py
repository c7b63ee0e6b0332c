"""Collects the usual `process_*` metrics at a cost that does not depend on the connections.

The collector of prometheus-client lists every open descriptor at each scrape, in one task step.
"""

from collections.abc import Iterator
from typing import final

from prometheus_client.core import Metric
from prometheus_client.process_collector import ProcessCollector
from prometheus_client.registry import Collector

from broker_trio.runtime import host


@final
class ProcessMetrics(Collector):
    """Collects the `process_*` metrics, or nothing on a system without /proc.

    Names, help texts and the start time are read from prometheus-client once.
    """

    def __init__(self) -> None:
        self._first = list(ProcessCollector(registry=None).collect())

    def collect(self) -> Iterator[Metric]:
        if not self._first:
            return
        files = host.open_files()
        use = host.process_use()
        now = {
            "process_virtual_memory_bytes": use.virtual_bytes,
            "process_resident_memory_bytes": use.resident_bytes,
            "process_cpu_seconds_total": use.cpu_s,
            "process_open_fds": files.used,
            "process_max_fds": files.limit,
        }
        for first in self._first:
            metric = Metric(first.name, first.documentation, first.type)
            for each in first.samples:
                if (value := now.get(each.name, each.value)) >= 0:
                    metric.add_sample(each.name, {}, value)
            yield metric
