"""Real clients deploy a wider filter, and roll it back, in a group with a filter wait.

The deployments mostly wait, so all that were selected run at the same time on one cluster.
"""

import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import trio

from broker_trio import connect
from broker_trio.broker.consume.sorting import MEMBER_LEFT
from broker_trio.client.admin.dead_letters import cause_of
from broker_trio.client.consume.options import ConsumerOptions
from broker_trio.client.consume.tag_filter import filters_of
from broker_trio.model.codes import RequestCode
from broker_trio.model.group import FILTER_WAIT
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.pop.bodies import POP, RequestMode
from tests.interop import raw
from tests.interop.clusters import PATIENT
from tests.interop.go_programs import go_program
from tests.interop.promises import clients
from tests.interop.promises.promise import Kind
from tests.interop.promises.trial import PAUSE_S, Site, Trial, list_bodies
from tests.waiting import leave_time_for, wait_for

QUEUES = 4
PATIENCE_S = 150  # A rollback waits for 45 s, after a gRPC client has taken 20 s to close.
AT_ONCE = 8
TAGS = ({"tags": "placed"}, {"tags": "placed||refunded"})
SQL = ({"sql": "TAGS = 'placed'"}, {"sql": "TAGS IN ('placed', 'refunded')"})
KINDS = {
    "java": Kind.REMOTING,
    "java-orderly": Kind.REMOTING,
    "java-pop": Kind.REMOTING,
    "go": Kind.REMOTING,
    "go-untyped": Kind.REMOTING,  # Its selector names no type of filter.
    "grpc-push": Kind.PUSH,
    "grpc-simple": Kind.SIMPLE,
}


def until(holds: Callable[[], object], what: Callable[[], object]) -> None:
    wait_for(holds, what, PATIENCE_S, pause_s=PAUSE_S)


class GoMember:
    def __init__(self, command: list[str], output: Path) -> None:
        self._output = output
        with output.open("wb") as file:
            self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=file)

    def list_bodies(self) -> list[str]:
        lines = self._output.read_text().splitlines()
        return [line[1:] for line in lines if line.startswith("@")]

    def close(self) -> None:
        if self._process.returncode is None:
            self._process.communicate(timeout=PATIENCE_S)


class JavaMember:
    def __init__(self, consumer: Any) -> None:
        self._consumer = consumer
        self._final: list[str] | None = None

    def list_bodies(self) -> list[str]:
        return list_bodies(self._consumer.seen()) if self._final is None else self._final

    def close(self) -> None:
        if self._final is None:
            self._final = self.list_bodies()
            self._consumer.close()


class Deployment:
    """One group of one kind of client, with an old member and a new one."""

    def __init__(self, site: Site, directory: Path, client: str, stack: ExitStack) -> None:
        self._site = site
        self._directory = directory
        self._client = client
        self._stack = stack
        self._trial = Trial(site, KINDS[client])
        self.sent: dict[str, str] = {}  # message ids by body

    def begin(self, filters: tuple[dict[str, str], ...], wait_s: int = 600) -> list[Any]:
        """Start both members, and send to all queues once the broker knows that they differ."""
        trial = self._trial
        trial.create(queues=QUEUES)
        attributes = {f"+{FILTER_WAIT}": str(wait_s)}
        trial.mq.wait(trial.admin.groups.change, trial.group, {}, attributes=attributes)
        if self._client == "java-pop":
            mode = encode_body(RequestMode(trial.topic, trial.group, POP), Serialize.JSON)
            with raw.connected(self._site.broker) as broker:
                assert broker.ask(RequestCode.SET_MESSAGE_REQUEST_MODE, {}, mode).code == 0
        members = [self._start(number, one) for number, one in enumerate(filters)]
        until(self._describe_difference, lambda: "members that differ")
        leave_time_for("the rebalance", 3)
        for tag in ("placed", "refunded", "noise") * 3:
            for queue_id in range(QUEUES):
                self._send(tag, queue_id)
        leave_time_for("the old member to skip and commit", 7)
        return members

    def _send(self, tag: str, queue_id: int) -> None:
        trial = self._trial
        body = f"{tag}-{queue_id}-{len(self.sent):02}"
        queue = trial.mq.wait(trial.mq.client.pull("inspector").queues, trial.topic)[queue_id]
        self.sent[body] = trial.mq.send(trial.topic, body, tag=tag, queue=queue).message_id

    def _start(self, number: int, wanted: dict[str, Any]) -> Any:
        trial = self._trial
        site = self._site
        member: GoMember | JavaMember
        if self._client.startswith("go"):
            kind = "SQL92" if "sql" in wanted else "TAG" if self._client == "go" else ""
            words = [site.nameserver, trial.group, trial.topic, kind, *wanted.values()]
            output = self._directory / f"{trial.group}-{number}.log"
            member = GoMember([str(go_program("member")), *words], output)
        elif self._client == "java-pop":
            settings = clients.ConsumerSettings(
                topic=trial.topic, group=trial.group, pops=True, **wanted
            )
            member = JavaMember(clients.RemotingConsumer(site.remoting, site.nameserver, settings))
        else:
            is_ordered = self._client == "java-orderly"
            member = JavaMember(trial.start_consumer(is_ordered=is_ordered, **wanted))
        return self._stack.enter_context(closing(member))

    def _describe_difference(self) -> str | None:
        trial = self._trial
        online = trial.mq.wait(trial.admin.connections.consumers, trial.group)
        return online and online.disagreement

    def list_tagged(self, *tags: str) -> set[str]:
        return {body for body in self.sent if body.startswith(tags)}

    def read_dead_letters(self) -> dict[str, str]:
        return {one.body.decode(): cause_of(one) for one in self._trial.read_dead_letters()}

    def list_called_consumed(self) -> set[str]:
        trial = self._trial
        consumed = set()
        for body, message_id in self.sent.items():
            find = trial.admin.messages.by_key
            (message,) = trial.mq.wait(find, trial.topic, message_id, unique=True)
            (track,) = trial.mq.wait(trial.admin.connections.tracks, message, [trial.group])
            if track.verdict == "consumed":
                consumed.add(body)
        return consumed


