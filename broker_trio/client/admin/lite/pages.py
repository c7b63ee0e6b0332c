"""Merges the lists of lite topics that the masters of a parent return into one page.

Each master lists only the lite topics that it stores, so `LiteAdmin.page` asks all masters and
calls `merge_page`.
"""

from collections.abc import Mapping
from typing import NamedTuple

from broker_trio.wire.lite.listing import ListLiteTopicsRequestHeader, LiteTopicList, LiteTopicRow


class LitePage(NamedTuple):
    """Some lite topics of a parent. A name has a row for each broker that stores it.

    `total` counts all lite topics of the parent, whatever was searched for. `next_after` is the
    `after` of the next page; None on the last one, and in every order but that by name.
    `problems`: the brokers that did not respond, with the reason.
    """

    parent: str
    group: str | None
    rows: list[LiteTopicRow]
    next_after: str | None
    total: int
    expiration_minutes: int
    groups: list[str]
    subscriptions: int
    problems: dict[str, str]


def merge_page(
    request: ListLiteTopicsRequestHeader,
    lists: Mapping[str, LiteTopicList],
    count: int,
    problems: dict[str, str],
) -> LitePage:
    """Merge the brokers' lists into a page of up to `count` lite topics.

    The caller asks each broker for one more than `count`, which shows whether a next page exists.
    """
    rows = [row for listed in lists.values() for row in listed.rows]
    rows.sort(key=lambda row: (_rank(row, request), row.name, row.broker))
    next_after = None
    if request.order == "name" and count:
        names = list(dict.fromkeys(row.name for row in rows))
        if len(names) > count:
            next_after = names[count - 1]
            rows = [row for row in rows if row.name <= names[count - 1]]
    else:
        rows = rows[:count]
    return LitePage(
        parent=request.topic,
        group=request.group,
        rows=rows,
        next_after=next_after,
        total=sum(listed.count for listed in lists.values()),
        expiration_minutes=max((one.expiration_minutes for one in lists.values()), default=-1),
        groups=sorted({group for listed in lists.values() for group in listed.groups}),
        # A client subscribes at every master, so a sum would count each subscription several times.
        subscriptions=max((listed.subscriptions for listed in lists.values()), default=0),
        problems=problems,
    )


def _rank(row: LiteTopicRow, request: ListLiteTopicsRequestHeader) -> int:
    if request.order == "name" or row.progress is None:
        return 0
    if request.order == "backlog":
        return -row.backlog
    return row.progress.oldest_unread_ms
