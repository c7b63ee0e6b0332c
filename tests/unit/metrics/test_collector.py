"""Tests which series the metrics page has, in which order, and which are left out."""

import pathlib
import shutil
import subprocess
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from os import environ

import pytest
import trio
from prometheus_client.parser import text_string_to_metric_families

from broker_trio.metrics.catalogue import CATALOGUE, READ_BY_ALERTS, by_name, exposed, rank_of
from broker_trio.metrics.collector import (
    PAUSE,
    STEP_LINES,
    Distribution,
    Identity,
    MetricsCollector,
    Sample,
    sample,
    zero_of,
)
from broker_trio.metrics.exposition import Exposition
from broker_trio.metrics.families import MetricKind
from broker_trio.runtime.histogram import PUT_SECONDS, Histogram
from grafana.src.alerts import ALERTS
from grafana.src.recording import RECORDING

BROKER = Identity("c", "broker", "a")
IN = "rocketmq_messages_in_total"


def messages_in(topics: Iterable[str]) -> Callable[[], Iterator[Sample]]:
    return lambda: (sample(IN, 7, topic, "NORMAL", "false") for topic in topics)


def everything() -> Iterator[Sample]:
    """One label set of each family that a broker exposes."""
    for family in exposed("broker"):
        if not family.identity or family.name.startswith("brokertrio_metrics_"):
            continue
        labels = family.known[0] if family.known else ("x",) * len(family.labels)
        if family.kind is MetricKind.HISTOGRAM:
            yield sample(family.name, Histogram(family.buckets), *labels)
        else:
            yield sample(family.name, 1, *labels)


async def page_of(collector: MetricsCollector) -> str:
    return (await Exposition(collector).page()).decode()


def series_of(text: str, name: str) -> dict[tuple[tuple[str, str], ...], float]:
    return {
        tuple(sorted(s.labels.items())): s.value
        for family in text_string_to_metric_families(text)
        for s in family.samples
        if s.name == name
    }


async def test_the_page_parses_and_holds_only_catalogued_families() -> None:
    """Each family of the page is in the catalogue, with its type, its help and its labels."""
    text = await page_of(MetricsCollector(BROKER, [everything]))
    for parsed in text_string_to_metric_families(text):
        name = parsed.name + ("_total" if parsed.type == "counter" else "")
        family = CATALOGUE[name]
        assert parsed.type == family.kind.value
        for line in parsed.samples:
            assert set(line.labels) - {"le"} == set(family.label_names)


async def test_families_are_contiguous_with_one_head_each() -> None:
    """One `# TYPE` a name, and all its lines before the next one, whatever the pieces were."""
    topics = [f"t{number}" for number in range(1_200)]
    text = await page_of(MetricsCollector(BROKER, [messages_in(topics), everything]))
    heads = [line.split()[2] for line in text.splitlines() if line.startswith("# TYPE")]
    assert len(heads) == len(set(heads))
    lines = [line.split("{")[0] for line in text.splitlines() if line.startswith(f"{IN}{{")]
    assert len(lines) == 1_201
    begin = text.index(f"# TYPE {IN}")
    end = text.index("# HELP", begin)
    assert text[begin:end].count(f"\n{IN}{{") == 1_201


async def test_no_created_series_and_no_timestamps() -> None:
    """`_created` doubles every counter, and a timestamp hides that a server is dead."""
    text = await page_of(MetricsCollector(BROKER, [everything]))
    assert "_created" not in text
    assert all(len(s.rsplit("} ")[-1].split()) == 1 for s in text.splitlines() if "{" in s)


async def test_a_series_vanishes_with_its_object() -> None:
    """What a source no longer yields is not on the next page."""
    topics = ["orders", "bills"]
    collector = MetricsCollector(BROKER, [messages_in(topics)])
    assert len(series_of(await page_of(collector), IN)) == 2
    topics.remove("orders")
    (labels,) = series_of(await page_of(collector), IN)
    assert ("topic", "bills") in labels


async def test_known_label_sets_are_there_before_their_first_event() -> None:
    """`rate()` sees the first refusal because its 0 was there before."""
    text = await page_of(MetricsCollector(BROKER, []))
    refused = series_of(text, "brokertrio_store_refused_total")
    assert len(refused) == 7
    assert set(refused.values()) == {0.0}
    assert "brokertrio_store_put_duration_seconds_count" in text


def test_a_source_may_pause_where_it_has_nothing_to_show() -> None:
    """The event loop has its turn, and the page is the same."""

    def slow() -> Iterator[Sample]:
        for _ in range(10):
            yield PAUSE
        yield sample(IN, 7, "orders", "normal", "false")

    paused, quick = (MetricsCollector(BROKER, [one]) for one in (slow, messages_in(["orders"])))
    steps = [sum(1 for _ in collector.steps()) for collector in (paused, quick)]
    assert steps[0] == steps[1] + 10
    assert paused.series == quick.series


