"""Collects the servers' reports on accounts and TLS, and merges their would-be denials."""

from collections.abc import Mapping
from typing import Any

import msgspec

from broker_trio.client.admin.accounts.accounts import ReportingProgram
from broker_trio.client.admin.asking import Asked
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.partial import report_problems
from broker_trio.wire.access.reports import AccessReport

Reports = Asked[ReportingProgram, AccessReport]


async def reports_of(cluster: Cluster, also: tuple[str, ...] = ()) -> Reports:
    """The reports of all servers. Raises the first problem if none gave one."""
    asked = await cluster.admin.accounts.reports(also)
    asked.require_any()
    report_problems({_describe(server): why for server, why in asked.problems.items()})
    await cluster.admin.brokers.report_absent()
    return asked


def _describe(server: ReportingProgram) -> str:
    return f"{server.name or server.role} at {server.address}"


def merge_denials(reports: Mapping[ReportingProgram, AccessReport]) -> list[dict[str, Any]]:
    """The would-be denials of all servers, equal ones added up, the newest first."""
    each = [(denial, server) for server, report in reports.items() for denial in report.gaps]
    merged: dict[tuple[str, ...], dict[str, Any]] = {}
    for denial, server in sorted(each, key=lambda one: -one[0].last_ms):
        new = {**msgspec.structs.asdict(denial), "count": 0, "programs": []}
        row = merged.setdefault((denial.user, denial.action, denial.resource, denial.cause), new)
        row["count"] += denial.count
        row["programs"].append(server.address)
    return list(merged.values())


def problems_of(asked: Reports) -> dict[str, str]:
    return {server.address: str(problem) for server, problem in asked.problems.items()}
