"""Fills the timelines of the servers whose memory is judged, before the first sample.

A full timeline takes about 4 MB. The run's own events would need up to two hours to fill it, which
cannot be told from a leak. This way the whole run also tests that a full one stays at its limit.
"""

from itertools import count

import trio

from broker_trio.model.codes import RequestCode
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.wire.events import TIME_MS_MAX, ListEventsRequestHeader, decode_event_page
from broker_trio.wire.headers.route import DeleteTopicFromNamesrvRequestHeader
from tests.bench.soak.record import SoakFailed

FILL_S_MAX = 600
CHANGES_AT_ONCE = 20  # A far larger burst would leave free memory, in which a leak could hide.


async def fill_timelines(mq, servers):
    """Change something at each server until it reports that it has dropped its oldest event."""
    calls = mq.session.calls

    async def delete_route(number):
        header = DeleteTopicFromNamesrvRequestHeader(topic=f"warm-up-{number}")
        await calls.ask(servers.nameserver, RequestCode.DELETE_TOPIC_IN_NAMESRV, header)

    async def change_group(number):
        name = f"warm-up-{number % CHANGES_AT_ONCE}"
        await mq.admin.groups.put(SubscriptionGroupConfig(name, retry_max_times=number))

    await _fill(calls, servers.plan.nameservers[0], delete_route)
    for survivor, *_ in servers.sets.values():
        await _fill(calls, survivor, change_group)
    # A created group that never starts would keep the whole commit log.
    for group in await mq.admin.groups.names():
        if group.startswith("warm-up-"):
            await mq.admin.groups.delete(group, offsets=True, accept_loss=True)


async def _fill(calls, server, make_change):
    numbers = count()
    with trio.move_on_after(FILL_S_MAX):
        while not await _is_full(calls, server):
            async with trio.open_nursery() as nursery:
                for _ in range(CHANGES_AT_ONCE):
                    nursery.start_soon(make_change, next(numbers))
        return
    raise SoakFailed(f"the timeline of {server.label} was not full after {FILL_S_MAX} s")


async def _is_full(calls, server):
    header = ListEventsRequestHeader(since_ms=TIME_MS_MAX, after=0)
    response = await calls.ask(server.address, RequestCode.LIST_EVENTS, header)
    return decode_event_page(response.body).dropped_before_ms is not None