@pytest.mark.parametrize("series_max", [50_000, 5_000])
def test_no_step_frees_many_samples(series_max: int) -> None:
    """Samples on the page and samples past the limit go in small steps, in old and new scrapes."""
    freed = 0

    class Counted(float):
        def __del__(self) -> None:
            nonlocal freed
            freed += 1

    def many() -> Iterator[Sample]:
        return (sample(IN, Counted(), f"t{n}", "normal", "false") for n in range(10_000))

    collector = MetricsCollector(BROKER, [many], series_max=series_max)
    for scrape in (1, 2):
        most, before = 0, freed
        for _ in collector.steps():
            most, before = max(most, freed - before), freed
        assert max(most, freed - before) <= 2 * STEP_LINES
        assert freed == scrape * 10_000


async def test_a_histogram_becomes_cumulative_buckets() -> None:
    """Buckets add up, `+Inf` equals the count, and the sum is the sum."""
    histogram = Histogram(PUT_SECONDS)
    for value in (0.0004, 0.002, 60.0):
        histogram.observe(value)
    name = "brokertrio_store_put_duration_seconds"
    text = await page_of(MetricsCollector(BROKER, [lambda: [sample(name, histogram)]]))
    buckets = series_of(text, f"{name}_bucket")
    by_le = {dict(labels)["le"]: value for labels, value in buckets.items()}
    assert (by_le["0.0005"], by_le["0.0025"], by_le["10.0"], by_le["+Inf"]) == (1, 2, 2, 3)
    assert list(series_of(text, f"{name}_count").values()) == [3]
    assert list(series_of(text, f"{name}_sum").values()) == [pytest.approx(60.0024)]


async def test_past_the_limit_newcomers_are_left_out_and_counted_once() -> None:
    """Series that were there stay; a newcomer is dropped at each scrape and counted once."""
    empty = MetricsCollector(BROKER, [])
    await page_of(empty)
    topics = ["a"]
    collector = MetricsCollector(BROKER, [messages_in(topics)], series_max=empty.series + 1)
    await page_of(collector)
    topics.insert(0, "new")
    for _ in range(2):
        kept = series_of(await page_of(collector), IN)
        assert [dict(labels)["topic"] for labels in kept] == ["a"]
        assert collector.dropped_series == 1
    topics.remove("a")
    (labels,) = series_of(await page_of(collector), IN)
    assert dict(labels)["topic"] == "new"


async def test_a_flood_of_label_sets_leaves_known_ones_their_place() -> None:
    """Whatever topics come first, the page has its zeros, and no line beyond the limit."""
    empty = MetricsCollector(BROKER, [])
    await page_of(empty)
    flood = messages_in(f"t{number}" for number in range(1_000))
    collector = MetricsCollector(BROKER, [flood], series_max=empty.series + 10)
    text = await page_of(collector)
    assert len(series_of(text, IN)) == 10
    assert len(series_of(text, "brokertrio_store_refused_total")) == 7
    assert (collector.series, collector.dropped_series) == (empty.series + 10, 990)


def test_every_group_keeps_its_lag_when_topics_have_filled_the_page() -> None:
    """The same shares as 10,000 topics and 5,000 groups have of 50,000 series."""
    empty = MetricsCollector(BROKER, [])
    list(empty.steps())
    sizes = zero_of(by_name(exposed("broker"))["rocketmq_message_size"])
    groups: list[str] = []

    def samples() -> Iterator[Sample]:
        for number in range(100):
            yield Sample("rocketmq_message_size", sizes, (f"t{number}", "normal", "false"))
            yield Sample(IN, 1, (f"t{number}", "normal", "false"))
        for group in groups:
            yield Sample("brokertrio_consumer_messages", 1, ("t0", group, "done"))
            yield Sample("rocketmq_consumer_lag_messages", 1, ("t0", group, "false", "false"))
        if groups:
            yield Sample("brokertrio_may_write", 1)

    collector = MetricsCollector(BROKER, [samples], series_max=empty.series + 500)
    list(collector.steps())
    groups += [f"g{number}" for number in range(50)]
    counts = Counter(one.name for metric in collector.collect() for one in metric.samples)
    assert (counts["rocketmq_consumer_lag_messages"], counts[IN]) == (50, 100)
    assert (counts["brokertrio_consumer_messages"], counts["brokertrio_may_write"]) == (50, 1)
    assert 0 < counts["rocketmq_message_size_count"] < 100
    assert collector.series <= empty.series + 500


