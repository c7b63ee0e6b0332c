"""`broker-trio runbook`: prints what to do about an alert. It needs no cluster."""

import click

from broker_trio.cli.common.output import Column, json_option, print_result, print_table
from broker_trio.ops.runbooks import SYMPTOMS, find_runbook, load_runbooks


def _complete_name(_context: click.Context, _parameter: click.Parameter, typed: str) -> list[str]:
    names = [SYMPTOMS, *(each.name for each in load_runbooks())]
    return [name for name in names if name.lower().startswith(typed.lower())]


@click.command()
@click.argument("name", required=False, shell_complete=_complete_name)
@json_option
def runbook(name: str | None, *, as_json: bool) -> None:
    """Print the runbook of the alert NAME, or list all alerts.

    Without an alert, `broker-trio runbook symptoms` leads from a symptom to its first command.

    NAME may be in any letter case. The runbook is Markdown, and its commands have example names,
    such as broker-a. No cluster is needed.
    """
    if name is None:
        _print_list(as_json=as_json)
        return
    found = find_runbook(name)
    text = found.replace_links(lambda other: f"`broker-trio runbook {other}`")
    data = {"name": found.name, "severity": found.severity, "summary": found.summary, "text": text}
    print_result(data, text.rstrip(), as_json=as_json)


def _print_list(*, as_json: bool) -> None:
    runbooks = load_runbooks()
    listed = [
        {"name": each.name, "severity": each.severity, "summary": each.summary} for each in runbooks
    ]
    columns = (Column("alert", "whole"), Column("severity", "whole"), "example")
    rows = [(each.name, each.severity, each.summary) for each in runbooks]
    print_result({"runbooks": listed}, lambda: print_table("", columns, rows), as_json=as_json)
