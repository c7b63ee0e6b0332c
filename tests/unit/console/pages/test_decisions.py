"""An operator commits or rolls back a given-up transaction, in the console or by the command."""

import json

import pytest
from structlog.testing import capture_logs

from tests.unit.console.pages.transactions import give_up, send_half
from tests.unit.console.served import ADMIN, command_at, typed

pytestmark = pytest.mark.slow

READER = {
    "name": "reader",
    "secret": "the secret of the reader",
    "allow": [
        {"cluster": "DefaultCluster", "actions": ["Get"]},
        {"topic": "orders", "actions": ["Pub", "Sub", "Get"]},
    ],
}
OPERATOR = {
    "name": "operator",
    "secret": "the secret of the operator",
    "allow": [
        {"cluster": "DefaultCluster", "actions": ["Get"]},
        {"topic": "orders", "actions": ["Update"]},
    ],
}


async def delivered(cluster):
    return [one.body for one in await cluster.admin.messages.newest("orders", 10)]


async def test_console_commits_and_the_shown_command_rolls_back(web, cluster):
    await cluster.topic("orders")
    await give_up(cluster, "PAID")
    page = await web.get("/transactions")
    story = page.all(r'"(/message\?[^"]*)"')[0]
    assert "its transaction was given up" in (await web.get(story)).text
    (offset_id,) = page.all(r"/actions/commit-transaction\?id=(\w+)")
    plan = await web.plan("commit-transaction", id=offset_id)
    opposite = await web.plan("roll-back-transaction", id="PAID")
    assert "This loses messages" in opposite.text
    text = (await typed(plan, code=3)).stderr
    assert "would be committed: the groups of topic orders would get its message" in text
    await typed(plan, "--dry-run", "--yes")
    assert await delivered(cluster) == []
    assert "Done PAID: committed at broker-a" in (await web.confirm(plan)).text
    assert "is already committed" in (await web.confirm(opposite)).text
    assert "Not delivered" not in (await web.get(story)).text

    await give_up(cluster, "UNPAID")
    story = (await web.get("/transactions")).all(r'"(/message\?[^"]*)"')[0]
    plan = await web.plan("roll-back-transaction", id="UNPAID")
    result = json.loads((await typed(plan, "--yes", "--json")).stdout)
    assert (result["message_id"], result["decision"]) == ("UNPAID", "rollback")
    assert "Not delivered: its transaction was rolled back" in (await web.get(story)).text
    assert "No transaction is open" in (await web.get("/transactions")).text
    assert await delivered(cluster) == [b"PAID"]


@pytest.mark.rocketmq(brokers=2)
async def test_open_unknown_and_ambiguous_ids_are_refused(web, cluster, rocketmq):
    await cluster.topic("orders")
    await send_half(cluster, "OPEN")
    assert "commit-transaction" not in (await web.get("/transactions")).html
    for broker in cluster.brokers:
        await give_up(cluster, "TWICE", broker)
    for message_id, cause in {
        "OPEN": "is not given up",
        "ABSENT": "not among the undecided transactions",
        "TWICE": "decide each by its offset id",
    }.items():
        refused = await command_at(rocketmq, "transaction", "commit", message_id, "--yes", code=1)
        assert cause in refused.stderr
    assert await delivered(cluster) == []
    offset_id = refused.stderr.partition(" at broker-b")[0].split()[-1]
    await command_at(rocketmq, "transaction", "commit", offset_id, "--yes")
    assert await delivered(cluster) == [b"TWICE"]


@pytest.mark.rocketmq(accounts=[ADMIN, READER, OPERATOR])
async def test_decision_needs_update_on_the_topic_and_is_audited(web, cluster):
    await cluster.topic("orders")
    await give_up(cluster, "PAID")
    await web.sign_in(READER)
    refused = await web.confirm(await web.plan("commit-transaction", id="PAID"))
    assert "reader may not Update on Topic:orders" in refused.text
    await web.sign_in(OPERATOR)
    with capture_logs() as logs:
        assert "Done" in (await web.confirm(await web.plan("commit-transaction", id="PAID"))).text
    (changed,) = [one for one in logs if one["event"] == "audit.changed"]
    assert (changed["user"], changed["request"]) == ("operator", "COMMIT_GIVEN_UP")
    assert "PAID" in changed["names"]
