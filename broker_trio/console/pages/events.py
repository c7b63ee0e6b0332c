"""The console's page of events: starts, failovers and changes at all servers, the newest first."""

from typing import Final

from starlette.responses import Response

from broker_trio.console.visit import Visit
from broker_trio.ops.text import now_ms
from broker_trio.ops.views.events import merge_timelines, read_timelines, report_gaps

DAY_MS: Final = 86_400_000


async def show_events(visit: Visit) -> Response:
    since_ms = visit.since_ms()
    if since_ms is None:
        since_ms = now_ms() - DAY_MS
    servers = await read_timelines(visit.cluster, since_ms, info=visit.info)
    report_gaps(servers)
    rows = [
        row
        for row in reversed(merge_timelines(servers))
        if visit.matches(
            row.event.kind, row.describe_event(), row.describe_sender(), *row.list_servers()
        )
    ]
    if hidden := sum(server.hidden for server in servers):
        visit.hidden.append(f"{hidden:,} of the servers' events, which your account may not see")
    return visit.render("events", events=visit.paged(rows))
