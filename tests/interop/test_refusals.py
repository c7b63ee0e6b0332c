"""Sends that both makes of broker refuse."""

import pytest

from tests.interop.clusters import Cluster
from tests.interop.driver import ClientError, Driver


@pytest.mark.parametrize("name", ["SCHEDULE_TOPIC_XXXX", "RMQ_SYS_TRANS_HALF_TOPIC"])
def test_topics_of_the_broker_itself_take_no_message_from_clients(
    cluster: Cluster, driver: Driver, name: str
) -> None:
    """The client itself refuses some of them, the broker all: code 16 or no route to them."""
    with pytest.raises(ClientError):
        driver.ask(cluster, "send", "sync", name, 1)
