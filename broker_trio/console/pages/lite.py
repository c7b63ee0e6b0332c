"""The console's page that lists the lite topics of one parent topic, with their backlog.

A parent can have millions of lite topics, so the list is paged and can be searched.
"""

from starlette.responses import Response

from broker_trio.client.admin.partial import report_problems
from broker_trio.client.errors import BrokerRefused
from broker_trio.console.visit import ROWS_A_PAGE, BadRequest, NotFound, Visit
from broker_trio.model.codes import ResponseCode
from broker_trio.ops.views.lite import (
    LiteSearch,
    search_lite_topics,
    state_level,
    state_text,
)


async def lite_topics(visit: Visit) -> Response:
    shown = visit.text("show")
    search = LiteSearch(
        parent=visit.name,
        group=visit.text("group") or None,
        limit=ROWS_A_PAGE,
        after=visit.text("after"),
        contains=visit.text("q"),
        unread_only=shown == "backlog",
        largest=shown == "largest",
    )
    try:
        groups = (await visit.cluster.admin.lite.page(visit.name, count=0)).groups
        visit.choices["group"] = groups
        _check(search, groups)
        page = await search_lite_topics(visit.cluster, search)
    except BrokerRefused as refusal:  # the topic is no parent, or the group is not bound to it
        if refusal.code == ResponseCode.INVALID_PARAMETER:
            raise BadRequest(refusal.remark) from refusal
        if refusal.code == ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST:
            raise NotFound(refusal.remark) from refusal
        raise
    report_problems(page.problems)
    return visit.render(
        "lite_topics",
        page=page,
        state_text=state_text,
        state_level=state_level,
    )


def _check(search: LiteSearch, groups: list[str]) -> None:
    """Raise `BadRequest` if the choices of the form do not go together."""
    if search.largest and search.contains:
        raise BadRequest("the largest backlogs cannot be filtered by name", "choose another list")
    if (search.largest or search.unread_only) and search.group is None and len(groups) != 1:
        advice = "choose a group" if groups else "create a group"
        raise BadRequest("a search by backlog needs a group, since each has its own", advice)
