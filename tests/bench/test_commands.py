"""The benchmark of commands misses none, and times none that has not done its work."""

import click
import pytest

from broker_trio.cli.main import cli
from broker_trio.console.site import PAGES, WITHOUT_SESSION
from tests.bench.benchmarks.commands.cases import CASES, SCRAPE, Case, choose_cases
from tests.bench.benchmarks.commands.left_out import LEFT_OUT
from tests.bench.benchmarks.commands.timing import INCOMPLETE, CaseFailed, check_output
from tests.docs.commands_page import commands

EXPORT = Case("dlq export", shows="^{letters} letters", lists=(r"item-\d+", "letters"))


def test_every_command_and_page_is_timed_or_has_a_reason():
    names = [name for name, one in commands(cli) if not isinstance(one, click.Group)]
    listed = [*{case.subject for case in CASES if case is not SCRAPE}, *LEFT_OUT]
    assert sorted(listed) == sorted([*names, *PAGES, *WITHOUT_SESSION])


def test_each_case_has_its_own_title_and_a_check_and_runs_after_what_it_needs():
    earlier = set()
    for case in CASES:
        assert case.title not in earlier
        assert case.shows or case.lists, case.title
        assert not case.needs or case.needs in earlier, case.title
        earlier.add(case.title)


def test_chosen_case_brings_those_that_it_needs():
    titles = [case.title for case in choose_cases(["ledger check", "dlq exp"])]
    assert titles == ["dlq export", "ledger write", "ledger read", "ledger check"]


@pytest.mark.parametrize(
    "output",
    [
        "1 letters: item-0 item-1",
        "2 letters: item-0 item-0",
        "2 letters: item-0 item-1 item-2",
        f"2 letters: item-0 item-1. {INCOMPLETE}",
    ],
)
def test_output_that_shows_other_work_fails_its_case(output):
    check_output(EXPORT, "2 letters: item-0 item-1", {"letters": 2})
    with pytest.raises(CaseFailed):
        check_output(EXPORT, output, {"letters": 2})
