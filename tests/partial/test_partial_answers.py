"""A partial answer never looks whole.

That holds for every command and console page that reads the cluster: with a pair frozen, with a
pair gone from the routes, and with more results than its limit.
"""

import json
import re
import shlex
from collections.abc import Iterator
from ipaddress import ip_address
from typing import NamedTuple
from unittest import mock

import click
import pytest

from broker_trio.cli.main import cli
from broker_trio.console.site import PAGES
from broker_trio.ops.views.tracking import MAY_WAIT
from playbooks.plugins.module_utils.rmq_cli import Cli
from tests.docs.commands_page import commands
from tests.guards.exceptions import LOSES_NOTHING
from tests.guards.stage import MASTER, SINGLE, SLAVE, Stage, address_of, kill
from tests.guards.ways import OnStage
from tests.partial.readings import FROM_ROUTES, NOT_RUN, ON_B, READINGS, Reading
from tests.partial.two_brokers import MESSAGES, freeze_pair, open_two_brokers
from tests.unit.client.admin.cluster import Running
from tests.unit.console.served import served

NEED_THE_PAIR = {"message get"}  # Also after its drain, because the message was on it.
COMMANDS = [one for one in READINGS if not one.is_page]
FEW = 4  # of each thing: below every limit


def test_every_reading_command_and_page_is_run_or_has_a_reason() -> None:
    """tests/guards has a row for each command, and so knows those that only read."""
    names = {name for name, one in commands(cli) if not isinstance(one, click.Group)}
    reading = {name for name in names if LOSES_NOTHING.get(name) == "it only reads"}
    pages = {route for route in PAGES if route.startswith("GET ")}
    listed = [*{one.subject for one in READINGS}, *NOT_RUN]
    assert sorted(listed) == sorted({*reading, *pages, "consume", "verify", "status"})


class Shown(NamedTuple):
    """`warning` is what stands out: stderr, a page's frame, or all that a failure says."""

    text: str
    warning: str
    is_success: bool
    has_next_page: bool = False

    @property
    def items(self) -> int:
        return len(set(re.findall(r"item-\d+", self.text)))


def show(stage: Stage, reading: Reading, *more: str) -> Shown:
    if reading.is_page:
        return stage.do(lambda cluster: visit(cluster, reading.line))
    result = stage.run(*shlex.split(reading.line), "--timeout", "30", *more, code=None)
    assert result.exception is None or isinstance(result.exception, SystemExit), result.exception
    assert result.exit_code != 2, result.output
    warning = result.output if reading.may_fail else result.stderr
    return Shown(result.stdout, warning, result.exit_code == 0)


async def visit(cluster: Running, path: str) -> Shown:
    async with served(cluster.rocketmq) as web:
        page = await web.get(path)
    assert "has a defect" not in page.text
    if page.status != 200:
        return Shown(page.text, page.text, is_success=False)
    warning = " ".join(page.all(r"This page is incomplete(.*?)</div>"))
    return Shown(page.text, warning, not warning, has_next_page=bool(page.next))


def for_each(readings: list[Reading]) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("reading", readings, ids=lambda reading: reading.line)


@pytest.fixture(scope="class")
def few(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stage]:
    with open_two_brokers(tmp_path_factory.mktemp("partial"), count=FEW) as stage:
        yield stage


@pytest.mark.slow
class TestHealthy:
    @for_each([one for one in READINGS if not one.may_fail])
    def test_whole_answer_is_a_success(self, few: Stage, reading: Reading) -> None:
        """Otherwise the failures below would prove nothing."""
        shown = show(few, reading)
        assert shown.is_success, shown.warning
        assert not reading.items or shown.items == FEW, shown.text


def check_pair_is_named(stage: Stage, reading: Reading) -> None:
    shown = show(stage, reading)
    assert not shown.is_success, shown.text
    assert MASTER in shown.warning
    if not (reading.is_page or reading.may_fail):
        lines = show(stage, reading, "--json").text.splitlines()
        assert not lines or MASTER in json.dumps(json.loads(lines[-1])["incomplete"])


LOOKUPS = ["message get", "message track", "message resend --group billing --dry-run"]


def check_absence_is_not_claimed(stage: Stage, line: str) -> str:
    """Look for a message of the pair, and return the error."""
    shown = show(stage, Reading(line))
    *lacks, error, advice = shown.warning.splitlines()
    assert not shown.is_success
    assert any(one.startswith(f"incomplete: {MASTER}") for one in lacks), shown.warning
    assert error.startswith("error: cannot "), shown.warning
    assert advice.startswith(" next: broker-trio status")
    return error


