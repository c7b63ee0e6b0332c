"""Tests subscriptions to lite topics, their limits and their start options."""

import pytest
import trio

from broker_trio.broker.config import PopSection
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.topic import TopicConfig
from broker_trio.wire.access.rights import SUB, on_group, on_topic
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.lite.bodies import (
    COMPLETE_REMOVE,
    PARTIAL_ADD,
    PARTIAL_REMOVE,
    LiteSubscriptionChange,
    LiteSubscriptionChanges,
    OffsetOption,
)
from tests.unit.broker.fakes import request
from tests.unit.broker.lite.rig import EXCLUSIVE, WILDCARD, opened, seen


def notices(rig):
    assert set(rig.session.codes()) <= {RequestCode.NOTIFY_UNSUBSCRIBE_LITE}
    return [command.ext["liteTopic"] for command in rig.session.sent]


@pytest.mark.parametrize(
    ("group", "names", "fields", "code", "cause"),
    [
        ("none", ["a"], {}, 26, "create it with the attribute lite.bind.topic=T"),
        ("plain", ["a"], {}, 29, "is no lite group"),
        ("G", ["a"], {"topic": "U"}, 29, "is bound to the parent topic [T], not to [U]"),
        ("of-plain", ["a"], {"topic": "U"}, 29, "needs the attribute message.type=LITE"),
        ("all", ["a"], {}, 29, "gets all lite topics"),
        ("G", ["a", "b c"], {}, 29, "characters other than"),
        ("G", ["a"], {"action": "ADD"}, 29, "is none of"),
        ("G", ["a"], {"offset_option": OffsetOption("OFFSET", -1)}, 29, "start option"),
        ("small", ["a", "b"], {}, 2018, "lite.sub.client.quota"),
        ("G", ["a", "b", "c", "d"], {}, 2018, "pop.lite_subscriptions_max"),
    ],
)
async def test_a_refusal_names_its_cause_and_changes_nothing(
    autojump_clock, group, names, fields, code, cause
):
    async with opened(pop=PopSection(lite_subscriptions_max=3)) as rig:
        rig.parts.topics.put(TopicConfig("U"))
        rig.parts.groups.require("plain")
        rig.bind("of-plain", {"lite.bind.topic": "U"})
        rig.bind("all", WILDCARD)
        rig.bind("small", {"lite.sub.client.quota": "1"})
        response = await rig.other("c1", group).ask_subscribe(*names, **fields)
        assert response.code == code
        assert cause in response.remark
        assert rig.parts.lite.subscriptions.client_count == 0


class CallerWithout:
    """An account that has every right but one."""

    def __init__(self, missing):
        self.missing = missing

    def require(self, *needs):
        if self.missing in needs:
            raise Refused(ResponseCode.NO_PERMISSION, "no right")


@pytest.mark.parametrize(
    "missing", [on_topic(SUB, "T"), on_group(SUB, "G")], ids=["topic", "group"]
)
async def test_each_change_needs_the_rights_to_its_topic_and_group(autojump_clock, missing):
    changes = [
        LiteSubscriptionChange(PARTIAL_ADD, "c1", "other", "U", ["a"]),
        LiteSubscriptionChange(PARTIAL_ADD, "c1", "G", "T", ["a"]),
    ]
    body = encode_body(LiteSubscriptionChanges(changes), Serialize.JSON)
    asked = request(RequestCode.LITE_SUBSCRIPTION_CTL, body=body)
    asked.caller = CallerWithout(missing)
    async with opened() as rig:
        assert rig.broker.dispatcher.dispatch(asked).code == ResponseCode.NO_PERMISSION


async def test_deliveries_stop_with_a_subscription_and_the_offset_stays(autojump_clock):
    async with opened() as rig:
        await rig.put("a", "b", "c")
        await rig.send_set("a", "b", "c")
        assert len(await rig.drain()) == 3
        await rig.put("a", "b", "c")
        await rig.subscribe("a", action=PARTIAL_REMOVE)
        await rig.send_set("c")
        assert seen(await rig.drain()) == [("c", 1, 1)]
        await rig.subscribe(action=COMPLETE_REMOVE)
        assert rig.parts.lite.subscriptions.count == 0
        await rig.subscribe("a")
        assert seen(await rig.drain()) == [("a", 1, 1)]


