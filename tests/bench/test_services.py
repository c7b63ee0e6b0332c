"""The benchmark of ordinary services runs, and its pages show what was measured."""

import shutil
import xml.etree.ElementTree as ET

import pytest

from tests.bench import peers, services
from tests.bench.services_page import APACHE, CALM, FLOODED, LATENCIES, OURS, USUAL, Point, Stage
from tests.interop.cache import give_up


def point(rate, share=0.0, sides=(OURS, APACHE)):
    def rounds(factor):
        figures = {"per_second": 1_290, "broker_us": 100, "master_us": 70}
        figures |= {"kernel_us": 30, "client_us": 120}
        figures |= dict.fromkeys(LATENCIES, 2 + rate / 100)
        return [{key: value * factor * n for key, value in figures.items()} for n in (9, 1, 0.5)]

    runs = dict(zip(sides, (rounds(2), rounds(1)), strict=True))
    return Point(USUAL, rate, share, runs, {OURS: 50, APACHE: 900})


def test_pages_get_the_medians_and_keep_earlier_stages(tmp_path):
    for name in ("benchmarks/README.md", "operating/capacity.md"):
        (tmp_path / name).parent.mkdir()
        shutil.copy(peers.ROOT / "docs" / name, tmp_path / name)
    mode = Stage("two cores", 3, 0.0, [point(0), point(300), point(600, 0.5)])
    services.save({"deployed": mode}, tmp_path)
    services.save({"quota": Stage("one", 3, 0.5, [point(300, sides=(FLOODED, CALM))])}, tmp_path)
    page = (tmp_path / "benchmarks/README.md").read_text()
    assert "| highest rate, messages/s | 2,580 / 1,290 (2.00) |" in page
    assert "| … of that in the kernel, µs | 60 / 30 (0.50) |" in page
    assert "| at half of Apache's highest rate: send, p99, ms | 16.0 / 8.0 (0.50) |" in page
    assert "| delivery, p50, ms | 10.0 / 5.0 (0.50) |" in page
    assert "| **plan with** | **1,200** |" in (tmp_path / "operating/capacity.md").read_text()
    plot = ET.parse(tmp_path / "benchmarks/services.svg")
    assert len(plot.findall("{*}polyline")) == 8


@pytest.mark.bench
def test_a_flood_of_the_java_client_is_refused_by_its_quota_and_others_are_served():
    if reason := peers.missing():
        give_up(reason)
    (flooded,) = services.main(["--only", "quota", "--trial"])["quota"].points[0].runs[FLOODED]
    assert min(flooded["flood_stored"], flooded["flood_refused"], flooded["messages"]) > 0