def check_unique_key_may_exist(stage: Stage) -> None:
    for lookup in LOOKUPS:
        check_absence_is_not_claimed(stage, f"{lookup} {ON_B} --topic orders")
    # With a trace, `track` has something to print although it does not find the message.
    step = {"at_ms": 0, "event": "sent", "topic": "orders"}
    step |= dict.fromkeys(("group", "attempt", "took_ms", "client"))
    with mock.patch("broker_trio.ops.views.tracking.steps_of", return_value=([step], None)):
        shown = show(stage, Reading("message track", ON_B))
    assert "sent" in shown.text
    assert MAY_WAIT not in shown.text
    assert "next: broker-trio status" in shown.warning


@pytest.fixture(scope="class")
def frozen(few: Stage) -> Iterator[Stage]:
    with freeze_pair(few):
        yield few


@pytest.mark.slow
class TestFrozen:
    @for_each([one for one in READINGS if one.line not in FROM_ROUTES])
    def test_frozen_pair_is_named(self, frozen: Stage, reading: Reading) -> None:
        check_pair_is_named(frozen, reading)

    def test_message_of_the_pair_is_not_called_absent(self, frozen: Stage) -> None:
        check_unique_key_may_exist(frozen)


@pytest.fixture(scope="class")
def without_master(few: Stage) -> Stage:
    few.do(kill(MASTER))
    return few


@pytest.fixture(scope="class")
def gone(without_master: Stage) -> Stage:
    without_master.do(kill(SLAVE))
    return without_master


@pytest.mark.slow
class TestWithoutMaster:
    @for_each([one for one in COMMANDS if not one.needs_master])
    def test_pair_whose_slave_answers_is_not_missing(
        self, without_master: Stage, reading: Reading
    ) -> None:
        shown = show(without_master, reading)
        assert shown.is_success, shown.warning
        assert not reading.items or shown.items == FEW, shown.text


@pytest.mark.slow
class TestGone:
    @for_each(READINGS)
    def test_pair_that_left_the_routes_is_named(self, gone: Stage, reading: Reading) -> None:
        check_pair_is_named(gone, reading)

    def test_message_of_the_pair_is_not_called_absent(self, gone: Stage) -> None:
        check_unique_key_may_exist(gone)

    @pytest.mark.parametrize("lookup", LOOKUPS)
    def test_offset_id_of_the_pair_is_not_called_foreign(self, gone: Stage, lookup: str) -> None:
        host, _, port = address_of(MASTER).partition(":")
        offset_id = f"{int(ip_address(host)):08X}{int(port):08X}{0:016X}"
        error = check_absence_is_not_claimed(gone, f"{lookup} {offset_id}")
        assert error.endswith(f"the broker at {address_of(MASTER)} is not registered")

    @pytest.mark.parametrize(
        "line", ["message query orders order", "consume orders --from-first --no-commit"]
    )
    def test_messages_of_the_other_broker_are_printed(self, gone: Stage, line: str) -> None:
        assert show(gone, Reading(line)).items == FEW // 2

    def test_playbooks_still_get_the_list_of_brokers(self, gone: Stage) -> None:
        result = Cli(OnStage(gone, program="broker-trio", nameservers=[gone.nameservers])).ask(
            "cluster", "list"
        )
        assert (result.code, [row["broker"] for row in result.data["brokers"]]) == (0, [SINGLE])


@pytest.fixture(scope="class")
def drained(gone: Stage) -> Stage:
    gone.run("cluster", "drain", MASTER, "--yes")
    return gone


@pytest.mark.slow
class TestGivenUp:
    @for_each([one for one in COMMANDS if not one.may_fail and one.subject not in NEED_THE_PAIR])
    def test_drained_pair_fails_no_command(self, drained: Stage, reading: Reading) -> None:
        shown = show(drained, reading)
        assert shown.is_success, shown.warning


@pytest.fixture(scope="class")
def many(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stage]:
    with open_two_brokers(tmp_path_factory.mktemp("partial")) as stage:
        yield stage


@pytest.mark.slow
class TestOverLimit:
    @for_each([one for one in READINGS if one.items])
    def test_cut_list_says_so(self, many: Stage, reading: Reading) -> None:
        shown = show(many, reading)
        is_whole = shown.items == reading.items
        is_sample = reading.sample and reading.sample in shown.text + shown.warning
        assert is_whole or is_sample or shown.has_next_page or not shown.is_success, shown.text

    @pytest.mark.parametrize(
        ("line", "count", "has_note"),
        [
            ("message query orders order --max 500", MESSAGES, False),
            ("message query orders order --max 150", 150, True),
            ("message query orders --since 1h --max 7", 7, True),
            ("timer list --count 7", 7, True),
            ("topic lite chats --limit 7", 7, True),
        ],
    )
    def test_chosen_limit_is_reached_and_is_no_failure(
        self, many: Stage, line: str, count: int, has_note: bool
    ) -> None:
        shown = show(many, Reading(line))
        assert (shown.is_success, shown.items) == (True, count)
        assert ("note: " in shown.warning) == has_note
