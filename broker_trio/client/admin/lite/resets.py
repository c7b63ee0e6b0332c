"""Resets a consumer group's offset in one lite topic, or in all that it consumes.

A lite topic has offsets of its own. ops/actions/lite_resets.py calls this for an operator's reset.
"""

from collections.abc import Mapping
from functools import partial
from typing import Final

from broker_trio.client.admin.asking import ask_each
from broker_trio.client.admin.offsets import AtTime, Place
from broker_trio.client.routes.calls import Calls
from broker_trio.model.codes import RequestCode
from broker_trio.wire.headers.offset import ResetOffsetRequestHeader

RESET_ALL_S: Final = 300.0  # added to the timeout, since a group can have a million names


async def reset_lite_topics(
    calls: Calls, masters: Mapping[str, str], group: str, parent: str, name: str | None, to: Place
) -> list[str]:
    """Reset the group in the lite topic `name`, or with None in all; return the masters' names.

    `to` is "first", "last", a time, or an offset, which needs a `name`. The call may be repeated.
    Raises `BrokerRefused` and `DoneInPart`.
    """
    timestamp_ms = -1 if to == "last" else 0
    if isinstance(to, AtTime):
        timestamp_ms = to.timestamp_ms
    header = ResetOffsetRequestHeader(
        group=group,
        topic=parent,
        offset=to if isinstance(to, int) else None,
        timestamp=timestamp_ms,
        is_force=True,
        lite_topic=name,
    )
    code = RequestCode.INVOKE_BROKER_TO_RESET_OFFSET
    longer_s = RESET_ALL_S if name is None else 0.0
    asked = await ask_each(masters, partial(calls.ask, code=code, header=header, longer_s=longer_s))
    return list(asked.done())
