"""An account sees only the events about what it may read."""

import errno

import pytest

from broker_trio.access import event_requests
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.wire.events import ServerEvent, decode_event_page
from tests.unit.access.lone_server import CLUSTER, ROOT, LoneServer
from tests.unit.access.rig import account

TEAM, MONITOR = account("team", "Topic:a Get"), account("monitor", "Cluster:own Get")


def start(mode="enforcing"):
    server = LoneServer(ROOT, TEAM, MONITOR, mode=mode)
    for at_ms, (text, about) in enumerate(
        {
            "own": {"resources": ("Topic:a",)},
            "shared": {"resources": ("Topic:a", "Topic:b")},
            "general": {},
            "account": {"resources": ("Topic:a",), "is_for_administrators": True},
        }.items()
    ):
        server.recorder.files.add(ServerEvent(at_ms=at_ms, kind="change", text=text, **about))
    return server


async def read(server, reader=ROOT, **fields):
    return decode_event_page((await server.ask(reader, RequestCode.LIST_EVENTS, **fields)).body)


@pytest.mark.parametrize(
    ("mode", "reader", "count"),
    [
        ("enforcing", TEAM, 1),
        ("enforcing", MONITOR, 3),
        ("enforcing", ROOT, 4),
        ("permissive", None, 3),
        ("disabled", None, 4),
    ],
)
async def test_hidden_events_are_only_counted(mode, reader, count):
    page = await read(start(mode), reader)
    assert [one.text for one in page.events] == ["own", "shared", "general", "account"][:count]
    assert (page.hidden, page.next_after, page.dropped_before_ms) == (4 - count, None, None)


async def test_page_begins_at_its_time_or_number_and_ends_at_its_size(monkeypatch):
    server = start()
    size = len(server.recorder.files.lines[1].data)
    for limit, times in ((size, [1]), (size + 1, [1, 2])):
        monkeypatch.setattr(event_requests, "PAGE_BYTES", limit)
        for page in (await read(server, sinceMs=1), await read(server, after=1)):
            assert ([one.at_ms for one in page.events], page.next_after) == (times, times[-1] + 1)


async def test_page_admits_lost_and_unsaved_events():
    server = start()
    server.recorder.early_lost_count = 2
    server.disk.faults.fail("write", number=errno.ENOSPC)
    pages = [await read(server) for _ in range(2)]
    assert [(page.lost, page.unsaved) for page in pages] == [(2, 4), (2, 0)]


async def test_only_runs_are_recorded_and_with_their_sender():
    server = LoneServer(ROOT)
    server.recorder.open("b")
    for fields, code in (
        ({"kind": "drill"}, 0),
        ({"kind": "playbook", "operator": "ann", "operationId": "7"}, 0),
        ({"kind": "failover"}, ResponseCode.INVALID_PARAMETER),
    ):
        response = await server.ask(CLUSTER, RequestCode.RECORD_RUN, by="ops", text="t", **fields)
        assert response.code == code
    runs = [(one.user, one.by_unproven, one.operation) for one in (await read(server)).events[1:]]
    assert runs == [(CLUSTER.name, "ops", ""), (CLUSTER.name, "ann", "7")]


async def test_page_says_before_which_time_events_were_dropped(monkeypatch):
    monkeypatch.setattr("broker_trio.timeline.files.FILE_BYTES_MAX", 130)
    page = await read(start())
    assert page.dropped_before_ms == page.events[0].at_ms > 0
