"""No message gets into the commit log past `Admission.admit`."""

import ast
from pathlib import Path

import pytest
import trio
import trio.testing

import broker_trio.broker
from broker_trio.broker.counters import TopicStats
from broker_trio.broker.produce.admission import Admission, SendTarget
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.topic import TopicConfig
from broker_trio.wire.records.batch import BatchItem, encode_batch
from tests.unit.broker.fakes import Broker, Producer, running, send_fields
from tests.unit.broker.produce.bursts import frame, learnt

BROKER = Path(broker_trio.broker.__file__).parent
ADMISSION = "produce/admission.py"
REPLICAS = {  # they append the bytes of records that their master has admitted
    "apache/slave.py",
    "pair/stream/streams.py",
}


def ways_around(module: str, source: str) -> list[str]:
    """Lines of a module of the broker by which a message could pass `admit`."""
    tree, found = ast.parse(source), []
    parents = {child: node for node in ast.walk(tree) for child in ast.iter_child_nodes(node)}
    waiting = {
        inner
        for node in ast.walk(tree)
        if isinstance(node, ast.AsyncFunctionDef)
        for inner in ast.walk(node)
    }
    for node in ast.walk(tree):
        if not isinstance(node, ast.Attribute):
            continue
        parent = parents[node]
        is_called = isinstance(parent, ast.Call) and parent.func is node
        if node.attr in {"appender", "append_raw", "stage"}:
            bad = module != ADMISSION
        elif node.attr == "replica" and is_called:
            bad = module not in REPLICAS
        elif node.attr == "admit":
            use = parents.get(parent)
            at_once = isinstance(use, ast.Attribute | ast.Expr)
            in_a_local = isinstance(use, ast.Assign) and all(
                isinstance(target, ast.Name) for target in use.targets
            )
            bad = not is_called or not (at_once or (in_a_local and node not in waiting))
        else:
            bad = False
        if bad:
            found.append(f"{module}:{node.lineno}: {ast.unparse(parent)}")
    return found


def test_only_the_admission_reaches_the_store_s_appender() -> None:
    """And nobody keeps what `admit` returned for later messages."""
    modules = {str(path.relative_to(BROKER)): path.read_text() for path in BROKER.rglob("*.py")}
    assert {ADMISSION, *REPLICAS} <= modules.keys()
    assert [line for name, source in modules.items() for line in ways_around(name, source)] == []


@pytest.mark.parametrize(
    "source",
    [
        "store.appender.append(draft)",
        "append = self._store.appender.append_burst",
        "store.log.stage(parts, size)",
        "store.replica().append(records)",
        "self._appender = admission.admit(target, 1, 10)",
        "admit = admission.admit",
        "async def f():\n appender = admission.admit(target, 1, 10)\n await g()",
    ],
)
def test_a_way_around_would_be_found(source: str) -> None:
    """Each kind that the test above looks for."""
    assert len(ways_around("produce/new.py", source)) == 1


class Ways:
    """Every way in which a message comes into the log of a broker."""

    def __init__(self, broker: Broker) -> None:
        self.broker = broker
        self.producer = Producer(broker)
        self.stored = broker.put()
        broker.put(level=1, body=b"due")
        self.producer.send(learnt())

    async def take(self) -> dict[str, int]:
        """The code of each response, by the way."""
        fields = send_fields()
        like, unlike = (
            [BatchItem(0, b"y" * size, b"") for size in sizes] for sizes in ([2], [2, 3])
        )
        back = {"offset": str(self.stored.physical_offset), "group": "G", "delayLevel": "0"}
        ask, later = self.broker.ask, self.broker.ask_later
        responses = {
            "send": ask(310, fields, b"x"),
            "send to a new topic": ask(310, {**fields, "b": "new"}, b"x"),
            "send to a retry topic": ask(310, {**fields, "b": "%RETRY%G"}, b"x"),
            "delayed send": ask(310, {**fields, "i": "DELAY\x011\x02"}, b"x"),
            "batch": ask(320, {**fields, "m": "true"}, encode_batch(like)),
            "batch of sizes": ask(320, {**fields, "m": "true"}, encode_batch(unlike)),
            "sent back": await later(36, back),
            "dead letter": await later(36, {**back, "delayLevel": "-1"}),
        }
        return {way: response.code for way, response in responses.items()}

    def burst(self) -> None:
        """Twenty sends in one read."""
        self.producer.send(b"".join(frame(100 + number) for number in range(20)))


async def test_a_limit_in_admit_is_felt_by_every_way_in(
    autojump_clock: trio.testing.MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Nothing is stored while it refuses; then all of it is, the delayed message included."""
    async with running("schedule") as broker:
        ways, log = Ways(broker), broker.store.log

        def refuse(*_args: object, **_kwargs: object) -> None:
            raise Refused(ResponseCode.SYSTEM_BUSY, "planted")

        with monkeypatch.context() as patch:
            patch.setattr(Admission, "admit", refuse)
            end = log.max_offset
            assert set((await ways.take()).values()) == {ResponseCode.SYSTEM_BUSY}
            ways.burst()
            await trio.sleep(5)
            assert log.max_offset == end
            assert broker.parts.schedule.refused
        await trio.sleep(1)
        assert b"due" in [one.body for one in broker.messages()]
        assert set((await ways.take()).values()) == {ResponseCode.SUCCESS}


async def test_a_burst_is_admitted_once(
    autojump_clock: trio.testing.MockClock, monkeypatch: pytest.MonkeyPatch, broker: Broker
) -> None:
    """For all of its messages."""
    ways, counts = Ways(broker), []
    admit = Admission.admit

    def counted(self, target, count, **how):
        counts.append(count)
        return admit(self, target, count, **how)

    monkeypatch.setattr(Admission, "admit", counted)
    ways.burst()
    assert counts == [20]


async def test_acknowledged_messages_bypass_limits_and_permissions(
    autojump_clock: trio.testing.MockClock, broker: Broker
) -> None:
    """A message that is sent back, or delayed and due, would otherwise be lost."""
    admission, limit = broker.parts.admission, broker.config.store.message_size_max
    usual, ordered = (
        SendTarget(TopicConfig("T", order=order), TopicStats()) for order in (False, True)
    )
    admission.admit(usual, 1, limit)
    admission.admit(ordered, 1, limit)
    broker.parts.settings.broker_permission = 4
    with pytest.raises(Refused, match="message_size_max"):
        admission.admit(usual, 1, limit + 1)
    with pytest.raises(Refused, match="brokerPermission"):
        admission.admit(ordered, 1, limit)
    admission.admit(None, 1, limit + 1)
