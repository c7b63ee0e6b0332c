"""Tests the verdict of the soak run on made-up records. No server runs here."""

import json
import random
import xml.etree.ElementTree as ET
from collections import Counter
from contextlib import nullcontext
from types import SimpleNamespace

import pytest
import trio
from trio.testing import MockClock

from broker_trio.client.errors import ClientError
from broker_trio.ops.ledger.report import Report
from tests.bench.soak.chores import remove_divergent_tails
from tests.bench.soak.load import note_report
from tests.bench.soak.plateau import judge_trends
from tests.bench.soak.record import Sample, SoakFailed, SoakRecord
from tests.bench.soak.report import list_lines, save
from tests.bench.soak.samples import measure_directory
from tests.bench.soak.schedule import CYCLE_S
from tests.bench.soak.servers import ServerLog
from tests.bench.soak.verdict import INGREDIENTS, judge_run
from tests.bench.soak.visitors import UNDONE_S_MAX, Visitors

HOUR_S = 3_600
NAMESERVER, SURVIVOR, VICTIM = "nameserver-1", "broker-a/1", "broker-a/2"
LEVELS = {"memory_mb": 60, "descriptors": 70, "files": 100, "disk_mb": 8}
LEAKS_AN_HOUR = {"memory_mb": 4, "descriptors": 15, "files": 20, "disk_mb": 4}


