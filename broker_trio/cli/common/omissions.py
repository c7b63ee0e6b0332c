"""Ends a command whose answer is partial: it says what is missing, and exits with 1.

`cluster_options` runs every command in `reporting_omissions`, so that none can forget this. People
get a line on stderr for each omission (client/admin/partial.py). A JSON document gets the key
`incomplete`, and lines of JSON are followed by a line that has only this key.
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any, Final

import click
import msgspec

from broker_trio.client.admin.partial import Omission, Omissions, allow_partial, list_reported
from broker_trio.ops.errors import Failure
from broker_trio.ops.text import escape_controls

JSON_KEY: Final = "incomplete"
IN_JSON: Final = "broker_trio.omissions_in_json"  # in Click's `meta`: those that stdout has named


def with_omissions(document: Any) -> Any:
    """Add the omissions so far to a command's JSON document."""
    omissions = list_reported()
    if not omissions or not isinstance(document, dict):
        return document
    click.get_current_context().meta[IN_JSON] = omissions
    return {**document, JSON_KEY: omissions}


def describe_omissions(omissions: Iterable[Omission]) -> list[str]:
    """A line for each omission."""
    return [
        escape_controls(f"{'note' if one.is_chosen else 'incomplete'}: {one.text}")
        for one in omissions
    ]


@contextmanager
def reporting_omissions(*, as_json: bool) -> Iterator[None]:
    """Allow partial answers, and print what they lack. Then raises `Failure`, unless it was chosen.

    A command that fails by itself keeps its error and its exit code.
    """
    with allow_partial() as omissions:
        try:
            yield
        finally:
            for line in describe_omissions(omissions):
                click.echo(line, err=True)
    if not omissions.is_failure:
        return
    if as_json and click.get_current_context().meta.get(IN_JSON) != list(omissions):
        click.echo(msgspec.json.encode({JSON_KEY: list(omissions)}))
    raise Failure("the answer is incomplete", _advise(omissions))


def _advise(omissions: Omissions) -> str:
    if omissions.brokers:
        return "broker-trio status"
    if any(one.kind == "limit" for one in omissions):
        return "narrow the search, or set the limit yourself: see --help"
    return "broker-trio whoami"
