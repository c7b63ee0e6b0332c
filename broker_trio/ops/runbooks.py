"""Reads the runbooks of the alerts, which the package carries for the command and the console.

`grafana/src` generates runbooks.json, and the same texts as pages of the manual. The page
of symptoms is written by hand, in symptoms.md, and copied to the manual.
"""

import functools
import re
from collections.abc import Callable
from difflib import get_close_matches
from importlib.resources import files
from typing import Final

import msgspec

from broker_trio.ops.errors import Failure

LINK: Final = re.compile(r"\[(?P<name>\w+)\]\((?P=name)\.md\)")
"""A link to another runbook. Runbooks have no other links, because the manual does not ship."""
SYMPTOMS: Final = "Symptoms"
"""The name of the runbook that belongs to no alert, and leads from a symptom to a command."""
IF_HOST_LOST: Final = (
    "if a host is lost for good, replace it: see docs/operating/lost-host.md, "
    "or broker-trio runbook HostDown"
)
"""What a status says beside a server that does not respond."""
NEAR_NAMES_MAX: Final = 5
NAME_CHARS_MAX: Final = 60


class Runbook(msgspec.Struct, frozen=True):
    """What to do about the alert `name`. `summary` has example values, and `text` is Markdown."""

    name: str
    severity: str
    summary: str
    text: str

    def replace_links(self, write_link: Callable[[str], str]) -> str:
        """The text, in which `write_link(name)` stands for each link to another runbook."""
        return LINK.sub(lambda found: write_link(found["name"]), self.text)


class NoSuchRunbook(Failure):
    """No alert has this name. `near_names` are those that may have been meant."""

    def __init__(self, name: str, near_names: list[str]) -> None:
        message = f"no alert is named {name!r}"
        if near_names:
            message += f"; did you mean {' or '.join(near_names)}?"
        super().__init__(message, "broker-trio runbook")
        self.near_names = near_names


@functools.cache
def load_runbooks() -> tuple[Runbook, ...]:
    """The runbooks of all alerts, in the order of their names."""
    content = (files("broker_trio.ops") / "runbooks.json").read_bytes()
    return msgspec.json.decode(content, type=tuple[Runbook, ...])


@functools.cache
def load_symptoms() -> Runbook:
    """The page of symptoms, which has no severity."""
    text = (files("broker_trio.ops") / "symptoms.md").read_text(encoding="utf-8")
    return Runbook(SYMPTOMS, "", text.splitlines()[0].removeprefix("# "), text)


def find_runbook(name: str) -> Runbook:
    """The runbook of an alert or of `SYMPTOMS`, in any letter case. Raises `NoSuchRunbook`."""
    name = name[:NAME_CHARS_MAX]
    wanted = name.lower()
    runbooks = {runbook.name.lower(): runbook for runbook in (*load_runbooks(), load_symptoms())}
    if wanted in runbooks:
        return runbooks[wanted]
    containing = [key for key in runbooks if wanted and wanted in key]
    near = containing or get_close_matches(wanted, runbooks, cutoff=0.7)
    raise NoSuchRunbook(name, [runbooks[key].name for key in near[:NEAR_NAMES_MAX]])
