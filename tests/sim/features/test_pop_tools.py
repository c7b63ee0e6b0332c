"""Pop in a cluster: a switchover, assignments, and what the tools say about popped groups."""

import pytest
import trio

from broker_trio.broker.admin.assignments import assigned
from broker_trio.broker.config import PopSection
from broker_trio.cli.common.watch import Moved
from broker_trio.cli.group.command import lag_table, queues_table
from broker_trio.metrics.collector import Identity, MetricsCollector
from broker_trio.model.codes import RequestCode
from broker_trio.model.route import MessageQueue
from broker_trio.ops.views.groups import lag_to_json
from broker_trio.wire.bodies.coding.codec import decode_body
from broker_trio.wire.bodies.heartbeat import ConsumerData, HeartbeatData
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.pop.bodies import QueryAssignment, QueueAssignments, RequestMode
from broker_trio.wire.records.record import decode_records
from tests.sim.admin_calls import only, why
from tests.sim.auto_pair import auto_pair
from tests.sim.clients import client
from tests.sim.features.poppers import popping
from tests.simulated import simulated
from tests.unit.broker.pop.rig import seen

pytestmark = pytest.mark.medium


def scraped(app, prefix):
    families = MetricsCollector(Identity("c", "broker", "b"), [app._samples], series_max=9_999)
    return {
        (one.name.removeprefix(prefix), one.labels.get("state")): one.value
        for family in families.collect()
        for one in family.samples
        if one.name.startswith(prefix) and one.labels.get("topic") == "T"
    }


@simulated(1)
async def test_switchover_and_clean_stop_repeat_nothing(world):
    """The last ack is younger than the interval of the records."""
    pair = await auto_pair(world)
    async with popping(pair, "a") as popper:
        popped = await popper.pop(invisible=20)
        mode = RequestMode("T", "G", "POP")
        assert (await popper.call(RequestCode.SET_MESSAGE_REQUEST_MODE, None, mode)).code == 0
        await trio.sleep(1)
        assert scraped(pair.apps["b"], "rocketmq_consumer_")["lag_messages", None] == 4
        await popper.ack(popped[3])
        await pair.switch("a", "b")
        assert ((await popper.ask_pop()).code, await popper.ack(popped[0])) == (16, {16})
        popper.host = "b"
        await trio.sleep(3)
        assert pair.parts("b").groups.modes.get("T", "G") == mode
        assert await popper.ack(popped[1]) == {0}
        await pair.node("b").stop()
        await pair.up("b")
        await trio.sleep(5)
        (popper.host,) = (name for name in "ab" if pair.parts(name).role.is_master())
        assert await popper.pop() == []
        assert seen(await popper.pop(poll=20)) == [(0, 2), (2, 2)]


@simulated(2)
async def test_tools_count_and_track_each_popped_message(cluster):
    async with popping(cluster) as popper, client(cluster, "tool") as mq:
        popped = await popper.pop(3, invisible=600)
        await popper.change(popped[0], 600)
        await popper.ack(popped[2])
        await trio.sleep(45)
        lags = {"G": await mq.admin.offsets.lag("G")}
        (tree,) = lag_to_json(lags)["groups"]
        assert (tree["lag"], tree["in_flight"], tree["retrying"]) == (3, 1, 1)
        assert all(table(lags, Moved()) for table in (lag_table, queues_table))
        tracks = [
            (await mq.admin.connections.tracks(one, ["G"]))[0][1::2]
            for one in cluster_messages(cluster)
        ]
        assert tracks == [
            ("retrying", "attempt 2 is not due yet"), ("waiting", "attempt 1 is in flight"),
            ("consumed", ""), ("waiting", ""),
        ]  # fmt: skip
        app = cluster.apps["b0"]
        counts = scraped(app, "rocketmq_consumer_")
        assert [counts[f"{name}_messages", None] for name in ("lag", "inflight", "ready")] == [
            3,
            2,
            1,
        ]
        assert scraped(app, "brokertrio_pop_")["leases", "waiting"] == 1
        cause = only(await why(cluster, "G"), "retries", "warn")
        assert "offset 0 of queue 0 of T at b0 waits after attempt 1" in cause.evidence[0]


