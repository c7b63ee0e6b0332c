"""Java consumers when the master is away: they read on at the slave and come back, unconfigured."""

import time
from typing import Final

import pytest

from broker_trio.model.codes import RequestCode
from broker_trio.wire.tables import decode_consumer_offsets_file
from tests.interop import raw
from tests.interop.driver import PAUSE_MS, ClientError, Driver
from tests.interop.numbered_bodies import numbered, numbers
from tests.interop.pairs import PROBE, Pair, tell
from tests.waiting import wait_for


def test_consumers_move_to_the_slave_and_back(
    pair: Pair, driver: Driver, topic: str, group: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """Who stays gets each message once; who begins meanwhile begins at the slave; offsets that the
    slave took are the master's when it returns."""
    stays, begins = f"{group}-stays", f"{group}-begins"
    driver.ask(pair.cluster, "send", "sync", topic, 20)
    driver.ask(pair.cluster, "subscribe", stays, topic, group=stays)
    assert numbers(driver.ask(pair.cluster, "got", stays, count=20)) == numbered(20)

    pair.a.stop(kill=True)
    away = time.monotonic()
    driver.ask(pair.cluster, "subscribe", begins, topic, group=begins)
    found = driver.ask(pair.cluster, "got", begins, count=20, ms=40_000)
    moved_s = time.monotonic() - away
    assert numbers(found) == numbered(20)
    driver.ask(pair.cluster, "stop", begins)  # its offsets are committed at the slave

    pair.a.start()
    pair.wait_healthy()
    driver.ask(pair.cluster, "send", "sync", topic, 10, body="after")
    driver.ask(pair.cluster, "subscribe", begins, topic, group=begins)
    assert numbers(driver.ask(pair.cluster, "got", begins, count=10)) == numbered(10, "after")
    seen = numbers(driver.ask(pair.cluster, "got", stays, count=30, ms=40_000))
    assert seen == sorted([*numbered(20), *numbered(10, "after")])
    tell(
        capsys,
        f"a new Java consumer, which asks for routes each second, had all from the slave "
        f"{moved_s:.1f} s after the master's death",
    )
    for name in (stays, begins):
        driver.ask(pair.cluster, "stop", name)


LARGE: Final = 200_000  # bytes of a message; 60 of them are far behind, one is near
FAR: Final = {"BROKER_TRIO__PULL__FAR_BEHIND_BYTES": str(3 << 20)}


def _far_behind(pair: Pair, topic: str, count: int) -> None:
    fields = PROBE | {"topic": topic}
    with raw.connected(pair.a.address) as connection:
        for number in range(count):
            body = f"{number:06}".encode() * (LARGE // 6)
            assert connection.ask(RequestCode.SEND_MESSAGE, fields, body).code == 0


def _served(address: str) -> int:
    """How many messages a broker gave to consumers."""
    return int(raw.runtime_info(address)["msgGetTotalTodayNow"])


def _committed(address: str, group: str, topic: str) -> int:
    """The sum of the offsets in the broker's own table: a slave forwards offset queries."""
    response = raw.ask(address, RequestCode.GET_ALL_CONSUMER_OFFSET)
    table = decode_consumer_offsets_file(response.body).offset_table
    offsets = table.get(f"{topic}@{group}")
    return sum(offsets.values()) if offsets else -1


@pytest.mark.parametrize("pair", [{"settings": FAR}], indirect=True)
def test_lagging_consumer_reads_from_the_slave_and_returns(
    pair: Pair, driver: Driver, topic: str, group: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """A Java consumer follows the master's hint to the slave, and back once it is near the end;
    each message comes once, and its offset at the master only ever moves on."""
    _far_behind(pair, topic, 60)
    before = _served(pair.a.address), _served(pair.b.address)
    driver.ask(pair.cluster, "subscribe", group, topic, group=group)
    offsets = []

    def all_came() -> bool:
        offsets.append(_committed(pair.a.address, group, topic))
        return offsets[-1] == 60

    wait_for(all_came, "60 messages consumed and committed at the master")
    away = _served(pair.b.address) - before[1]
    _far_behind(pair, topic, 1)
    seen = driver.ask(pair.cluster, "got", group, count=61)
    assert sorted(message["queueOffset"] for message in seen) == list(range(61))
    assert offsets == sorted(offsets)
    at_master = _served(pair.a.address) - before[0]
    assert away >= 30, "the far part came from the slave"
    assert at_master >= 2, "the beginning and the end came from the master"
    wait_for(lambda: _committed(pair.b.address, group, topic) >= 60, "the slave knows, too")
    driver.ask(pair.cluster, "stop", group)
    tell(capsys, f"a Java consumer far behind: {at_master} from the master, {away} from the slave")


def test_consumers_follow_a_promotion(pair: Pair, driver: Driver, topic: str, group: str) -> None:
    """The slave that they read from becomes the master; nothing is delivered twice."""
    driver.ask(pair.cluster, "send", "sync", topic, 20)
    driver.ask(pair.cluster, "subscribe", group, topic, group=group)
    assert numbers(driver.ask(pair.cluster, "got", group, count=20)) == numbered(20)
    wait_for(lambda: _committed(pair.b.address, group, topic) == 20, "the offsets at the slave")
    pair.a.stop(kill=True)
    pair.recover(pair.b, "promote", "broker-a/2", "--one-copy")
    pair_at_b = pair.cluster
    pair_at_b.broker = pair.b.address
    sent: list[str] = []

    def resent() -> bool:
        """A producer has the old route for up to a second."""
        try:
            driver.ask(pair_at_b, "send", "sync", topic, 1, body="after-")
        except ClientError:
            return False
        sent.append("after-0")
        return True

    wait_for(resent, "a producer that found the new master", 10.0)
    seen = numbers(driver.ask(pair_at_b, "got", group, count=21, ms=40_000))
    assert seen == sorted([*numbered(20), *sent])
    driver.ask(pair_at_b, "stop", group)


def test_clients_with_their_own_settings_find_the_new_master(
    pair: Pair, driver: Driver, topic: str, group: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """A producer and a consumer as Apache ships them: routes each 30 s, another try after 3 s."""
    driver.ask(pair.cluster, "send", "sync", topic, 4, body="before")
    driver.ask(pair.cluster, "subscribe", group, topic, group=group, defaults="yes")
    assert len(driver.ask(pair.cluster, "got", group, count=4)) == 4
    load = driver.start(pair.cluster, "send", "until", topic, 0, defaults="yes", pause=PAUSE_MS)
    raw.wait_for_messages(pair.a.address, topic, 200)
    pair.a.stop(kill=True)
    recovery = pair.recover(pair.b, "promote", "broker-a/2", "--one-copy")
    promoted = time.monotonic()
    before = pair.log_end(pair.b)
    wait_for(lambda: pair.log_end(pair.b) > before, "Java sends to the new master", 45.0)
    sends_s = time.monotonic() - promoted
    driver.ask(pair.cluster, "enough", topic)
    reported = load.result(60)
    count = 4 + len(reported["acked"])
    found = driver.ask(pair.cluster, "got", group, count=count, ms=44_000)
    reads_s = time.monotonic() - promoted
    assert set(reported["acked"]) <= set(numbers(found))
    driver.ask(pair.cluster, "stop", group)
    tell(
        capsys,
        f"Java clients with default settings: promoted after {recovery.first_ok_s:.1f} s, then the "
        f"producer sent again after {sends_s:.0f} s, the consumer had all after {reads_s:.0f} s",
    )
