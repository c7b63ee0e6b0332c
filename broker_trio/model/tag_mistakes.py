"""Finds the mistakes with which a filter by tags would silently skip the messages that it means.

`placed|refunded`, `order*` and `price > 10` are each one legal tag, which no producer sends. A tag
that really has such characters is selected with SQL92, as in `TAGS = 'a,b'`.
"""

import re
from typing import Final

from broker_trio.model.subscription import ALL

SHOWN_CHARS_MAX: Final = 64  # of a tag in a refusal

_SQL: Final = re.compile(
    r"""< | (?<![-=])> | \s=\s | ='
    | \b(?: in\s*+\( | is\s++(?:not\s++)?null\b | between\s++\S++\s++and\s
          | (?:like|contains|startswith|endswith)\s*+' )""",
    re.IGNORECASE | re.VERBOSE,
)
"""Matches operators of SQL92. Words such as `in`, and arrows as in `new->paid`, may be in tags."""
_LIST_OR_PATTERN: Final = re.compile(r"[,;|*\uff0c\uff1b\uff5c]|&&|\sor\s", re.IGNORECASE)
"""Matches other separators than `||`, also in their full-width forms, and the wildcard."""


def find_tag_mistake(expression: str) -> str | None:
    """The refusal of a filter by tags that was meant as something else, or None for a sound one."""
    if expression.strip() == ALL:
        return None
    for piece in expression.split("||"):
        tag = piece.strip()
        shown = tag[:SHOWN_CHARS_MAX]
        if _SQL.search(tag):
            return (
                f"the tag {shown!r} reads like SQL: write filter=sql(…) in Python, --sql in a "
                "command, or give the filter the type SQL92"
            )
        if _LIST_OR_PATTERN.search(tag):
            return (
                f"{shown!r} would be one literal tag: separate tags with ||, as in 'new || paid'. "
                "There are no patterns. If it is one tag, select it with SQL92: TAGS = '…'"
            )
    return None
