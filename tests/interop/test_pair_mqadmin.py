"""Apache's `mqadmin` at a pair, where it addresses the slave as well as the master."""

from broker_trio.model.codes import RequestCode, ResponseCode
from tests.interop import raw
from tests.interop.driver import Driver
from tests.interop.pairs import Pair
from tests.waiting import wait_for


def test_deleting_a_group_deletes_its_dead_letter_topic(
    pair: Pair, driver: Driver, group: str
) -> None:
    topic = f"%DLQ%{group}"

    def mqadmin(words: str) -> str:
        return driver.ask(pair.cluster, "mqadmin", *words.split())

    def holders() -> int:
        tables = (
            raw.ask(one.address, RequestCode.GET_ALL_TOPIC_CONFIG) for one in (pair.a, pair.b)
        )
        return sum(topic.encode() in table.body for table in tables)

    def route_code() -> int:
        request = RequestCode.GET_ROUTEINFO_BY_TOPIC
        return raw.ask(pair.nameserver.address, request, {"topic": topic}).code

    assert "success" in mqadmin(f"updateSubGroup -b {pair.a.address} -g {group}")
    assert "success" in mqadmin(f"updateTopic -b {pair.a.address} -t {topic} -r 1 -w 1")
    wait_for(lambda: holders() == 2, "the topic at both replicas")
    assert route_code() == ResponseCode.SUCCESS
    assert "success" in mqadmin(f"deleteSubGroup -c DefaultCluster -g {group}")
    wait_for(lambda: holders() == 0, "the deletion at both replicas")
    assert route_code() == ResponseCode.TOPIC_NOT_EXIST
