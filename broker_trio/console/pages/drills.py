"""The console's pages that list the reports of `broker-trio drill`, and show one.

A report has the recovery time (RTO) and any lost messages. Each run of a drill leaves a directory
with a report.json and a report.html.
"""

from pathlib import Path
from typing import Final

import msgspec
import trio
from starlette.responses import HTMLResponse, Response

from broker_trio.client.admin.partial import report_problems
from broker_trio.console.visit import Forbidden, NotFound, Visit
from broker_trio.ops.drill.catalogue import BY_NAME
from broker_trio.ops.drill.wording import seconds_text

REPORT_POLICY: Final = (
    "sandbox; default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'"
)
"""A report is one file with its styles inside. The sandbox gives it no scripts and no origin."""


class ListedRun(msgspec.Struct):
    """The part of a report's `run` that the list shows."""

    pair: str
    begun_ms: int


class ListedCheck(msgspec.Struct):
    """The part of a check that the list needs. `ok` None: it is not proved."""

    name: str
    ok: bool | None


class ListedDrill(msgspec.Struct):
    """The part of a `report.json` that the list shows."""

    drill: str
    verdict: str
    run: ListedRun
    rto_s: float | None = None
    gap_s: float = 0.0
    acknowledged: int = 0
    lost: int = 0
    reasons: list[str] = []
    checks: list[ListedCheck] = []

    @property
    def title(self) -> str:
        """The drill's title, or its name if this release does not know the drill."""
        return BY_NAME[self.drill].title if self.drill in BY_NAME else self.drill

    @property
    def recovery_text(self) -> str:
        """The RTO in words, if the drill has a target for it.

        Other drills may have several outages, of which the RTO covers only the first.
        """
        if not any(check.name == "recovery (RTO)" for check in self.checks):
            return "no target"
        if self.rto_s is None:
            return "not observed"
        return seconds_text(self.rto_s) if self.rto_s else "no send failed"

    @property
    def pause_text(self) -> str:
        return seconds_text(self.gap_s) if self.gap_s else "not observed"

    @property
    def lost_text(self) -> str:
        is_open = any(check.name == "lost" and check.ok is None for check in self.checks)
        return "not proved" if is_open else f"{self.lost:,} of {self.acknowledged:,}"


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
            report_problems({name: f"its report.json cannot be read: {error}"})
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
