"""Commands and the first page do not let a group in trouble look like a healthy one."""

import json

import pytest

from broker_trio.ops.status import text as status_text
from tests.unit.console.served import command_at

pytestmark = pytest.mark.slow


async def test_lag_shows_dead_letters_and_pauses(cluster, rocketmq):
    async def lag(*words):
        return (await command_at(rocketmq, "group", "lag", *words)).stdout

    await cluster.topic("orders")
    await cluster.admin.groups.create("billing", {})
    message_id = await cluster.send("orders", b"x")
    await cluster.commit(1)
    healthy = await lag()
    assert ("dead" in healthy, "paused" in healthy) == (False, False)
    await cluster.kill_off("billing", message_id, cause="no price")
    (await cluster.admin.groups.pause("billing")).done()
    await lag("billing")  # only this form waits until the broker has counted the dead letter
    heading, row, note = (await lag()).splitlines()
    assert " ".join(heading.split()) == "group topic lag in flight dead consumed up to"
    assert row.split()[:5] == ["billing", "orders", "0", "0", "1"]
    assert note == "group billing is paused"
    assert note in await lag("billing")
    assert note in await lag("billing", "--queues")
    assert json.loads(await lag("--json"))["groups"][0]["paused"] is True


async def test_slips_of_an_operator_get_a_true_response(cluster, rocketmq):
    await cluster.admin.groups.create("billing", {})
    resumed = await command_at(rocketmq, "group", "resume", "billing")
    assert resumed.stdout == "billing: was not paused on broker-a\n"
    for verb in ("why", "lag", "describe", "resume"):
        misspelt = await command_at(rocketmq, "group", verb, "biling", code=1)
        assert "did you mean billing?" in misspelt.stderr
    unlike = await command_at(rocketmq, "group", "why", "audit", code=1)
    assert "did you mean" not in unlike.stderr
    unknown = await command_at(rocketmq, "group", "unpause", "billing", code=2)
    assert "Did you mean 'resume'?" in unknown.stderr


async def test_first_page_counts_the_groups_that_it_leaves_out(web, cluster, monkeypatch):
    monkeypatch.setattr(status_text, "CONCERNS_SHOWN_MAX", 2)
    await cluster.topic("orders")
    await cluster.send("orders", b"waits")
    for group in ("audit", "billing", "mail"):
        assert not (await web.get("/")).next
        await cluster.admin.groups.create(group, {})
        await cluster.admin.offsets.commit(
            group, cluster.queue("orders"), cluster.rocketmq.address, 0
        )
    first = await web.get("/")
    assert "1 to 2 of 3" in first.text
    assert (first.text + (await web.get(first.next)).text).count("has 1 message waiting") == 3
