"""A paused group gets no messages and no errors, by the command and by the console alike."""

import json
from functools import partial

import pytest
import trio
from structlog.testing import capture_logs

from broker_trio.client.errors import BrokerRefused
from broker_trio.client.routes.calls import Calls
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.wire.headers.pull import PullMessageRequestHeader
from broker_trio.wire.pop.headers import FROM_LAST, PopMessageRequestHeader
from tests.unit.console.served import ADMIN, SHOP, command_at, typed
from tests.waiting import until

OPERATOR = {
    "name": "operator",
    "secret": "the secret of the operator",
    "allow": [{"group": "billing", "actions": ["Get", "Update"]}],
}


async def create_billing(cluster):
    await cluster.topic("orders")
    await cluster.admin.groups.create("billing", {})


async def pull(cluster, offset=0, *, hold=False, commit=-1):
    header = PullMessageRequestHeader(
        consumer_group="billing", topic="orders", queue_id=0, queue_offset=offset, max_msg_nums=32,
        sys_flag=5 | 2 * hold, commit_offset=commit, suspend_timeout_millis=60_000,
        subscription="*", sub_version=0,
    )  # fmt: skip
    codes = (ResponseCode.SUCCESS, ResponseCode.PULL_NOT_FOUND, ResponseCode.PULL_OFFSET_MOVED)
    response = await cluster.calls.ask(
        cluster.rocketmq.address, RequestCode.PULL_MESSAGE, header, accept=codes, longer_s=60
    )
    return response.code, int(response.ext["nextBeginOffset"])


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["cluster", "broadcast", "pop"])
async def test_waiting_consumer_gets_its_message_only_after_the_pause(cluster, mq, mode):
    await create_billing(cluster)
    parts = cluster.rocketmq.parts()
    waiting = parts.pop.state.waiting if mode == "pop" else parts.held
    received = []

    async def receive_one():
        async with mq.subscribe("orders", group="billing", mode=mode, start="first") as orders:
            message = await anext(orders)
            async with message:
                received.append((message.body, message.attempt))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(receive_one)
        await until(lambda: waiting.count, pause_s=0.005)
        (await cluster.admin.groups.pause("billing")).done()
        await mq.send("orders", "during the pause")
        await trio.testing.wait_all_tasks_blocked(0.02)
        # The message woke its old request.
        await until(lambda: waiting.count or received, pause_s=0.005)
        assert (parts.stats.totals.gets, received) == (0, [])
        (await cluster.admin.groups.resume("billing")).done()
        nursery.cancel_scope.relative_deadline = 10  # less than its request may wait
    assert received == [(b"during the pause", 1)]


async def test_paused_pull_commits_and_then_obeys_a_reset(cluster):
    await create_billing(cluster)
    for _ in range(3):
        await cluster.send("orders", b"x")
    await cluster.admin.groups.pause("billing")
    held = cluster.rocketmq.parts().held
    responses = []

    async def hold():
        responses.append(await pull(cluster, 1, hold=True, commit=1))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(hold)
        await until(lambda: held.count, pause_s=0.005)
        await cluster.send("orders", b"wakes nothing")
        assert (await cluster.admin.offsets.lag("billing")).messages == 3
        moves = await cluster.admin.offsets.plan_reset("billing", "orders", "last")
        assert (responses, held.woken) == ([], 0)
        await cluster.admin.offsets.reset("billing", moves)
    assert responses == [(ResponseCode.PULL_NOT_FOUND, 1)]
    assert await pull(cluster, 1) == (ResponseCode.PULL_OFFSET_MOVED, 4)


async def test_group_that_first_pops_during_a_pause_starts_then(cluster):
    await create_billing(cluster)
    await cluster.admin.groups.pause("billing")
    header = PopMessageRequestHeader(
        consumer_group="billing", topic="orders", queue_id=-1, max_msg_nums=1, invisible_time=1,
        poll_time=0, born_time=0, init_mode=FROM_LAST,
    )  # fmt: skip
    await cluster.calls.ask(
        cluster.rocketmq.address, RequestCode.POP_MESSAGE, header,
        accept=(ResponseCode.POLLING_TIMEOUT,),
    )  # fmt: skip
    await cluster.send("orders", b"x")
    assert (await cluster.admin.offsets.lag("billing")).messages == 1