def test_what_alerts_read_ranks_before_what_only_dashboards_read() -> None:
    rules = " ".join(rule.expr for rule in (*ALERTS, *RECORDING))
    growing = [family.name for family in exposed("broker") if rank_of(family)]
    assert {name for name in growing if name in rules} == set(READ_BY_ALERTS)


@pytest.mark.parametrize(
    ("wrong", "message"),
    [
        (Sample("brokertrio_made_up_total", 1), "not in the catalogue"),
        (Sample("brokertrio_ns_topics", 1), "not in the catalogue of this process"),
        (Sample(IN, 1, ("only one",)), "labels"),
        (Sample("rocketmq_pop_revive_lag_milliseconds", 1, ("t",)), "not in the catalogue"),
    ],
)
async def test_a_sample_outside_the_catalogue_is_an_assertion(wrong: Sample, message: str) -> None:
    """Undocumented families, foreign ones, later ones and wrong labels never reach a page."""
    collector = MetricsCollector(BROKER, [lambda: [wrong]])
    with pytest.raises(AssertionError, match=message):
        await page_of(collector)


async def test_one_label_set_twice_is_an_assertion() -> None:
    """Two values for one series would make the page invalid."""
    collector = MetricsCollector(BROKER, [messages_in(["a", "a"])])
    with pytest.raises(AssertionError, match="twice"):
        await page_of(collector)


def test_collect_gives_each_family_once() -> None:
    """prometheus-client's own face of the collector joins the pieces again."""
    topics = [f"t{number}" for number in range(1_200)]
    metrics = list(MetricsCollector(BROKER, [messages_in(topics)]).collect())
    names = [metric.name for metric in metrics]
    assert len(names) == len(set(names))
    (family,) = (metric for metric in metrics if metric.name == IN.removesuffix("_total"))
    assert len(family.samples) == 1_200


@pytest.mark.medium
async def test_cancelled_scrape_leaves_the_next_one_complete() -> None:
    """Cancelled at any checkpoint, the next page is the same as without it."""
    topics = [f"t{number}" for number in range(50)]
    collector = MetricsCollector(BROKER, [messages_in(topics), everything])
    exposition = Exposition(collector)
    expected = set(series_of((await exposition.page()).decode(), IN))
    for steps in range(1, 40, 3):
        with trio.CancelScope() as scope:

            async def cancel(count: int = steps, scope: trio.CancelScope = scope) -> None:
                for _ in range(count):
                    await trio.lowlevel.checkpoint()
                scope.cancel()

            async with trio.open_nursery() as nursery:
                nursery.start_soon(cancel)
                await exposition.page()
        assert set(series_of((await exposition.page()).decode(), IN)) == expected


@pytest.mark.parametrize("odd", ['a"b\\c\nd', 'a"b', "a\\nb", "a\nb", "%RETRY%s"])
async def test_labels_are_escaped(odd: str) -> None:
    """Quotes, backslashes and line ends in a label's value come back as they were."""
    text = await page_of(MetricsCollector(BROKER._replace(cluster=odd), [messages_in([odd])]))
    (labels,) = series_of(text, IN)
    assert (dict(labels)["topic"], dict(labels)["cluster"]) == (odd, odd)


def test_a_distribution_has_one_count_more_than_bounds() -> None:
    """A source whose bounds differ from the catalogue's is an assertion, not a wrong graph."""
    wrong = Sample("brokertrio_store_put_duration_seconds", Distribution((1, 2), 3.0))
    with pytest.raises(AssertionError):
        list(MetricsCollector(BROKER, [lambda: [wrong]]).collect())


# promtool objects to RocketMQ's units and to counters named after throughput; nothing of ours.
ALLOWED = ("rocketmq_",)


@pytest.mark.slow
async def test_promtool_accepts_the_page(tmp_path: pathlib.Path) -> None:
    """`promtool check metrics` objects to RocketMQ's own names only."""
    promtool = shutil.which("promtool")
    if promtool is None:
        if environ.get("BROKER_TRIO_REQUIRE_INTEROP") == "1":
            pytest.fail("promtool is not on PATH (Debian package prometheus)")
        pytest.skip("promtool is not on PATH (Debian package prometheus)")
    text = await page_of(MetricsCollector(BROKER, [everything]))
    done = await trio.to_thread.run_sync(
        lambda: subprocess.run(
            [promtool, "check", "metrics"], input=text, capture_output=True, text=True, check=False
        )
    )
    objections = [line for line in done.stderr.splitlines() if line.strip()]
    assert [line for line in objections if not line.startswith(ALLOWED)] == []
