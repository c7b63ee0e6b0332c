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
        assert "broker-trio transaction resume shop" in cluster.run("doctor").stdout
        assert cluster.json("transaction", "list", "--group", "other")["transactions"] == []
        refused = cluster.run("transaction", "resume", "shop", "--id", ids[2], code=1)
        assert "broker-trio transaction list" in refused.stderr
        assert cluster.json("transaction", "resume", "shop", "--id", ids[0]) == {"resumed": ids[:1]}
        assert cluster.run("transaction", "resume", "shop").stdout == "resumed 1\n"
        listed = cluster.json("transaction", "list")["transactions"]
        assert {one["message_id"]: one["given_up"] for one in listed} == dict.fromkeys(ids, False)


def test_doctor_names_a_group_that_nobody_serves_and_an_operator_decides_its_orphan():
    async def send_half(running):
        ids = []
        async with running.rocketmq.connect() as mq:
            await mq._sender().send_half("orders", "a", "shop", ids.append)
        (one,) = running.rocketmq.parts().transactions.writer.table.by_key.values()
        one.began_ms -= 600_000
        return ids[0]

    def check(times):
        async def rounds(running):
            for _ in range(times):
                await running.rocketmq.parts().transactions.checks.round()

        cluster.do(rounds)
        return [one for one in cluster.json("doctor")["findings"] if one["check"] == "transactions"]

    with live() as cluster:
        message_id = cluster.do(send_half)
        assert check(1) == []
        (finding,) = check(1)
        assert (finding["level"], finding["subject"]) == ("warn", "shop")
        assert "1 message not delivered" in finding["text"]
        assert "no producer of this group responds" in finding["text"]
        assert finding["advice"].startswith("broker-trio transaction list --group=shop")
        cluster.run("transaction", "commit", message_id, "--yes", code=1)
        assert len(check(14)) == 1
        assert "orphaned" in cluster.run("transaction", "list").stdout
        cluster.run("transaction", "commit", message_id, "--yes")
        assert check(1) == []
