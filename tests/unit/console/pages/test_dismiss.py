"""Dismissed dead letters need no attention, and stay counted and readable."""

import json
import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from broker_trio.broker.balance import dismissals
from broker_trio.client.admin.dead_letters import cause_of
from broker_trio.client.errors import BrokerRefused, ClientError, NotAllowed
from broker_trio.client.routes.calls import Calls
from broker_trio.model.codes import RequestCode
from broker_trio.wire.dismissals import has_offset, merge_runs, subtract_runs
from tests.unit.console.pages.dead_letters import dead_letters
from tests.unit.console.served import ADMIN, SHOP, command_at, typed

pytestmark = pytest.mark.medium


CAUSES = ["no price", "too late", "no price", "too late"]
RUNS = st.lists(
    st.builds(lambda begin, count: (begin, begin + count), st.integers(0, 20), st.integers(1, 5))
)


async def count_letters(mq):
    """Waiting, dismissed, and dead in the balance."""
    dead = await mq.admin.dead_letters.of("billing")
    balance = (await mq.admin.offsets.lag("billing")).balances["orders"]
    assert dead.dismissed == balance.dead_dismissed
    return dead.waiting, dead.dismissed, balance.counts()["dead"]


async def run_json(rocketmq, command):
    return json.loads((await command_at(rocketmq, *command.split(), "--json")).stdout)


async def test_group_needs_no_attention_until_its_next_dead_letter(web, cluster, rocketmq, mq):
    async def is_warned_of():
        why = await command_at(rocketmq, "group", "why", "billing", "--json", code=1)
        causes = json.loads(why.stdout)["causes"]  # It is never healthy, since it has no member.
        is_diagnosed = "dead_letters" in [cause["kind"] for cause in causes]
        assert is_diagnosed == ("dead letters" in (await web.get("/groups")).text)
        return is_diagnosed

    await dead_letters(cluster, CAUSES)
    await cluster.commit(4)
    assert "/actions/dismiss?group=billing" in (await web.get("/dead-letters/billing")).html
    plan = await web.plan("dismiss", group="billing", cause="price")
    assert "2 of the 4 waiting" in (await typed(plan, code=3)).stderr
    await typed(plan, "--dry-run", "--yes")
    assert await count_letters(mq) == (4, 0, 4)
    assert "2 of the dead letters of billing dismissed" in (await web.confirm(plan)).text
    assert await count_letters(mq) == (2, 2, 4)
    assert "no price" not in (await web.get("/dead-letters/billing")).text
    assert await is_warned_of()
    for expected in (2, 0):
        assert expected == (await run_json(rocketmq, "dlq dismiss billing --yes"))["dismissed"]
    assert await count_letters(mq) == (0, 4, 4)
    assert not await is_warned_of()
    assert (await run_json(rocketmq, "dlq count billing --all"))["messages"] == 4
    await dead_letters(cluster, ["no price"])
    await cluster.commit(5)
    assert await is_warned_of()


async def test_letter_that_arrives_after_the_plan_goes_on_waiting(web, cluster, mq):
    await dead_letters(cluster, CAUSES)
    plan = await web.plan("dismiss", group="billing")
    await dead_letters(cluster, ["new"])
    await cluster.commit(5)
    await web.confirm(plan)
    assert await count_letters(mq) == (1, 4, 5)


async def test_send_back_leaves_dismissed_letters_dead_unless_asked_for_all(cluster, rocketmq, mq):
    await dead_letters(cluster, CAUSES)
    await cluster.commit(4)
    await run_json(rocketmq, "dlq dismiss billing --cause price --yes")
    assert (await run_json(rocketmq, "dlq send-back billing --yes"))["sent"] == 2
    assert await count_letters(mq) == (0, 2, 2)
    await run_json(rocketmq, "dlq send-back billing --all --cause price --yes")
    assert await count_letters(mq) == (0, 0, 0)
    assert len(rocketmq.messages("%RETRY%billing")) == 4


