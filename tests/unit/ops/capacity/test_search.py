"""The search finds a pair's limit, and the report claims no more than the steps have shown."""

import xml.etree.ElementTree as ET

import pytest

from broker_trio.ops.capacity.plot import draw_plot
from broker_trio.ops.capacity.readings import compare_readings, read_page
from broker_trio.ops.capacity.report import evaluate, summarize
from broker_trio.ops.capacity.run import PairMeasurement
from broker_trio.ops.capacity.safety import (
    LoadedPair,
    LoadedReplica,
    choose_bytes_per_pair,
    compute_room,
)
from broker_trio.ops.capacity.steps import choose_next_rate, compute_planned_rate, find_bounds
from broker_trio.ops.errors import SafetyRefusal
from broker_trio.wire.bodies.facts import HostFacts
from tests.unit.ops.capacity.steps import LIMIT_MS, make_step

MIB = 1 << 20


def search(limit, hiccup_at=None, **of_failed):
    steps = []
    while rate := choose_next_rate(steps, LIMIT_MS):
        is_slow = rate > limit or len(steps) == hiccup_at
        failed = make_step(300, rate=rate, **{"saturation": 0.95, **of_failed})
        steps.append(failed if is_slow else make_step(10, rate=rate))
    return steps


def make_result(steps, name="broker-a", host="a", ended_by="limit"):
    pair = LoadedPair(name, (LoadedReplica(name, f"{host}:10911", "", 0),), True, 1)
    return evaluate(PairMeasurement(pair, steps, ended_by), LIMIT_MS)


@pytest.mark.parametrize("limit", [40, 249, 250, 3_000, 70_000])
@pytest.mark.parametrize("hiccup_at", [None, 0, 2])
def test_search_ends_just_below_the_limit_in_spite_of_one_hiccup(limit, hiccup_at):
    steps = search(limit, hiccup_at)
    capacity, failed = find_bounds(steps, LIMIT_MS)
    assert limit / 1.12 <= capacity <= limit < failed.load.rate
    assert len(steps) <= 18


def test_rate_that_overloaded_the_pair_is_not_tried_again():
    rates = [step.load.rate for step in search(3_000, was_cut_short=True)]
    assert len(set(rates)) == len(rates)


def test_no_rate_is_reported_if_none_passed():
    lines = summarize([make_result(search(0))], LIMIT_MS)
    assert lines[0] == "broker-a: no rate passed"


@pytest.mark.parametrize(("capacity", "planned"), [(0, 0), (31, 22), (1_000, 700), (7_336, 5_100)])
def test_planned_rate_leaves_headroom(capacity, planned):
    assert planned == compute_planned_rate(capacity)


def test_result_is_a_lower_bound_unless_the_pair_was_the_limit():
    found = make_result(search(2_000))
    assert found.headline == "broker-a: plan with 1,400 messages a second"
    ended_early = make_result(search(2_000)[:4], ended_by="bytes")
    assert ended_early.verdict is None
    for result in (ended_early, make_result(search(2_000, generator_lag_ms=150))):
        assert result.headline == "broker-a: plan with at least 1,400 messages a second"


@pytest.mark.parametrize(("host", "has_warning"), [("a", True), ("b", False)])
def test_sum_of_pairs_on_one_host_comes_with_a_warning(host, has_warning):
    results = [make_result(search(2_000)), make_result(search(2_000), "broker-b", host)]
    total = summarize(results, LIMIT_MS)[-1]
    assert total.startswith("together: 2,800 messages a second")
    assert has_warning == ("share no core or disk" in total)


def test_plot_has_a_dot_for_each_step_and_keeps_names_as_text():
    results = [make_result(search(2_000), "<b>&"), make_result(search(0)), make_result([])]
    plot = ET.fromstring(draw_plot(results, LIMIT_MS))
    assert len(plot.findall(".//{*}circle")) == sum(len(one.measurement.steps) for one in results)
    assert plot.find(".//{*}text").text == "<b>&: plan with 1,400 messages a second"


@pytest.mark.parametrize(("free_mib", "room_mib"), [(1_000, 800), (300, 100), (180, 0), (0, 0)])
def test_room_ends_before_the_alert_and_so_before_any_deletion(free_mib, room_mib):
    facts = HostFacts(disk_total=1_000 * MIB, disk_free=free_mib * MIB, disk_limit_ratio=0.85)
    assert compute_room(facts) == pytest.approx(room_mib * MIB, abs=1)


def test_all_pairs_together_take_at_most_half_of_the_smallest_room():
    assert choose_bytes_per_pair({"a": 400 * MIB, "b": 9_000 * MIB}, 500 * MIB) == 100 * MIB
    assert choose_bytes_per_pair({"a": 400 * MIB}, MIB) == MIB
    with pytest.raises(SafetyRefusal, match=r"a disk of b has 60\.0 MiB left"):
        choose_bytes_per_pair({"a": 400 * MIB, "b": 60 * MIB}, MIB)


def make_page(cpu_s, quick, slow):
    name = "brokertrio_store_flush_duration_seconds_bucket"
    counts = {"0.001": quick, "0.1": quick, "0.2": quick + slow, "+Inf": quick + slow}
    lines = [f'{name}{{cluster="c",le="{bound}"}} {count}' for bound, count in counts.items()]
    return "\n".join([*lines, f"process_cpu_seconds_total {cpu_s}", "other 1"])


@pytest.mark.parametrize(("slow", "low_ms", "high_ms"), [(0, 0.5, 1), (1, 100, 200)])
def test_one_long_flush_of_a_step_counts_and_those_before_the_step_do_not(slow, low_ms, high_ms):
    before = read_page(make_page(10, 100, 500), at_s=20)
    figures = compare_readings(before, read_page(make_page(14, 4_100, 500 + slow), at_s=25))
    assert figures.cpu_ratio == 0.8
    assert low_ms <= figures.flush_ms <= high_ms
