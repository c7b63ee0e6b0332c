"""`message track` with traces, and `consume --sql`, against a real broker."""

import shlex
from collections.abc import Iterator

import pytest

from broker_trio import sql
from broker_trio.client import blocking
from broker_trio.client.admin.connections import Member
from broker_trio.model.names import TRACE_TOPIC
from broker_trio.ops.diagnosis.stalls import process_text
from broker_trio.wire.records.traces import TraceStep, encode_step
from tests.unit.cli.live import Live, live

pytestmark = pytest.mark.medium


@pytest.fixture(scope="module")
def cluster() -> Iterator[Live]:
    with live() as running:
        yield running


def test_track_shows_the_way_to_each_group(cluster: Live) -> None:
    """Either id is enough. One group rejects the message, and another's filter leaves it out."""
    with blocking.connect(cluster.nameservers, group="shop", message_traces=True) as mq:
        receipt = mq.send("orders", "pen", properties={"price": "3"})
        with (
            mq.subscribe("orders", group="bill", start="first") as got,
            got.handling(next(got)) as one,
        ):
            one.reject()
    with (
        blocking.connect(cluster.nameservers) as mq,
        mq.subscribe("orders", group="vip", filter=sql("price > 10"), start="first"),
    ):
        for given in (receipt.message_id, receipt.offset_message_id):
            way = cluster.json("message", "track", given)
            steps = [(step["group"], step["event"], step["attempt"]) for step in way["steps"]]
            assert steps == [("shop", "sent", None), ("bill", "received", 1), ("bill", "failed", 1)]
            verdicts = {row["group"]: row["verdict"] for row in way["groups"]}
            assert verdicts == {"bill": "dead letter", "vip": "filtered out"}
        shown = cluster.run("message", "track", receipt.message_id).stdout
    assert shown.index("sent") < shown.index("failed") < shown.index("filtered out")


def test_track_reports_missing_parts(cluster: Live) -> None:
    """A recalled timer has only a trace, and an untraced message only verdicts."""
    with blocking.connect(cluster.nameservers, message_traces=True) as mq:
        receipt = mq.send("later", "x", delay=1_000)
        mq.wait(receipt.recall)
    shown = cluster.run("message", "track", receipt.message_id).stdout
    assert shown.index("recalled") < shown.index("not in its topic now")
    assert "pending" not in shown
    plain = cluster.json("message", "send", "later", "y")["offset_message_id"]
    assert "no trace: clients write one" in cluster.run("message", "track", plain).stdout


@pytest.mark.parametrize("traced", [False, True])
def test_track_names_the_command_that_lists_a_pending_timer(cluster: Live, traced: bool) -> None:
    """Either id leads to it."""
    with blocking.connect(cluster.nameservers, message_traces=traced) as mq:
        receipt = mq.send("later", "x", delay=1_000)
    for given in ([receipt.offset_message_id], [receipt.message_id, "--topic", "later"]):
        shown = cluster.run("message", "track", *given, code=None).output
        assert "a pending timer" in shown
        advised = shlex.split(shown.split("next: broker-trio")[1].splitlines()[0])
        assert receipt.message_id in cluster.run(*advised).stdout


def test_track_names_the_command_that_lists_a_transaction(cluster: Live) -> None:
    """Its half message is not taken for one in the topic."""
    ids: list[str] = []

    async def leave_undecided(running):
        async with running.rocketmq.connect() as mq:
            await mq._sender().send_half("later", "x", "shop", ids.append)

    cluster.do(leave_undecided)
    shown = cluster.run("message", "track", ids[0], "--topic", "later", code=1).output
    assert "broker-trio transaction list" in shown


def test_track_finds_the_namespace_that_a_java_trace_leaves_out(cluster: Live) -> None:
    with blocking.connect(cluster.nameservers) as mq:
        *_, receipt = [mq.send(topic, "x") for topic in ("parcels", "a%parcels", "dev%parcels")]
        step = TraceStep(kind="Pub", message_id=receipt.message_id, topic="parcels")
        mq.send(TRACE_TOPIC, encode_step(step), keys=[receipt.message_id])
    way = cluster.json("message", "track", receipt.message_id)
    assert (way["topic"], way["stored"]) == ("dev%parcels", True)


def test_consume_with_a_tag_leaves_the_other_tags_to_the_group(cluster: Live) -> None:
    def consume(*options: str) -> str:
        return cluster.run("consume", "payments", "--group", "paying", *options).stdout

    cluster.run("topic", "create", "payments", "--queues", "1")
    with blocking.connect(cluster.nameservers) as mq:
        with mq.subscribe("payments", group="paying", filter="new || paid"):
            pass
        for tag in ("new", "paid", "noise", "new", "paid"):
            mq.send("payments", tag, tag=tag)
        assert consume("--no-commit", "--tag", "noise") == "noise\n"
        assert consume("--tag", "paid") == "paid\npaid\n"
        assert consume("--tag", "new", "--count", "1") == "new\n"
        mq.send("payments", "last", tag="paid")
        with mq.subscribe(
            "payments", group="paying", filter="new || paid", ordered=True
        ) as messages:
            for body in (b"new", b"last"):
                with messages.handling(next(messages)) as message:
                    assert message.body == body
    assert consume() == ""  # Neither a peek nor a start has selected all tags before.


