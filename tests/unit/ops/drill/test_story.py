"""A drill's reports can be read without knowing the product, and claim only what was observed."""

from typing import get_args

import pytest

from broker_trio.ops.drill.catalogue import BY_NAME, Do
from broker_trio.ops.drill.checks import CHECK_TEXTS
from broker_trio.ops.drill.compare import compare
from broker_trio.ops.drill.records import DrillMark
from broker_trio.ops.drill.report import document, markdown, summary
from broker_trio.ops.drill.story import list_events, list_figures, write_story
from broker_trio.ops.drill.verdict import Directory, outcome_of
from broker_trio.ops.drill.wording import STEP_TEXTS
from tests.unit.ops.drill.drills import FAULT_S, HEALED_S, ONE, TWO, Made, run_of
from tests.unit.ops.ledger.ledgers import Drill, sound, wall


def test_summary_says_the_test_what_happened_and_the_result():
    made = Made()
    made.marks[2] = DrillMark(at_ms=wall(FAULT_S + 0.1), name="decided", text=f"promote {TWO}")
    assert [" ".join(line.split()) for line in summary(made.run, made.outcome())] == [
        f"Test: Kill the master {ONE} on 127.0.0.1, "
        "while a test client sends 10 messages a second.",
        f'What happened: After 0.10 s, the drill ran the command "promote {TWO}" in place of an '
        "operator.",
        "Sends failed, and recovered 3.21 s after the fault.",
        "None of the 417 acknowledged messages was lost.",
        "All servers were back and in sync 15.00 s after the fault.",
        "Result: The drill passed all 15 checks.",
    ]


@pytest.mark.parametrize(
    ("unread", "row"),
    [
        (set(), "| passed | Acknowledged messages that were lost | none | none |"),
        ({30}, "| FAILED | Acknowledged messages that were lost | none | 1, such as "),
    ],
)
def test_check_says_what_was_required_and_what_was_observed(unread, row):
    made = Made(unread=unread)
    head = "| result | check | required | observed |\n|---|---|---|---|\n"
    assert head + row in markdown(made.run, made.outcome(), [])


def test_messages_that_were_not_read_back_are_not_called_safe():
    made = Made()
    directory = made.directory()
    directory.evidence.readers.clear()
    outcome = outcome_of(directory)
    happened = " ".join(write_story(made.run, outcome).happened)
    assert "a loss cannot be ruled out" in happened
    assert list_figures(outcome)[0][1:] == ("not proved", None)


def test_pair_that_was_healthy_only_for_a_while_is_not_called_in_sync():
    made = Made()
    made.marks.append(DrillMark(at_ms=wall(44), name="not_whole", text="it fell behind"))
    happened = write_story(made.run, made.outcome()).happened
    assert happened[-1] == "The pair was not seen healthy at the end."


def test_timeline_has_only_the_faults_that_were_injected():
    def list_faults(*later_s):
        made = Made(run=run_of("slave_behind"))
        made.marks += [DrillMark(at_ms=wall(at), name="fault") for at in later_s]
        return [event for event in list_events(made.run, made.outcome()) if "Fault" in event[1]]

    first = ("+0.00 s", f"Fault: freeze the slave {TWO} on 127.0.0.1")
    assert list_faults() == [first]
    assert list_faults(25) == [first, ("+5.00 s", f"Fault: kill the master {ONE} on 127.0.0.1")]


def test_short_first_outage_does_not_stand_for_a_long_second_one():
    run = run_of("slave_behind")
    ledger = Drill()
    for second in range(1, 45):
        ledger.attempt(second, second)
        how = "fail" if second == 21 or 30 <= second < 36 else "ok"
        ledger.ends(second, how, 0, second, at=second)
    outcome = outcome_of(Directory(run, Made().marks, [], ledger.evidence()))
    assert outcome.rto_s == 2
    assert "in 2 periods, and last recovered 16.00 s after" in " ".join(summary(run, outcome))
    assert not any("RTO" in figure.name for figure in list_figures(outcome))
    sends = [time for time, text in list_events(run, outcome) if text.startswith("Sends")]
    assert sends == ["+1.00 s", "+2.00 s", "+10.00 s", "+16.00 s"]


def test_recovery_after_the_revert_is_told_and_compared_only_where_it_is_required():
    for drill, is_required in (("disk_full", True), ("kill_master", False)):
        made = Made(run=run_of(drill), outage=(FAULT_S, HEALED_S + 2))
        report = document(made.run, made.outcome())
        assert is_required == ("2.01 s after it was reverted" in " ".join(report["summary"]))
        assert is_required == any("reverting" in one.name for one in compare(report, report))


def test_every_step_and_every_check_has_its_words():
    assert set(STEP_TEXTS) == set(get_args(Do))
    marks = [DrillMark(at_ms=1, name="fault"), DrillMark(at_ms=2, name="healed")]
    marks.append(DrillMark(at_ms=3, name="aborted", text="interrupted"))
    evidence = sound().evidence()
    runs = [run_of(drill, failover_mode="auto", may_degrade=True) for drill in BY_NAME]
    runs.append(run_of("kill_two_masters", failover_mode="auto", learner="broker-a/3"))
    outcomes = [outcome_of(Directory(run, marks, [], evidence)) for run in runs]
    assert {check.name for outcome in outcomes for check in outcome.checks} == set(CHECK_TEXTS)
