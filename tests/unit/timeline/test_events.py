"""`broker-trio events` and the console show what real servers have recorded."""

import errno
import json

import pytest
from structlog.testing import capture_logs

from broker_trio.access import event_requests
from broker_trio.client.admin.cluster import Cluster
from broker_trio.console.charts import place_marks
from broker_trio.model.codes import RequestCode
from broker_trio.ops.views.events import TimelineRow, merge_timelines, read_timelines
from broker_trio.remoting.dispatch import Response, Route
from broker_trio.wire import cbor
from broker_trio.wire.access.rights import UPDATE, named
from broker_trio.wire.events import ServerEvent
from broker_trio.wire.frames.command import Command
from tests.simulated import simulated
from tests.simulator.scenarios.access.secured import user_command
from tests.unit.access.rig import AS_ADMIN, AS_APP, started
from tests.unit.console.recorded_history import record
from tests.unit.console.served import ADMIN, SHOP, command_at
from tests.waiting import async_wait_for

READER = {
    "name": "reader",
    "secret": "the secret of the reader",
    "allow": [{"cluster": "DefaultCluster", "actions": ["Get"]}],
}


async def read_json(rocketmq, *words, code=0):
    return json.loads((await command_at(rocketmq, "events", "--json", *words, code=code)).stdout)


@pytest.mark.rocketmq(brokers=2)
async def test_change_at_two_brokers_is_one_line_with_sender_and_values(rocketmq, cluster):
    await cluster.topic("orders", 2)
    await cluster.topic("orders", 3)
    lines = (await command_at(rocketmq, "events", "--kind", "change")).output.splitlines()
    assert [line[37:] for line in lines[2:]] == [
        "broker-a on 127.0.0.1, broker-b on 127.0.0.1: "
        "create or update Topic:orders, by 127.0.0.1 (no account)",
        "  read_queue_nums: 2 → 3, write_queue_nums: 2 → 3",
    ]
    assert (await read_json(rocketmq, "--since", "2200-01-01T00:00"))["events"] == []


async def test_update_that_changes_nothing_is_no_event(rocketmq, cluster):
    with capture_logs() as lines:
        for queues in (2, 2, 3, 3):
            await cluster.topic("orders", queues)
    assert sum(line["event"] == "audit.changed" for line in lines) == 4
    assert len((await read_json(rocketmq, "--kind", "change"))["events"]) == 2


async def test_starts_and_exits_survive_restarts_and_come_in_pages(rocketmq, monkeypatch):
    monkeypatch.setattr(event_requests, "PAGE_BYTES", 1)
    for end in (rocketmq.stop_broker, rocketmq.kill_broker):
        await end()
        await rocketmq.restart_broker()
    events = [one for one in (await read_json(rocketmq))["events"] if "broker-a" in one["servers"]]
    assert [one["kind"] for one in events] == ["start", "exit", "start", "start"]
    assert ["killed" in one["text"] for one in events] == [False, False, False, True]


@pytest.mark.rocketmq(brokers=3)
async def test_dead_old_and_read_only_servers_are_named(rocketmq, cluster, web):
    del rocketmq.parts("broker-b").dispatcher().routes[RequestCode.LIST_EVENTS]
    disk = rocketmq.machines.disk("broker-c")
    disk.faults.fail("write", path="events", number=errno.EROFS, times=None)
    await cluster.topic("orders")
    await rocketmq.kill_broker("broker-a")
    printed = (await command_at(rocketmq, "events", code=1)).output
    for text in (printed, (await web.get("/events")).text):
        for part in ("lost broker-a at", "did not respond", "records no events", "cannot save 1 "):
            assert part in text
    later = await read_json(rocketmq, "--since", str(rocketmq.machines.wall_ms() + 60_000), code=1)
    states = {one["broker_name"]: one["state"] for one in later["servers"]}
    assert (states["broker-a"], states["broker-b"]) == ("no_response", "not_recording")


async def test_deleted_file_stops_no_start_and_is_counted(rocketmq):
    rocketmq.machines.disk("broker-a").unlink("events/current")
    await rocketmq.restart_broker()
    assert (
        "broker-a on 127.0.0.1: has lost 1 of its events"
        in (await command_at(rocketmq, "events", code=1)).output
    )


