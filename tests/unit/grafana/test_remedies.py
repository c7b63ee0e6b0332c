"""Checks that every runbook ends by telling its reader what to change."""

import re
from collections import Counter

import pytest

from broker_trio.ops.runbooks import load_runbooks

CHANGES = (
    "add|block|correct|create|delete|drain|enable|enlarge|finish|fix|free|move|open|raise|remove"
    "|repair|replace|restart|send|set|start|stop|switch over|take a backup|have the producers?"
    "|run `ansible-playbook|run (?:the|its) playbook"
)
IMPERATIVE = re.compile(
    rf"(?:^|[.,:;] |\b(?:and|or|so|then|otherwise|that case) )(?:{CHANGES})\b|without `--dry-run`",
    re.IGNORECASE,
)


def list_endings(text: str) -> list[str]:
    """A runbook's last step, and what it says to do if that does not help."""
    steps = re.findall(r"^\d+\. (.*)$", text, re.MULTILINE)
    return [steps[-1], *re.findall(r"## If that does not help\n\n(.*)", text)]


def test_the_last_step_of_every_runbook_is_a_remedy() -> None:
    only_looking = {
        runbook.name: ending
        for runbook in load_runbooks()
        for ending in list_endings(runbook.text)
        if not IMPERATIVE.search(ending)
    }
    assert only_looking == {}


@pytest.mark.parametrize(
    "step",
    [
        "`broker-trio doctor` shows why the registration fails.",
        "Run `broker-trio doctor` on your machine and on the broker's host.",
        "Check the slave's disk with the panel *Flush latency*.",
        "When the host is back, its brokers start and rejoin their pairs automatically.",
        "Leave the stores unchanged, and search the logs for the first error.",
    ],
)
def test_a_step_that_only_looks_is_no_remedy(step: str) -> None:
    assert not IMPERATIVE.search(step)


def test_runbooks_share_no_footer() -> None:
    """Two alerts on the same fault may end alike."""
    endings = Counter(list_endings(runbook.text)[-1] for runbook in load_runbooks())
    assert [ending for ending, count in endings.items() if count > 2] == []