async def test_pause_survives_a_restart_and_other_changes(cluster, rocketmq):
    await create_billing(cluster)
    await cluster.send("orders", b"x")
    await cluster.admin.groups.pause("billing")
    await rocketmq.restart_broker()
    await command_at(rocketmq, "group", "change", "billing", "--retries", "3")
    assert await pull(cluster) == (ResponseCode.PULL_NOT_FOUND, 0)
    assert (
        "paused on broker-a" in (await command_at(rocketmq, "group", "describe", "billing")).stdout
    )


async def test_disabling_is_no_pause_and_resume_does_not_end_it(cluster, rocketmq):
    await create_billing(cluster)
    groups = cluster.admin.groups
    await groups.pause("billing")
    await groups.change("billing", {"consume_enable": True})
    await groups.change("billing", {"consume_enable": False})
    await groups.resume("billing")
    with pytest.raises(BrokerRefused, match="consumeEnable"):
        await pull(cluster)
    refused = await command_at(rocketmq, "group", "resume", "billing", code=1)
    assert "group change billing --enable" in refused.stderr


@pytest.mark.slow
@pytest.mark.rocketmq(brokers=2)
async def test_console_and_commands_pause_every_broker_and_say_so(web, cluster, rocketmq):
    await cluster.topic("orders")
    await cluster.admin.groups.create("billing", {}, broker="broker-a")
    await cluster.send("orders", b"x")
    await cluster.commit(0)
    group = partial(command_at, rocketmq, "group")
    plan = await web.plan("pause-group", group="billing")
    text = (await typed(plan, code=3)).stderr.splitlines()[0].partition("nothing done yet: ")[2]
    assert f"Nothing is done yet. {text} The same" in plan.text
    await typed(plan, "--dry-run", "--yes")
    assert "Paused" not in (await web.get("/groups/billing")).text
    assert "Done billing: paused on broker-a, broker-b" in (await web.confirm(plan)).text
    assert "billing paused" in (await web.get("/groups")).text
    page = await web.get("/groups/billing")
    assert "the group is paused" in page.text
    assert "/actions/resume-group?group=billing" in page.html
    why = json.loads((await group("why", "billing", "--json", code=1)).stdout)
    assert [(one["kind"], one["level"]) for one in why["causes"]] == [("paused", "warn")]
    assert json.loads((await typed(page, "--json")).stdout) == {
        "group": "billing", "members": 0, "lag": 1, "paused": False,
        "brokers": ["broker-a", "broker-b"], "slaves_behind": [],
    }  # fmt: skip
    assert await pull(cluster) == (ResponseCode.SUCCESS, 1)
    for name in ("biling", "TOOLS_CONSUMER"):
        await group("pause", name, "--yes", code=1)


async def test_broker_without_pauses_is_named_with_the_alternative(web, cluster, monkeypatch):
    await create_billing(cluster)
    ask = Calls.ask

    def ask_like_apache(self, address, code, *arguments, **named):
        code = 26_999 if code == RequestCode.PAUSE_GROUP else code
        return ask(self, address, code, *arguments, **named)

    monkeypatch.setattr(Calls, "ask", ask_like_apache)
    text = (await web.confirm(await web.plan("pause-group", group="billing"))).text
    assert "have no pause: broker-a; paused on: none" in text
    assert "group change billing --disable" in text


@pytest.mark.slow
@pytest.mark.rocketmq(accounts=[ADMIN, SHOP, OPERATOR])
async def test_pause_needs_update_on_the_group_and_is_audited(web, cluster):
    await create_billing(cluster)
    await web.sign_in(SHOP)
    refused = await web.confirm(await web.plan("pause-group", group="billing"))
    assert "shop may not Update on Group:billing" in refused.text
    await web.sign_in(OPERATOR)
    with capture_logs() as logs:
        for action in ("pause-group", "resume-group"):
            assert "Done" in (await web.confirm(await web.plan(action, group="billing"))).text
    changed = [one for one in logs if one["event"] == "audit.changed"]
    assert [(one["user"], one["request"], one["names"]) for one in changed] == [
        ("operator", "PAUSE_GROUP", "Group:billing"),
        ("operator", "RESUME_GROUP", "Group:billing"),
    ]
