"""Reads what playbooks print on hosts: how much, and which playbook `status` advises."""

import re
from typing import Final

from tests.fleet.plays import Fleet, figure

LINES_MAX: Final = 60  # for a cluster of a few hosts
STATUS_LINES_MAX: Final = 50
ADVICE: Final = re.compile(r"next: ansible-playbook -i INVENTORY broker_trio\.cluster\.(.*)")
PROGRESS: Final = re.compile(r" +\[[\w.-]+\] ")  # Long work prints these as time passes.


def without_progress(output: str) -> str:
    return "\n".join(line for line in output.splitlines() if not PROGRESS.match(line))


def assert_brief(name: str, output: str, lines_max: int = LINES_MAX) -> None:
    """The output begins with the first stage, so with no warning, and is short."""
    lines = without_progress(output).splitlines()
    figure(f"output of {name}", lines=len(lines))
    stages = [number for number, line in enumerate(lines) if re.match(r" ?\d+:\d\d  ", line)]
    assert stages[:1] == [0], output
    assert len(lines) <= lines_max, output


def assert_no_warning(output: str) -> None:
    """Neither Ansible nor a module has warned, and preflight has printed no note."""
    assert re.findall(r"(?im)^.*\bwarning\b.*", output) == [], output
    assert re.search(r"(?m)^ ?\d+:\d\d  Preflight\n ?\d+:\d\d  ", without_progress(output)), output


def advised_playbook(fleet: Fleet) -> str:
    """The one playbook that `status` names, with its options; "" if it names none."""
    play = fleet.play("status", good=False)
    assert play.code == (2 if play.recap["told"]["status"]["needs_person"] else 0), play.output
    assert_brief("status", play.output, STATUS_LINES_MAX)
    (advised,) = ADVICE.findall(play.output) or [""]
    assert advised.partition(" ")[0] == play.recap["told"]["loss"]["playbook"], play.output
    return str(advised)
