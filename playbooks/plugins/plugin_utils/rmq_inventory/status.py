"""Turns the responses that status.yml collects into data for programs and lines for people.

That playbook runs three `broker-trio` commands on one host, and passes their task results here:

    cluster nameservers --json ─┐                ┌─▶ the recap's `told` (BROKER_TRIO_RECAP)
    cluster list --json ────────┼─▶ status_report┤
    pair status --json ─────────┘                └─▶ status_lines: a table each, a line a pair

`told` is the part of the run's JSON recap in which a playbook reports data, and the environment
variable BROKER_TRIO_RECAP names the recap's file.

A pair's verdict is given as a word (such as ok, wait or promote), a sentence, and the next command.
`instances` are the inventory's brokers.

A server that did not respond has a row with its error. A broker is shown with the host and replica
that the inventory has for its address, because its broker id says only whether it is the master now.
"""

import json
from collections.abc import Mapping, Sequence
from typing import Any

from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.client.admin.pairs.view import label

from .instances import Instance
from .operations import TaskResult
from .pairs import view_in

Row = Mapping[str, Any]


def why_not(asked: TaskResult) -> str:
    """Why a command gave no response, in one line."""
    return " ".join(str(asked.get("stderr") or asked.get("msg") or "no answer").split())


def rows_of(asked: TaskResult, key: str) -> list[Row]:
    """The rows of a response; where there is none, one row that says why."""
    try:
        return list(json.loads(asked["stdout"])[key])
    except (KeyError, ValueError):
        return [{"error": why_not(asked)}]


def pair_statuses(
    results: Sequence[TaskResult], instances: Sequence[Instance]
) -> list[dict[str, str]]:
    """Return a row for each pair, with its master and the verdict.

    `results` are those of tasks/ask_pairs.yml, in each of which `pair_name` names the pair.
    """
    return [pair_status(each, instances) for each in results]


def pair_status(result: TaskResult, instances: Sequence[Instance]) -> dict[str, str]:
    """Build one pair's row.

    `owner` is its master or "", and `host` is the master's host. `word`, `text` and `next` are the
    three parts of the verdict.
    """
    row = {"pair": result["pair_name"], "owner": "", "host": "", "word": "", "next": ""}
    if not result.get("stdout"):
        return {**row, "text": why_not(result)}
    view = view_in(result, instances)
    # `classic` has the slaves whose master is an Apache RocketMQ broker.
    if view.classic and not view.replicas:
        return {**row, "text": "it replicates an Apache RocketMQ master"}
    todo = verdict(view).instruction
    master = label(view.last_master) if view.last_master else ""
    advice = {"word": todo.heading, "text": todo.text, "next": todo.command}
    return {**row, "owner": master, "host": view.hosts.get(master, ""), **advice}


def pair_lines(pairs: Sequence[Row]) -> list[str]:
    """One line for each pair: its master with its host, and the last lines of `pair status`."""
    lines = []
    for each in pairs:
        text = f"{each['word']}: {each['text']}" if each["word"] else each["text"]
        if not each["owner"]:
            text = f"no master is known; {text}"
        elif each["word"] != "ok":  # That verdict begins with the master.
            master = " on ".join(filter(None, (each["owner"], each["host"])))
            text = f"{master} is the master; {text}"
        lines.append(f"{each['pair']}: {text}" + (each["next"] and f"; next: {each['next']}"))
    return lines or ["no pair: all brokers are single"]


def status_report(
    nameservers: TaskResult,
    brokers: TaskResult,
    pairs: TaskResult,
    instances: list[Instance],
    silent: list[str],
) -> Row:
    """Return the status for programs, from the task results of the three commands.

    `silent` are the hosts that are unreachable, or have no release installed.
    """
    return {
        "nameservers": rows_of(nameservers, "nameservers"),
        "brokers": rows_of(brokers, "brokers"),
        "pairs": pair_statuses(pairs.get("results", []), instances),
        "silent": silent,
    }


def table(heads: list[str], rows: list[list[Any]]) -> list[str]:
    """Columns side by side, two spaces between them; the heads of numbers begin with `>`."""
    right = [head.startswith(">") for head in heads]
    texts = [[head.lstrip(">") for head in heads], *[[str(cell) for cell in row] for row in rows]]
    widths = [max(map(len, column)) for column in zip(*texts, strict=True)]
    return [
        "  ".join(
            cell.rjust(width) if to_right else cell.ljust(width)
            for cell, width, to_right in zip(row, widths, right, strict=True)
        ).rstrip()
        for row in texts
    ]


def nameserver_row(row: Row, hosts: Mapping[str, str]) -> list[Any]:
    """A nameserver's numbers of brokers and topics, and the routes that only others have."""
    address = row.get("nameserver", "")
    problem = row.get("error", "")
    if not problem:
        problem = "lacks: " + "; ".join(row["missing"]) if row["missing"] else "healthy"
    counts = [row.get(key, "") for key in ("brokers", "topics")]
    return [hosts.get(address, ""), address, *counts, problem]


def broker_row(row: Row, known: Mapping[str, Instance]) -> list[Any]:
    """A broker's host, replica, current role and load."""
    address = row.get("address", "")
    mine = known.get(address, {})
    who = [mine.get("host", ""), mine.get("replica") or row.get("broker", ""), address]
    rates = ["%.1f" % row[key] if key in row else "" for key in ("in_per_s", "out_per_s")]
    disk = "%.0f %%" % (100 * row["disk_used_ratio"]) if "disk_used_ratio" in row else ""
    version = "" if "error" in row else row.get("version", "")
    # A slave's cell stays empty: `stored` counts only sends, so it would seem to have nothing.
    stored = "" if row.get("role") == "slave" else row.get("stored", "")
    numbers = [*rates, stored, disk]
    remark = row.get("error") or ""
    if row.get("refuses"):
        remark = "refuses sends: " + row["refuses"]
    elif row.get("drained"):
        remark = "drained: accepts no new messages"
    return [*who, row.get("role", ""), version, *numbers, remark]


def status_lines(
    reported: Row, instances: list[Instance], nameservers: Mapping[str, str]
) -> list[str]:
    """The status for people. `nameservers` are hosts by address, `instances` the inventory's."""
    known = {each["address"]: each for each in instances}
    shown = {row.get("address", "") for row in reported["brokers"]}
    # A row without an address is the error of a failed command, so nothing is known of any broker.
    unseen = [a for a in known if a not in shown] if "" not in shown else []
    brokers = reported["brokers"] + [
        {"address": a, "error": "not registered at any nameserver"} for a in unseen
    ]
    heads = ["host", "nameserver", ">brokers", ">topics", ""]
    lines = table(heads, [nameserver_row(row, nameservers) for row in reported["nameservers"]])
    numbers = [">in/s", ">out/s", ">stored", ">disk"]
    heads = ["host", "replica", "address", "role", "version", *numbers, ""]
    lines += ["", *table(heads, [broker_row(row, known) for row in brokers])]
    lines += ["", *pair_lines(reported["pairs"])]
    return [*lines, "silent: " + (", ".join(reported["silent"]) or "nobody")]