def samples_of(server, seconds=2 * HOUR_S, *, life_s=None, **added):
    """Each figure warms up, swings with the cycle, and has noise. `added` are functions of time."""
    noise = random.Random(0)
    samples = []
    for at_s in range(0, seconds + 1, 11):
        share = min(1, 0.5 + at_s / 600) + 0.1 * (at_s % CYCLE_S / CYCLE_S)
        figures = {
            name: level * (share + noise.uniform(0, 0.02)) + added.get(name, lambda _: 0)(at_s)
            for name, level in LEVELS.items()
        }
        samples.append(Sample(at_s, server, at_s // life_s if life_s else 0, **figures))
    return samples


def record_of(seconds=2 * HOUR_S, **replaced):
    """A run in which all went well, but for the servers whose samples are replaced."""
    samples = {
        "nameserver": samples_of(NAMESERVER, seconds),
        "survivor": samples_of(SURVIVOR, seconds),
        "victim": samples_of(VICTIM, seconds, life_s=CYCLE_S),
        "survivor_of_three": samples_of("broker-b/1", seconds),
        "second_of_three": samples_of("broker-b/2", seconds, life_s=2 * CYCLE_S),
        "third_of_three": samples_of("broker-b/3", seconds, life_s=2 * CYCLE_S),
    } | replaced
    counts = Counter({name: seconds // cycle_s for name, cycle_s in INGREDIENTS.items()})
    return SoakRecord(seconds, [one for each in samples.values() for one in each], counts)


def list_growing(samples):
    return [trend.figure for trend in judge_trends(samples) if trend.state == "growing"]


def test_plateau_after_a_warm_up_passes():
    verdict = judge_run(record_of())
    assert (verdict.result, verdict.findings, verdict.doubts) == ("pass", [], [])


@pytest.mark.parametrize("figure", LEVELS)
def test_steady_leak_is_found_in_its_figure_alone(figure):
    leak = {figure: lambda at_s: LEAKS_AN_HOUR[figure] * at_s / HOUR_S}
    assert list_growing(samples_of(SURVIVOR, **leak)) == [figure]


@pytest.mark.parametrize(
    "leak",
    [lambda at_s: 2 * (at_s // 1_500), lambda at_s: max(0, at_s - 5_000) / 200],
    ids=["in steps", "from late on"],
)
def test_uneven_leak_is_found(leak):
    assert list_growing(samples_of(SURVIVOR, memory_mb=leak)) == ["memory_mb"]


@pytest.mark.parametrize(
    "added",
    [lambda at_s: 20 * (at_s > 3_500), lambda at_s: 200 * (at_s > 7_100)],
    ids=["one early step", "a peak at the end"],
)
def test_growth_that_does_not_go_on_is_no_leak(added):
    assert list_growing(samples_of(SURVIVOR, memory_mb=added)) == []


def test_leak_fails_the_run_and_names_its_server():
    leaking = samples_of(NAMESERVER, descriptors=lambda at_s: at_s / 60)
    verdict = judge_run(record_of(nameserver=leaking))
    assert verdict.result == "fail"
    (finding,) = verdict.findings
    assert finding.startswith("nameserver-1 keeps growing (descriptors)")


def test_leak_that_restarts_hide_does_not_pass():
    restarted = samples_of(SURVIVOR, life_s=600, memory_mb=lambda at_s: at_s % 600 / 10)
    verdict = judge_run(record_of(survivor=restarted))
    assert verdict.result == "inconclusive"
    assert "broker-a/1 has too few samples to judge (memory, MB)" in verdict.doubts


def test_files_of_the_killed_replica_are_judged_across_its_restarts():
    assert list_growing(samples_of(VICTIM, life_s=CYCLE_S, files=lambda at_s: at_s / 60)) == [
        "files"
    ]


@pytest.mark.parametrize("kept", [slice(0), slice(None, None, 100)], ids=["none", "few"])
def test_server_without_enough_samples_does_not_pass(kept):
    assert judge_run(record_of(nameserver=samples_of(NAMESERVER)[kept])).result == "inconclusive"


def test_short_run_says_so_instead_of_passing():
    verdict = judge_run(record_of(240))
    assert verdict.result == "inconclusive"
    assert verdict.doubts == ["4 min is too short to judge growth, which needs more than 18 min"]


def test_twenty_minutes_give_a_verdict_as_the_help_says():
    assert judge_run(record_of(1_200)).result == "pass"


def test_ingredient_that_stopped_happening_fails_the_run():
    record = record_of()
    record.counts["segments deleted by broker-a/2"] = 3
    verdict = judge_run(record)
    assert verdict.result == "fail"
    assert verdict.findings == ["segments deleted by broker-a/2: 3, expected at least 40"]


def test_run_in_which_most_visitors_fail_does_not_pass():
    record = record_of()
    record.counts["visits failed"] = 1_000
    assert judge_run(record).result == "fail"


@pytest.mark.parametrize(
    "what",
    [
        "learners that replaced a killed slave",
        "learners that replaced a killed master",
        "killed replicas that returned as the learner",
        "messages verified",
    ],
)
def test_pair_does_not_make_up_for_what_the_set_of_three_never_did(what):
    record = record_of(1_800)
    record.count("broker-a", what, record.counts.pop(f"broker-b: {what}"))
    verdict = judge_run(record)
    assert verdict.result == "fail"
    assert verdict.findings == [f"broker-b: {what}: 0, expected at least 5"]


@pytest.mark.parametrize("server", ["survivor_of_three", "second_of_three", "third_of_three"])
def test_run_without_samples_of_one_of_three_does_not_pass(server):
    assert judge_run(record_of(**{server: []})).result == "inconclusive"


@pytest.mark.parametrize("name", ["broker-a", "broker-b"])
def test_consumer_that_stalls_fails_the_run(name):
    record = record_of()
    record.count(name, "messages acknowledged", 720_000)
    record.count(name, "messages consumed", 360_000)
    assert judge_run(record).result == "fail"


def test_lost_message_stops_the_run_and_is_named():
    report = Report(verdict="fail", reasons=["1 lost"])
    report.lost.add("w #7")
    with pytest.raises(SoakFailed, match="round-3 fails: 1 lost, such as w #7"):
        note_report(SoakRecord(), "broker-a", "round-3", report, 100)


def test_finding_fails_even_a_short_run():
    record = record_of(240)
    record.findings.append("1 lost")
    assert judge_run(record).result == "fail"


def test_messages_that_retention_deleted_unread_do_not_count_as_verified():
    record = record_of()
    before = record.total("messages verified")
    report = Report(reasons=["its queue begins behind it by now"])
    note_report(record, "broker-a", "round-3", report, 100)
    assert record.total("messages verified") == before
    assert judge_run(record).result == "inconclusive"


def test_removal_of_divergent_tails_hides_no_other_file(tmp_path):
    assert remove_divergent_tails(tmp_path) == 0
    (tmp_path / "divergent").mkdir()
    for name in ("divergent/100-200.log", "divergent/leaked.tmp", "leaked.log"):
        (tmp_path / name).touch()
    assert remove_divergent_tails(tmp_path) == 1
    assert sorted(path.name for path in tmp_path.rglob("*.*")) == ["leaked.log", "leaked.tmp"]


def append(path, text):
    with path.open("a") as file:
        file.write(text)


def restored(*topics):
    return f"level=warning event=topics.restored topics={list(topics)}\n"


def test_restored_topic_in_a_log_is_a_finding_and_a_restored_slave_is_not(tmp_path):
    path = tmp_path / "out.log"
    log = ServerLog(path)
    append(path, "level=info event=pair.restored\nlevel=warning event=topics.res")
    log.check()
    append(path, "tored topics=['visitor-7']\nlevel=info\n")
    with pytest.raises(SoakFailed, match="visitor-7"):
        log.check()


def test_only_an_unconfirmed_deletion_may_be_undone(tmp_path):
    path = tmp_path / "out.log"
    path.write_text(restored("visitor-7"))
    ServerLog(path).check({"visitor-7"})
    with pytest.raises(SoakFailed):
        ServerLog(path).check({"visitor-70", ""})
    path.write_text(restored("visitor-6", "visitor-7"))
    with pytest.raises(SoakFailed):
        ServerLog(path).check({"visitor-7"})


def test_killed_replica_may_undo_only_the_deletion_that_its_kill_met(tmp_path):
    path = tmp_path / "out.log"
    log = ServerLog(path)
    log.unconfirmed_at_kill = {"visitor-7"}
    append(path, restored("visitor-7"))
    log.check()
    append(path, restored("visitor-8"))
    with pytest.raises(SoakFailed, match="visitor-8"):
        log.check()


class OneTopic:
    """Stands for the servers and their topics. `outcomes` says what each deletion does."""

    NAME = "visitor-7"

    def __init__(self, path, outcomes):
        path.touch()
        self._path = path
        self._outcomes = list(outcomes)
        self._exists = True
        self.check_logs = ServerLog(path).check

    async def names(self, system=False):
        return [self.NAME] if self._exists and system else []

    async def delete(self, topic, accept_loss):
        outcome = self._outcomes.pop(0)
        if outcome == "hangs":
            await trio.sleep_forever()
        if outcome == "undone":
            self.restore()
        self._exists = outcome == "undone"
        if outcome != "confirmed":
            raise ClientError("no response")

    def restore(self):
        append(self._path, restored(self.NAME))


@pytest.mark.parametrize(
    ("outcomes", "seconds", "may_return"),
    [
        (["confirmed"], 60, False),
        (["hangs"], 60, True),
        (["undone", "confirmed"], 60, False),
        (["done without a response"], 60, True),
        (["done without a response"], UNDONE_S_MAX + 60, False),
    ],
)
def test_topic_may_return_only_while_its_deletion_is_in_doubt(
    tmp_path, outcomes, seconds, may_return
):
    cluster, record = OneTopic(tmp_path / "out.log", outcomes), SoakRecord()
    mq = SimpleNamespace(admin=SimpleNamespace(topics=cluster, groups=cluster))

    async def sweep():
        with trio.move_on_after(seconds):
            await Visitors(cluster, record).sweep(mq)

    trio.run(sweep, clock=MockClock(autojump_threshold=0))
    cluster.check_logs(record.unconfirmed_deletions)
    cluster.restore()
    with nullcontext() if may_return else pytest.raises(SoakFailed, match=cluster.NAME):
        cluster.check_logs(record.unconfirmed_deletions)


def test_results_are_saved_and_printed(tmp_path):
    record = record_of(1_200)
    verdict = judge_run(record)
    save(tmp_path, record, verdict, 100)
    saved = json.loads((tmp_path / "soak.json").read_text())
    assert (saved["result"], len(saved["samples"])) == ("pass", len(record.samples))
    assert len(ET.parse(tmp_path / "soak.svg").findall(".//{*}polyline")) == 24
    assert list_lines(record, verdict)[-1] == "PASS after 20 min"


def test_queues_of_a_visitor_count_only_once_it_was_swept(tmp_path):
    for topic in ("visitor-1", "%RETRY%visitor-1", "visitor-12"):
        (tmp_path / topic / "0").mkdir(parents=True)
    counts = [measure_directory(tmp_path, unswept)[0] for unswept in ({1, 12}, {1}, set())]
    assert counts == [0, 2, 6]