def cluster_messages(cluster):
    got = cluster.parts("b0").store.reader.get_nowait("T", 0, 0, count_max=9)
    return decode_records(b"".join(got.records))


@simulated(3)
async def test_why_names_the_holder_of_a_blocked_ordered_queue(cluster):
    async with popping(cluster) as popper, client(cluster, "tool") as mq:
        await mq.admin.groups.create("G", {"consume_message_orderly": True})
        await popper.pop(1, order=True, holder="c")
        for _ in range(10):
            await popper.name("c")
            await trio.sleep(5)
        found = await why(cluster, "G")
        assert (
            "in flight at attempt 1, held by c" in only(found, "blocked_queue", "fail").evidence[0]
        )
        assert found.unchecked == ()


@simulated(4)
async def test_why_names_the_limit_of_reservations(cluster):
    cluster.overrides["b0"]["pop"] = PopSection(group_leases_max=2)
    await cluster.stop("b0")
    await cluster.up("b0")
    async with popping(cluster) as popper:
        await popper.pop()
        cause = only(await why(cluster, "G"), "lease_limit", "fail")
        assert cause.evidence == ("T at b0 is at pop.group_leases_max = 2",)


@simulated(5)
async def test_why_finds_members_that_do_not_pop(cluster):
    async with popping(cluster) as popper:
        await popper.ack(*await popper.pop(1))
        for _ in range(10):
            await popper.name("c", "d")
            await trio.sleep(5)
        assert "pop nothing" in only(await why(cluster, "G"), "stuck_member", "fail").text


@simulated(7, brokers=2)
async def test_assignment_covers_all_brokers_and_the_mode_outlives_a_restart(cluster):
    async def own(popper):
        response = await popper.call(
            RequestCode.QUERY_ASSIGNMENT, None, QueryAssignment("T", "G", "c")
        )
        found = decode_body(response.body[0], Serialize.JSON, QueueAssignments)
        return [(one.message_queue, one.mode) for one in found.message_queue_assignments or ()]

    beat = HeartbeatData("c", consumer_data_set=[ConsumerData("G")])
    async with popping(cluster) as popper:
        await popper.call(RequestCode.HEART_BEAT, None, beat)
        assert await own(popper) == [(MessageQueue("T", name, 0), "PULL") for name in ("b0", "b1")]
        modes = [
            RequestMode(*one)
            for one in (
                ("%RETRY%G", "G"),
                ("U", "G"),
                ("T", "H"),
                ("T", "G", "?"),
                ("T", "G", "POP"),
            )
        ]
        responses = [
            await popper.call(RequestCode.SET_MESSAGE_REQUEST_MODE, None, one) for one in modes
        ]
        assert [one.code for one in responses] == [16, 17, 26, 29, 0]
        await cluster.end("b0", power=True)
        await cluster.up("b0")
        await trio.sleep(1)
        await popper.remoting.drop("b0:10911")
        await popper.call(RequestCode.HEART_BEAT, None, beat)
        assert await own(popper) == [(MessageQueue("T", name, -1), "POP") for name in ("b0", "b1")]


@pytest.mark.parametrize(
    ("strategy", "mode", "shared", "members", "expected"),
    [
        ("AVG", "PULL", 0, "abc", [2, 3]), ("AVG_BY_CIRCLE", "PULL", 0, "abc", [1, 4]),
        ("AVG", "POP", 1, "abc", [2, 3, 4]), ("AVG", "POP", 2, "abc", [-1]),
        ("AVG", "POP", 1, "abcdef", [1]), ("AVG", "PULL", 0, "xy", []), ("?", "PULL", 0, "b", None),
    ],
)  # fmt: skip
def test_share_of_five_queues(strategy, mode, shared, members, expected):
    queues = [MessageQueue("T", "b0", at) for at in range(5)]
    asked = QueryAssignment("T", "G", "b", strategy)
    own = assigned(queues, list(members), asked, RequestMode("T", "G", mode, shared))
    assert expected == (own and [one.queue_id for one in own])
