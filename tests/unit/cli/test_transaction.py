"""`broker-trio transaction` shows what is undecided, and resumes what was given up."""

from broker_trio.broker.transactions import listing
from broker_trio.broker.transactions.history import TransactionHistory
from tests.unit.cli.live import live


def test_list_and_resume(monkeypatch):
    """Two of three transactions are given up, and come on two pages."""
    monkeypatch.setattr(listing, "READ_MAX", 1)

    async def leave_undecided(running):
        ids, parts = [], running.rocketmq.parts()
        async with running.rocketmq.connect() as mq:
            for body in "abc":
                await mq._sender().send_half("orders", body, "shop", ids.append)
        writer = parts.transactions.writer
        for one in list(writer.table.by_key.values())[:2]:
            writer.give_up(one, await TransactionHistory(parts.store).half_at(one.physical_offset))
        await TransactionHistory(parts.store).visible()
        return ids

    with live() as cluster:
        assert cluster.run("transaction", "list").stdout == "no undecided transactions\n"
        ids = cluster.do(leave_undecided)
        assert cluster.run("transaction", "list").stdout.count("given up") == 2
        assert cluster.json("transaction", "list", "--group", "other")["transactions"] == []
        refused = cluster.run("transaction", "resume", "shop", "--id", ids[2], code=1)
        assert "broker-trio transaction list" in refused.stderr
        assert cluster.json("transaction", "resume", "shop", "--id", ids[0]) == {"resumed": ids[:1]}
        assert cluster.run("transaction", "resume", "shop").stdout == "resumed 1\n"
        listed = cluster.json("transaction", "list")["transactions"]
        assert {one["message_id"]: one["given_up"] for one in listed} == dict.fromkeys(ids, False)