def deploy(deployment: Deployment, filters: tuple[dict[str, str], ...]) -> list[str]:
    old, new = deployment.begin(filters)
    old.close()
    wanted = deployment.list_tagged("placed", "refunded")

    def list_handled() -> list[str]:
        return [*old.list_bodies(), *new.list_bodies()]

    until(lambda: set(list_handled()) >= wanted, lambda: sorted(wanted - set(list_handled())))
    assert set(list_handled()) == wanted
    assert set(old.list_bodies()) <= deployment.list_tagged("placed")
    assert deployment.read_dead_letters() == {}
    return list_handled()


def deploy_in_order(deployment: Deployment) -> None:
    handled = list(dict.fromkeys(deploy(deployment, TAGS)))
    for queue_id in range(QUEUES):
        numbers = [body[-2:] for body in handled if f"-{queue_id}-" in body]
        assert numbers == sorted(numbers)


def roll_back(deployment: Deployment) -> None:
    old, new = deployment.begin(TAGS)
    new.close()
    left = deployment.list_tagged("placed", "refunded") - set(new.list_bodies())
    assert left & deployment.list_tagged("refunded")

    def list_finished() -> set[str]:
        return {*old.list_bodies(), *deployment.read_dead_letters()}

    until(lambda: list_finished() >= left, lambda: sorted(left - list_finished()))
    refunds = left & deployment.list_tagged("refunded")
    assert deployment.read_dead_letters() == dict.fromkeys(refunds, MEMBER_LEFT)


def deploy_without_a_wait(deployment: Deployment) -> None:
    """This shows that the other deployments would lose messages, and that tools then say so."""
    old, new = deployment.begin(TAGS, wait_s=0)
    old.close()
    leave_time_for("the new member to take all queues", 7)
    handled = {*old.list_bodies(), *new.list_bodies()}
    assert deployment.list_tagged("refunded") - handled
    assert deployment.list_called_consumed() == handled


class Case(NamedTuple):
    client: str
    run: Callable[[Deployment], object]


CASES = {
    **{
        f"{client}-tags": Case(client, partial(deploy, filters=TAGS))
        for client in KINDS.keys() - {"java-orderly"}
    },
    **{
        f"{client}-sql": Case(client, partial(deploy, filters=SQL))
        for client in KINDS.keys() - {"java-orderly", "go-untyped"}
    },
    "java-orderly": Case("java-orderly", deploy_in_order),
    "java-rollback": Case("java", roll_back),
    "go-rollback": Case("go", roll_back),
    "java-without-a-wait": Case("java", deploy_without_a_wait),
}


@pytest.fixture(scope="module")
def results(request, tmp_path_factory) -> Iterator[dict[str, Future[None]]]:
    selected = [
        item.callspec.params["name"]
        for item in request.session.items
        if getattr(item, "function", None) is test_no_wanted_message_is_skipped_unnoticed
    ]
    go_program("member")
    directory = tmp_path_factory.mktemp("filter-wait")

    def run(site: Site, case: Case) -> None:
        with ExitStack() as members:
            case.run(Deployment(site, directory, case.client, members))

    with ExitStack() as stack:
        site = Site(directory, stack)
        pool = stack.enter_context(ThreadPoolExecutor(AT_ONCE))
        yield {name: pool.submit(run, site, CASES[name]) for name in selected}


@pytest.mark.parametrize("name", sorted(CASES))
def test_no_wanted_message_is_skipped_unnoticed(results, name):
    assert results[name].result() is None


def test_broker_of_apache_serves_a_member_that_asks_for_a_filter_wait(apache, topic, group):
    filters = filters_of(topic, "placed")
    options = ConsumerOptions(
        group=group, filters=filters, start="first", asks_for_filter_wait=True
    )

    async def consume() -> bytes:
        async with connect(apache.nameserver, **PATIENT) as mq:
            await mq.send(topic, "one", tag="placed")
            with trio.fail_after(PATIENCE_S):
                async with mq.subscribe_with(options) as messages, await anext(messages) as message:
                    return message.body

    assert trio.run(consume) == b"one"