@pytest.mark.parametrize("cause", ["never sent", "silence", "another binding"])
async def test_a_client_learns_that_its_set_is_unknown(autojump_clock, cause):
    async with opened() as rig:
        await (rig.subscribe("a") if cause == "never sent" else rig.send_set("a"))
        if cause == "silence":
            await trio.sleep(190)
        if cause == "another binding":
            rig.bind(attributes=EXCLUSIVE)
        response = await rig.ask_pop(poll=20, needs_subscription=True)
        assert response.code == ResponseCode.SUBSCRIPTION_NOT_EXIST
        await rig.send_set()
        assert await rig.pop(needs_subscription=True) == []


@pytest.mark.parametrize("attributes", [{}, WILDCARD], ids=["subscribed", "wildcard"])
async def test_the_waiting_pop_of_a_client_that_leaves_is_ended(autojump_clock, attributes):
    async with opened(attributes) as rig:
        await rig.send_set()
        with trio.fail_after(2):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(rig.pop, 32, 30, 20)
                await trio.sleep(1)
                await rig.subscribe(action=COMPLETE_REMOVE)


async def test_the_last_subscriber_wins_and_an_old_set_does_not_win_back(autojump_clock):
    async with opened(EXCLUSIVE) as loser:
        winner = loser.other("c2")
        await loser.subscribe("a", "b")
        await loser.put("a")
        await winner.subscribe("a")
        await loser.send_set("a", "b")
        assert (notices(loser), notices(winner)) == (["a", "a"], [])
        assert await loser.pop() == []
        assert seen(await winner.drain()) == [("a", 0, 1)]
        winner.session.closed = True
        await loser.send_set("a")
        await loser.put("a")
        assert seen(await loser.drain()) == [("a", 1, 1)]


async def test_the_later_subscription_wins_even_if_it_arrives_first(autojump_clock):
    async with opened(EXCLUSIVE) as early:
        late = early.other("c2")
        await late.subscribe("a", version=8)
        await early.subscribe("a", version=7)
        assert (notices(early), notices(late)) == (["a"], [])


@pytest.mark.parametrize("when", ["exclusive", "unsubscribe"])
async def test_a_group_starts_again_if_its_attribute_says_so(autojump_clock, when):
    async with opened(EXCLUSIVE | {f"lite.sub.reset.offset.{when}": "true"}) as rig:
        await rig.subscribe("a")
        await rig.put("a")
        await rig.drain()
        await rig.subscribe("a")
        assert await rig.drain() == []
        if when == "unsubscribe":
            await rig.subscribe("a", action=PARTIAL_REMOVE)
        second = rig.other("c2")
        await second.subscribe("a")
        assert seen(await second.drain()) == [("a", 0, 1)]


@pytest.mark.parametrize(
    ("kind", "value", "first", "skipped"),
    [
        ("POLICY", 0, 2, 0),
        ("POLICY", 1, 0, 0),
        ("POLICY", 2, 5, 3),
        ("OFFSET", 3, 3, 1),
        ("OFFSET", 99, 5, 3),
        ("TAIL_N", 1, 1, 0),
        ("TAIL_N", 9, 0, 0),
        ("TIMESTAMP", None, 4, 2),
    ],
)
async def test_a_start_option_moves_the_offset(autojump_clock, kind, value, first, skipped):
    async with opened() as rig:
        await rig.subscribe("a")
        await rig.put("a", "a")
        await rig.drain()
        await rig.put("a", "a")
        await trio.sleep(3)
        value = rig.broker.clock.wall_ms() if value is None else value
        await rig.put("a")
        await rig.subscribe("a", offset_option=OffsetOption(kind, value))
        assert rig.balance().get("reset", 0) == skipped
        await rig.put("a")
        assert [one.offset for one in await rig.drain()] == list(range(first, 6))
