"""Commands call a replica `broker-a/1` in either role, show its host, and take that name."""

import re

import msgspec
import pytest

from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.pair import DurableState, MemberStatus
from broker_trio.model.route import BrokerData, QueueData, TopicRouteData
from broker_trio.remoting.client import ByteStream
from broker_trio.wire.bodies import pair as bodies
from broker_trio.wire.bodies import route
from broker_trio.wire.events import EventPage, ServerEvent
from broker_trio.wire.frames.command import Command
from tests.unit.cli.commands import Run
from tests.unit.client.fake_net import FakeStream, no, yes

NAMESERVER = "ns1:9876"
REPLICA_IDS = {"mq-1:10911": 1, "mq-2:10911": 2}
ROLES = {
    "at first": {0: "mq-1:10911", 2: "mq-2:10911"},
    "after a switchover": {0: "mq-2:10911", 1: "mq-1:10911"},
}


class RoutedPair:
    """Servers that respond only to what names a replica. `addresses` are by broker id."""

    def __init__(self, addresses: dict[int, str], *, is_paired: bool = True) -> None:
        self.data = BrokerData("c", "broker-a", addresses)
        self.is_paired = is_paired
        self.asked: list[int] = []
        self.run = Run(self.connect, ("-n", NAMESERVER))

    async def connect(self, address: str) -> ByteStream:
        return FakeStream(lambda command: self.respond(address, command))

    def respond(self, address: str, command: Command) -> Command:
        replica_id = REPLICA_IDS.get(address)
        self.asked.append(command.code)
        match command.code:
            case RequestCode.GET_BROKER_CLUSTER_INFO:
                info = route.ClusterInfo({"broker-a": self.data}, {"c": ["broker-a"]})
                return yes(route.encode_cluster_info(info, command.serialize))
            case RequestCode.GET_ALL_TOPIC_LIST_FROM_NAMESERVER:
                return yes(route.encode_topic_list(["orders"], command.serialize))
            case RequestCode.GET_ROUTEINFO_BY_TOPIC:
                queues = QueueData("broker-a", read_queue_nums=1, write_queue_nums=1, perm=6)
                found = TopicRouteData(broker_datas=[self.data], queue_datas=[queues])
                return yes(route.encode_route(found, command.serialize))
            case RequestCode.GET_BROKER_RUNTIME_INFO:
                return yes(route.encode_kv_table({"asked": address}, command.serialize))
            case RequestCode.GET_BROKER_CONFIG:
                return yes(f"asked={address}\n".encode())
            case RequestCode.PAIR_STATUS if replica_id and self.is_paired:
                status = MemberStatus(
                    broker_name="broker-a",
                    replica_id=replica_id,
                    address=address,
                    kept=DurableState(store_id=str(replica_id) * 32),
                )
                return yes(bodies.encode(status))
            case RequestCode.LIST_EVENTS if replica_id:
                started = ServerEvent(at_ms=replica_id, kind="start", text="started")
                page = EventPage(server=f"broker-a/{replica_id}", events=[started])
                return yes(msgspec.json.encode(page))
        return no(ResponseCode.REQUEST_CODE_NOT_SUPPORTED)


@pytest.fixture(params=ROLES.values(), ids=ROLES)
def pair(request) -> RoutedPair:
    return RoutedPair(request.param)


@pytest.mark.parametrize(
    "typed", ["cluster list", "topic route orders", "status", "doctor --all", "events", "verify"]
)
def test_output_shows_each_replica_by_its_name_beside_its_own_host(pair, typed):
    text = pair.run(*typed.split()).output
    shown = re.findall(r"broker-a/(\d)(?: on | at | +(?:master +|slave +)?)mq-(\d)", text)
    assert set(shown) == {("1", "1"), ("2", "2")}, text
    assert not re.search(r"broker-a-?\d|broker-a (at|on) |slave \d|\b\d=mq", text), text


def test_short_report_of_doctor_names_a_check_that_could_not_be_made(pair):
    assert re.search(r"consumer group +all: not checked", pair.run("doctor").stdout)


def test_json_keeps_its_names(pair):
    rows = pair.run.json("cluster", "list")["brokers"]
    assert {row["id"]: row["address"] for row in rows} == pair.data.broker_addrs
    assert {row["broker"] for row in rows} == {"broker-a"}
    assert [row["servers"] for row in pair.run.json("events")["events"]] == [
        ["broker-a/1"],
        ["broker-a/2"],
    ]
    findings = pair.run.json("doctor")["findings"]
    subjects = {one["subject"] for one in findings if one["check"] == "broker"}
    assert subjects == {"broker-a/1", "broker-a/2"}


@pytest.mark.parametrize("command", ["info", "config"])
def test_commands_for_one_process_take_the_name_that_is_shown(pair, command):
    for address, replica_id in REPLICA_IDS.items():
        assert address in pair.run("cluster", command, f"broker-a/{replica_id}", "--json").stdout
    refusal = pair.run("cluster", command, "broker-a/3", code=1).stderr
    assert "broker-a/1 at mq-1:10911, broker-a/2 at mq-2:10911" in refusal


def test_broker_in_no_pair_is_also_found_by_the_name_of_its_instance():
    single = RoutedPair({0: "mq-1:10911"}, is_paired=False)
    assert single.run.json("cluster", "info", "broker-a/1") == {"asked": "mq-1:10911"}
    assert "broker-a on mq-1: " in single.run("verify", "broker-a/1").stdout
    single.run("cluster", "info", "broker-a/2", code=1)


def test_surviving_replica_is_not_taken_for_the_lost_one():
    RoutedPair({0: "mq-2:10911"}).run("cluster", "info", "broker-a/1", code=1)


def test_change_that_names_no_replica_waits_for_no_name(pair):
    pair.run("cluster", "config", "broker-a", "--set", "brokerPermission=4", "--dry-run")
    assert RequestCode.PAIR_STATUS not in pair.asked