def test_consume_selects_by_sql(cluster: Live) -> None:
    """A mistake is named, and tags and SQL exclude each other."""
    for price in ("3", "40"):
        cluster.run("message", "send", "offers", price, "--property", f"price={price}")
    assert cluster.run("consume", "offers", "--from-first", "--sql", "price > 10").stdout == "40\n"
    assert "write <>" in cluster.run("consume", "offers", "--sql", "a != 1", code=None).stderr
    assert "TAGS" in cluster.run("consume", "offers", "--sql", "a", "--tag", "b", code=2).stderr


def test_disagreeing_members_are_reported_by_commands(cluster: Live) -> None:
    cluster.run("message", "send", "mixed", "x")
    with (
        blocking.connect(cluster.nameservers, instance_name="one") as one,
        blocking.connect(cluster.nameservers, instance_name="two") as two,
        one.subscribe("mixed", group="mix", filter="new"),
    ):
        assert cluster.json("client", "consumers", "mix")["disagreement"] is None
        with two.subscribe("mixed", group="mix", filter="paid"):
            how = cluster.json("client", "consumers", "mix")["disagreement"]
            assert f"{two.client.client_id} reads mixed with filter 'paid'" in how
            assert "members disagree" in cluster.run("client", "consumers", "mix").stdout
            assert "client consumers mix" in cluster.run("doctor", code=None).stdout


def test_consume_asks_or_warns_while_the_group_has_members(
    cluster: Live, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.run("message", "send", "busy", "x")
    words = ("consume", "busy", "--group", "busy-group")
    assert cluster.run(*words).stderr == ""
    with blocking.connect(cluster.nameservers) as mq, mq.subscribe("busy", group="busy-group"):
        assert "group busy-group has 1 member online" in cluster.run(*words).stderr
        monkeypatch.setattr("broker_trio.cli.consume.command.at_terminal", lambda: True)
        cluster.run("message", "send", "busy", "theirs")
        refused = cluster.run(*words, stdin="n\n", code=3)
        assert ("theirs" in refused.stdout, "--no-commit" in refused.stderr) == (False, True)
        assert cluster.run(*words, "--no-commit").output == "theirs\n"
        assert "theirs" in cluster.run(*words, stdin="y\n").stdout
        assert cluster.run(*words, "--yes").stderr == ""


def test_consume_refuses_a_comma_between_tags(cluster: Live) -> None:
    cluster.run("message", "send", "tagged", "x")
    refused = cluster.run("consume", "tagged", "--tag", "new,paid", code=1)
    assert "separate tags with ||" in refused.stderr


def test_track_takes_the_offset_id_of_a_dead_letter(cluster: Live) -> None:
    with blocking.connect(cluster.nameservers) as mq:
        mq.send("dying", "pen")
        with (
            mq.subscribe("dying", group="strict", start="first") as got,
            got.handling(next(got)) as one,
        ):
            one.reject("no price")
        mq.wait(mq.client.session.routes.get_new, "%DLQ%strict")
        (dead,) = mq.wait(mq.client.admin.dead_letters.peek, "strict", 1)
    shown = cluster.run("message", "track", dead.offset_message_id).stdout
    assert shown.index("strict") < shown.index("dead letter") < shown.index("no price")


def test_group_why_prints_cause_evidence_and_a_command_that_works(cluster: Live) -> None:
    cluster.run("message", "send", "early", "x")
    with blocking.connect(cluster.nameservers) as mq, mq.subscribe("early", group="late"):
        summary, balance, _, cause, evidence, advice = cluster.run(
            "group", "why", "late", code=1
        ).stdout.splitlines()
        assert summary == "group late has 1 problem: 1 member online, a lag of 0 messages"
        assert (
            balance == "  early: 1 stored = 1 skipped (skipped: 1 stored before the group started)"
        )
        assert cause.startswith(
            "warn  the group skipped 1 message that early had before it started"
        )
        *_, heading, row, skips = cluster.run("group", "lag", "late").stdout.splitlines()
        assert (heading.split()[-1], row.split()) == ("skipped", ["early", "1", *"000000", "1"])
        assert skips == "skipped in early: 1 stored before the group started"
        assert evidence.endswith("it started at offset 1")
        cluster.run(*shlex.split(advice)[2:], "--yes")
        tree = cluster.json("group", "why", "late", code=1)
        assert (tree["healthy"], tree["causes"]) == (False, []), "it has acknowledged nothing"
        assert [(one["stored"], one["skipped"]) for one in tree["balances"]] == [(1, 0)]
        assert "early" in {one["topic"] for one in tree["holders"]}
    assert "no consumer group lately" in cluster.run("group", "why", "lately", code=1).stderr
    reset = ("offset", "reset", "late", "early", "--to", "first", "--broker", "broker-x")
    assert "broker-x is not a master" in cluster.run(*reset, code=1).stderr


@pytest.mark.parametrize(
    ("client_id", "location"),
    [
        ("a@b@web-1#4711#3fa2c1d09b7e", "host web-1, pid 4711"),
        ("10.0.0.7@4711#8123456789012", "host 10.0.0.7, pid 4711"),
        ("10.0.0.7@4711", "host 10.0.0.7, pid 4711"),
        ("python@123456789012", "host 10.0.0.9, connected from 10.0.0.9:5000"),
    ],
)
def test_a_member_is_named_with_host_and_pid(client_id: str, location: str) -> None:
    member = Member("g", "consumer", client_id, "10.0.0.9:5000", "JAVA", 0, ())
    assert f"{client_id} ({location})" == process_text(member)