@pytest.mark.rocketmq(accounts=[ADMIN, SHOP, READER])
async def test_account_sees_only_what_it_may_get(rocketmq, cluster):
    await cluster.topic("orders")
    await cluster.topic("salaries")
    address = cluster.brokers["broker-a"].address
    await cluster.calls.ask(address, RequestCode.UPDATE_BROKER_CONFIG, body=b"brokerPermission=4")
    seen = {}
    for user in ("admin", "reader", "shop"):
        async with rocketmq.connect(user=user) as mq:
            servers = await read_timelines(Cluster(mq.session.calls, mq.session.nameservers), 0)
        rows = [row for row in merge_timelines(servers) if row.event.user == "admin"]
        hidden = sum(server.hidden for server in servers)
        seen[user] = ([row.event.text.split()[-1] for row in rows], hidden)
    assert seen == {
        "admin": (["Topic:orders", "Topic:salaries", "config"], 0),
        "reader": (["Topic:orders", "Topic:salaries"], 1),
        "shop": (["Topic:orders"], 4),
    }


@simulated(1)
async def test_changes_of_accounts_have_no_secret_and_stay_hidden_under_permissive(world):
    secured = await started(world, auth="permissive")
    await secured.call("b0", user_command(3001, "shop", password="canary-first"), AS_ADMIN)
    await secured.call("b0", user_command(3002, "shop", password="canary-second"), AS_ADMIN)
    body = (await secured.call("b0", Command(RequestCode.LIST_EVENTS), AS_ADMIN)).body
    assert b'["User:shop","secret","(old)","(new)"]' in body
    assert b"canary" not in body
    for sign in (AS_APP, None):
        response = await secured.call("b0", Command(RequestCode.LIST_EVENTS), sign)
        assert json.loads(response.body)["hidden"] == 2


@pytest.mark.rocketmq(accounts=[ADMIN])
async def test_new_route_is_recorded_by_its_effect_alone_and_a_send_is_not(rocketmq, cluster):
    await cluster.topic("orders")
    code = RequestCode.GET_KV_CONFIG  # No broker has a route for it.
    route = Route(code, None, lambda *_: Response(), named(UPDATE, "topic"), "changes")
    rocketmq.parts().dispatcher().routes[code] = route
    broker = cluster.brokers["broker-a"]
    await cluster.calls.ask(broker.address, code, {"topic": "orders"})
    await cluster.send("orders", b"x")
    event = broker.recorder.files.lines[-1].decode_event()
    assert (event.user, event.text) == ("admin", "get kv config Topic:orders")


async def test_recorded_text_stays_text(rocketmq, cluster, web):
    record(cluster.brokers["broker-a"], ("cluster", ""), 1)
    fields = {"kind": "drill", "text": "<img src=x>\x1b[2J", "operator": "<img src=x>\x1b"}
    await cluster.calls.ask(rocketmq.nameserver, RequestCode.RECORD_RUN, fields)
    assert "<img src=x> [2J" in (await command_at(rocketmq, "events")).output
    for path in ("/events?q=drill", "/"):
        html = (await web.get(path)).html
        assert "&lt;img src=x&gt;" in html
        assert "<img src=x>" not in html


async def test_chart_of_a_topic_marks_its_own_changes_and_the_servers_events(cluster, web):
    await cluster.topic("orders")
    await cluster.topic("salaries")
    record(cluster.brokers["broker-a"], ("topic", "orders"), 1)
    text = (await web.get("/topics/orders")).all(r'class="mark"><title>([^<]*)')[0]
    assert [word in text for word in ("started", "orders", "salaries")] == [True, True, False]


def test_marks_stand_at_their_minutes():
    times = [(0, "change"), (1_800_000, "change"), (1_799_000, "exit"), (9_000_000, "start")]
    rows = [TimelineRow(ServerEvent(at_ms=at, kind=kind, text=""), {}) for at, kind in times]
    marks = place_marks(rows, end_ms=3_600_000)
    assert [(one.x, one.is_incident) for one in marks] == [(5, False), (295, True), (595, False)]


@pytest.mark.slow
async def test_repair_and_loss_of_a_damaged_store_are_events(rocketmq, cluster):
    await cluster.topic("orders")
    for body in (b"first", b"to be damaged", b"last"):
        await cluster.send("orders", body)
    await rocketmq.stop_broker()
    await rocketmq.restart_broker()
    disk = rocketmq.machines.disk("broker-a")
    path = f"commitlog/{0:020d}"
    address = rocketmq.addresses["broker-a"]

    async def verify_until(kind):
        await cluster.calls.ask(address, RequestCode.VERIFY, body=cbor.dumps({}))

        async def read_events():
            return (await read_json(rocketmq, "--kind", kind))["events"]

        events = await async_wait_for(read_events, f"an event {kind}", 30, pause_s=0.05)
        return events[0]["text"]

    disk.delete_file(path)
    assert (await verify_until("repair")).startswith(f"repaired {path}")
    disk.zero_range(path, disk.peek(path, 0, 4_096).index(b"to be damaged"), 8)
    assert (await verify_until("loss")).startswith(f"lost 1 message in {path}")
