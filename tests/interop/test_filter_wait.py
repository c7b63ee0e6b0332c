"""Real clients deploy a wider filter, roll it back and deploy it again, with no setting.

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

from broker_trio.client.admin.dead_letters import cause_of
from broker_trio.model.codes import RequestCode
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.pop.bodies import POP, RequestMode
from tests.interop import raw
from tests.interop.go_programs import go_program
from tests.interop.promises import clients
from tests.interop.promises.promise import Kind
from tests.interop.promises.trial import PAUSE_S, Site, Trial, list_bodies
from tests.waiting import leave_time_for, wait_for

QUEUES = 4
PATIENCE_S = 150  # A gRPC client takes 20 s to close, and its reservations last a minute.
AT_ONCE = 8
BOTH = ("placed", "refunded")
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
        self.trial = Trial(site, KINDS[client])
        self.sent: dict[str, str] = {}  # message ids by body
        self.assigned: list[str] = []  # what consumers with `assign` have got

    def create(self) -> None:
        self.trial.create(queues=QUEUES)
        if self._client == "java-pop":
            self.let_pop(self.trial.topic)

    def let_pop(self, topic: str) -> None:
        mode = encode_body(RequestMode(topic, self.trial.group, POP), Serialize.JSON)
        with raw.connected(self._site.broker) as broker:
            assert broker.ask(RequestCode.SET_MESSAGE_REQUEST_MODE, {}, mode).code == 0

    def ask_java(self, command: str, **options: object) -> Any:
        words = [self.trial.group, self.trial.topic]
        asked = self._site.remoting.request(
            command, *words, namesrv=self._site.nameserver, **options
        )
        return asked.result(PATIENCE_S)

    def assign_until_consumed(self, wanted: str) -> None:
        def list_got() -> list[str]:
            got = self._site.remoting.request("got", self.trial.group, count=0, ms=0)
            return [one["body"] for one in got.result(PATIENCE_S)]

        self.ask_java("assign", filter=wanted)
        due = self.list_tagged(*wanted.split("||")) - set(self.assigned)
        until(lambda: set(list_got()) >= due, list_got)
        self.trial.wait_until_consumed()
        self.assigned += list_got()
        self._site.remoting.request("enough", self.trial.group).result(PATIENCE_S)
        until(lambda: not self.is_online(), lambda: "the consumer's end")

    def is_online(self) -> bool:
        return (
            self.trial.mq.wait(self.trial.admin.connections.consumers, self.trial.group) is not None
        )

    def begin(self, filters: tuple[dict[str, str], ...]) -> list[Any]:
        """Start both members, and send to all queues once the broker knows that they differ."""
        self.create()
        members = [self.start(number, one) for number, one in enumerate(filters)]
        until(self.describe_difference, lambda: "members that differ")
        leave_time_for("the rebalance", 3)
        for tag in ("placed", "refunded", "noise") * 3:
            for queue_id in range(QUEUES):
                self.send(tag, queue_id)
        leave_time_for("the old member to skip and commit", 7)
        return members

    def send(self, tag: str, queue_id: int) -> str:
        trial = self.trial
        body = f"{tag}-{queue_id}-{len(self.sent):02}"
        queue = trial.mq.wait(trial.mq.client.pull("inspector").queues, trial.topic)[queue_id]
        self.sent[body] = trial.mq.send(trial.topic, body, tag=tag, queue=queue).message_id
        return body

    def start(self, number: int, wanted: dict[str, Any]) -> Any:
        trial = self.trial
        site = self._site
        member: GoMember | JavaMember
        if self._client.startswith("go"):
            kind = "SQL92" if "sql" in wanted else "TAG" if self._client == "go" else ""
            words = [site.nameserver, trial.group, trial.topic, kind, *wanted.values()]
            output = self._directory / f"{trial.group}-{number}.log"
            member = GoMember([str(go_program("member")), *words], output)
        elif self._client == "java-pop":
            settings = clients.ConsumerSettings(
                group=trial.group, pops=True, **{"topic": trial.topic} | wanted
            )
            member = JavaMember(clients.RemotingConsumer(site.remoting, site.nameserver, settings))
        else:
            is_ordered = self._client == "java-orderly"
            member = JavaMember(trial.start_consumer(is_ordered=is_ordered, **wanted))
        return self._stack.enter_context(closing(member))

    def describe_difference(self) -> str | None:
        trial = self.trial
        online = trial.mq.wait(trial.admin.connections.consumers, trial.group)
        return online and online.disagreement

    def list_tagged(self, *tags: str) -> set[str]:
        return {body for body in self.sent if body.startswith(tags)}

    def read_dead_letters(self) -> dict[str, str]:
        return {one.body.decode(): cause_of(one) for one in self.trial.read_dead_letters()}

    def list_called_consumed(self) -> set[str]:
        trial = self.trial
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
    missed = {deployment.send(tag, queue_id) for tag in BOTH for queue_id in range(QUEUES)}
    placed = deployment.list_tagged("placed") - set(new.list_bodies())
    until(lambda: set(old.list_bodies()) >= placed, lambda: placed - set(old.list_bodies()))
    deployment.trial.wait_until_consumed()
    old.close()
    refunds = deployment.list_tagged("refunded") - set(new.list_bodies())
    assert refunds & missed
    again = deployment.start(2, TAGS[1])
    until(lambda: set(again.list_bodies()) >= refunds, lambda: refunds - set(again.list_bodies()))
    deployment.trial.wait_until_consumed()
    assert set(again.list_bodies()) <= deployment.list_tagged("refunded")
    assert deployment.read_dead_letters() == {}
    assert deployment.list_called_consumed() <= deployment.list_tagged(*BOTH)


def pull_beside_a_heartbeat_for_all(deployment: Deployment) -> None:
    """`DefaultMQPullConsumer` names `*` in its heartbeat, whatever its pulls select."""
    deployment.create()
    for tag in ("refunded", "placed") * 2:
        deployment.send(tag, 0)
    for tag in BOTH:
        pulled = deployment.ask_java("pull", filter=tag)
        assert {one["body"] for one in pulled} == deployment.list_tagged(tag)
    assert deployment.read_dead_letters() == {}


def assign_with_a_filter(deployment: Deployment) -> None:
    """The lite pull consumer names no filter in its heartbeat for queues that it assigns itself."""
    deployment.create()
    for wanted in ("placed||refunded", "placed", "placed||refunded"):
        for tag in BOTH * 2:
            deployment.send(tag, 0)
        deployment.assign_until_consumed(wanted)
    assert sorted(deployment.assigned) == sorted(deployment.sent)


def pop_different_topics(deployment: Deployment) -> None:
    """Their heartbeats say `CONSUME_PASSIVELY`, like those of members that share queues."""
    deployment.create()
    trial = deployment.trial
    other = f"{trial.topic}-other"
    trial.mq.wait(trial.admin.topics.create, other, {})
    deployment.let_pop(other)
    members = [deployment.start(0, TAGS[0]), deployment.start(1, {"topic": other})]
    deployment.send("placed", 0)
    trial.mq.send(other, "other")
    until(lambda: all(one.list_bodies() for one in members), lambda: "a message for each")
    until(lambda: not deployment.describe_difference(), deployment.describe_difference)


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
    **{f"{client}-rollback": Case(client, roll_back) for client in KINDS.keys() - {"go-untyped"}},
    "java-pull": Case("java", pull_beside_a_heartbeat_for_all),
    "java-assign": Case("java", assign_with_a_filter),
    "java-pop-topics": Case("java-pop", pop_different_topics),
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
