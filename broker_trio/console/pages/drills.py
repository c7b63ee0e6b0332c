"""Lists the reports that `broker-trio drill` has written, and shows one."""

from pathlib import Path
from typing import Final

import msgspec
import trio
from starlette.responses import HTMLResponse, Response

from broker_trio.console.visit import Forbidden, NotFound, Visit

REPORT_POLICY: Final = (
    "sandbox; default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'"
)
"""A report is one file with its styles inside. The sandbox gives it no scripts and no origin."""


class ListedRun(msgspec.Struct):
    """The part of a report's `run` that the list shows."""

    pair: str
    begun_ms: int


class ListedDrill(msgspec.Struct):
    """The part of a `report.json` that the list shows."""

    drill: str
    verdict: str
    run: ListedRun
    rto_s: float | None = None
    acknowledged: int = 0
    lost: int = 0


async def _runs(visit: Visit) -> dict[str, Path]:
    """The directory of each run by its name, the newest first."""
    if not await visit.may_inspect_cluster():
        user = visit.session.user
        names = visit.cluster_name
        raise Forbidden(f"{user} may not see drills: that needs the right Get on Cluster:{names}")
    keep = visit.console.config.drills
    paths = await trio.Path(keep).glob("*/report.json") if keep else []
    return {path.parent.name: Path(path.parent) for path in sorted(paths, reverse=True)}


async def drill_list(visit: Visit) -> Response:
    runs = await _runs(visit)
    names = visit.paged(list(runs))
    reports = {}
    for name in names.rows:
        try:
            content = (runs[name] / "report.json").read_bytes()
            reports[name] = msgspec.json.decode(content, type=ListedDrill)
        except (OSError, ValueError, msgspec.DecodeError) as error:
            visit.missing[name] = f"its report.json cannot be read: {error}"
    return visit.render("drills", names=names, reports=reports)


async def report(visit: Visit) -> Response:
    directory = (await _runs(visit)).get(visit.name)
    if directory is None:
        raise NotFound(f"there is no report of a drill {visit.name}")
    try:
        content = (directory / "report.html").read_bytes()
    except OSError as error:
        raise NotFound(f"{visit.name}/report.html: {error.strerror}") from error
    return HTMLResponse(content, headers={"content-security-policy": REPORT_POLICY})
