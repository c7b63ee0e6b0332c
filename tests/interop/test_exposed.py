"""Our native families beside those of Apache's own broker after the same traffic.

Names, label names and the values of all labels are equal, but for the differences that
`grafana/src/upstream.py` lists with their reasons.
"""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

import pytest

from grafana.src.upstream import DIFFERENCES, Difference
from tests.interop import cache
from tests.interop.clusters import BrokerSetup, Cluster, start_broker, start_nameserver
from tests.interop.exposed import Exposed, Labels, scrape, traffic
from tests.ports import take_port

pytestmark = pytest.mark.oracle  # it names Apache alone, and takes 20 s
IDENTITY: Final = {"cluster": "DefaultCluster", "node_type": "broker", "node_id": "broker-a"}


def exposed_by(kind: str, directory: Path, script: Path) -> Exposed:
    """What a fresh broker of that make shows while its clients are connected."""
    metrics_port = take_port()
    ours = {"BROKER_TRIO__HTTP__ADDRESS": f"127.0.0.1:{metrics_port}"}
    apache = (
        "metricsExporterType=PROM", "metricsPromExporterHost=127.0.0.1",
        f"metricsPromExporterPort={metrics_port}",
    )  # fmt: skip
    with ExitStack() as stack:
        nameserver = start_nameserver("ours", directory / "nameserver")
        stack.callback(nameserver.stop, kill=True)
        setup = BrokerSetup(take_port(), directory / "store", ours, apache)
        broker = start_broker(kind, directory, nameserver.address, script, setup=setup)
        stack.callback(broker.stop, kill=True)
        with traffic(Cluster(kind, nameserver.address, broker.address, "broker-a")):
            return scrape(f"127.0.0.1:{metrics_port}")


@pytest.fixture(scope="module")
def both(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Exposed]:
    """Both makes at the same time: Java's start is most of it."""
    script = cache.apache()

    def expose(kind: str) -> Exposed:
        return exposed_by(kind, tmp_path_factory.mktemp(kind), script)

    with ThreadPoolExecutor(2) as pool:
        return dict(zip(("ours", "apache"), pool.map(expose, ("ours", "apache")), strict=True))


def found(both: dict[str, Exposed]) -> Iterator[tuple[str, str, Labels]]:
    """(who alone has it, family, labels)."""
    for who, other in (("ours", "apache"), ("apache", "ours")):
        for family, series in both[who].items():
            for labels in series - both[other].get(family, set()):
                yield who, family, labels


def explains(one: Difference, who: str, family: str, labels: Labels) -> bool:
    named = any(fnmatchcase(family, pattern) for pattern in one.families.split("|"))
    return named and who == one.made_by and one.labels.items() <= dict(labels).items()


def test_series_are_those_of_apache_s_broker_but_for_known_differences(
    both: dict[str, Exposed],
) -> None:
    """Whole label sets, so that a value in the wrong place shows as well."""
    surprising, explained = [], set[int]()
    for who, family, labels in found(both):
        why = [n for n, one in enumerate(DIFFERENCES) if explains(one, who, family, labels)]
        explained.update(why)
        if not why:
            surprising.append((who, family, dict(labels)))
    assert surprising == []
    gone = [one for number, one in enumerate(DIFFERENCES) if number not in explained]
    assert gone == [], "a known difference is gone"


def test_comparison_covers_all_values_of_enumerated_labels(both: dict[str, Exposed]) -> None:
    expected = {
        "consume_mode": {"push", "pull", "pop"},
        "message_type": {"normal", "fifo", "delay"},
        "is_system": {"true", "false"},
        "is_long_polling": {"true", "false"},
        "invocation_status": {"success", "failure"},
        "language": {"python", "go"},
        "version": {"v5_4_4", "v4_9_3"},
    }
    for exposed in both.values():
        values: dict[str, set[str]] = {}
        for labels in (dict(one) for series in exposed.values() for one in series):
            assert IDENTITY.items() <= labels.items()
            for name, value in labels.items():
                values.setdefault(name, set()).add(value)
        assert {name: values[name] for name in expected} == expected
