"""Sends that brokers refuse."""

from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.interop.clusters import BrokerSetup, Cluster, start_broker, start_nameserver
from tests.interop.driver import ClientError, Driver
from tests.ports import take_port
from tests.waiting import wait_for


@pytest.mark.parametrize("name", ["SCHEDULE_TOPIC_XXXX", "RMQ_SYS_TRANS_HALF_TOPIC"])
def test_topics_of_the_broker_itself_take_no_message_from_clients(
    cluster: Cluster, driver: Driver, name: str
) -> None:
    """The client itself refuses some of them, the broker all: code 16 or no route to them."""
    with pytest.raises(ClientError):
        driver.ask(cluster, "send", "sync", name, 1)


def test_java_client_learns_which_connection_limit_it_exceeded(
    driver: Driver, tmp_path: Path
) -> None:
    full = {"BROKER_TRIO__REMOTING__CONNECTIONS_PER_ADDRESS_MAX": "0"}
    with ExitStack() as stack:
        nameserver = start_nameserver("ours", tmp_path / "nameserver")
        stack.callback(nameserver.stop)
        setup = BrokerSetup(take_port(), tmp_path / "data", full)
        broker = start_broker("ours", tmp_path / "broker", nameserver.address, setup=setup)
        stack.callback(broker.stop)
        cluster = Cluster("full", nameserver.address, broker.address, "broker-a")

        def is_refused() -> bool:
            """On a busy machine the first send may time out instead."""
            with pytest.raises(ClientError) as caught:
                driver.ask(cluster, "send", "sync", "orders", 1)
            return "limit 0 (remoting.connections_per_address_max)" in caught.value.text

        wait_for(is_refused, "the limit in Java's exception", 60)