async def test_future_offsets_and_too_many_runs_are_refused(cluster, mq, monkeypatch):
    monkeypatch.setattr(dismissals, "RUNS_MAX", 1)
    await dead_letters(cluster, CAUSES)
    (queue,) = (await mq.admin.dead_letters.of("billing")).queues
    for runs, cause in (([(0, 5)], "no dead letters"), ([(0, 1), (2, 3)], "without a filter")):
        with pytest.raises(BrokerRefused, match=cause):
            await mq.admin.dead_letters.dismiss(queue, runs)
    assert await mq.admin.dead_letters.dismiss(queue) == 4


async def test_apaches_broker_is_named_as_unable_to_dismiss(cluster, mq, monkeypatch):
    await dead_letters(cluster, CAUSES)
    (queue,) = (await mq.admin.dead_letters.of("billing")).queues
    ask = Calls.ask

    def ask_like_apache(self, address, code, *arguments, **named):
        code = 26_999 if code == RequestCode.DISMISS_DEAD_LETTERS else code
        return ask(self, address, code, *arguments, **named)

    monkeypatch.setattr(Calls, "ask", ask_like_apache)
    with pytest.raises(ClientError, match="broker-a is Apache's broker, and cannot dismiss"):
        await mq.admin.dead_letters.dismiss(queue)


@pytest.mark.rocketmq(accounts=[ADMIN, SHOP])
async def test_dismissal_needs_a_right_and_the_timeline_has_who_did_it(web, cluster, rocketmq, mq):
    await dead_letters(cluster, CAUSES)
    (queue,) = (await mq.admin.dead_letters.of("billing")).queues
    async with rocketmq.connect(user="shop") as consumer:
        with pytest.raises(NotAllowed, match="Group:billing"):
            await consumer.admin.dead_letters.dismiss(queue)
    await web.sign_in(ADMIN)
    await web.confirm(await web.plan("dismiss", group="billing", cause="price"))
    expected = "dismiss 2 of the dead letters of Group:billing with cause 'price' by admin"
    assert expected in (await web.get("/events")).text


@given(RUNS, RUNS)
def test_runs_behave_as_sets_of_offsets(runs, removed):
    def offsets(some):
        return [offset for run in some for offset in range(*run)]

    left = subtract_runs(merge_runs(runs), merge_runs(removed))
    assert sorted(set(offsets(runs)) - set(offsets(removed))) == offsets(left)
    assert offsets(left) == [offset for offset in range(30) if has_offset(left, offset)]


@pytest.mark.parametrize("action", ["dismiss", "send-back"])
async def test_row_of_a_cause_acts_only_on_its_own_letters(web, cluster, action):
    others = ["timeout of the bank", "Timeout", "no route to 10.0.0.1", "no route to 10.0.0.2"]
    await dead_letters(cluster, ["timeout", "timeout", *others])
    page = await web.get("/dead-letters/billing")
    exports = page.all(r'href="([^"]*/export\?[^"]*)"')
    assert [len((await web.get(one)).body.splitlines()) for one in exports] == [2, 2, 1, 1]
    form = await web.get(page.all(rf'href="(/actions/{action}\?[^"]*=timeout)"')[0])
    fields = dict(re.findall(r'<input name="(\w+)" value="([^"]*)"', form.html))
    plan = await web.plan(action, **fields)
    assert "--exact-cause timeout" in plan.command
    await typed(plan, "--dry-run", "--yes")
    await web.confirm(plan)
    waiting = await cluster.admin.dead_letters.peek("billing", 10)
    assert [cause_of(one) for one in waiting] == others


@pytest.mark.slow
@pytest.mark.rocketmq(brokers=2)
async def test_nothing_is_done_with_dead_letters_while_a_broker_is_gone(web, cluster, rocketmq):
    await dead_letters(cluster, CAUSES)
    await rocketmq.stop_broker("broker-b")
    for action in ("dismiss", "send-back"):
        refused = await web.plan(action, group="billing")
        assert "broker-b" in refused.text
        assert "Nothing is done yet" not in refused.text
    for command in ("dlq list", "dlq export billing", "dlq dismiss billing --yes"):
        assert "broker-b" in (await command_at(rocketmq, *command.split(), code=1)).stderr
