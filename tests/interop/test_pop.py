"""Pop with others: Java's push consumer, Apache's broker, and the older release."""

import pytest

from broker_trio.model.codes import RequestCode as Code
from tests.interop import raw
from tests.interop.command_runs import run_command
from tests.interop.differ import ext, sides
from tests.interop.pairs import NAME, Probe, logs_agree
from tests.interop.pop_requests import admin, ask_pop, committed, popped
from tests.releases import switch_to
from tests.waiting import wait_for


def settle(address, group, topic, one, code=Code.ACK_MESSAGE, **changes):
    handle = one.handle
    fields = {"queueId": handle.queue_id, "offset": handle.offset, "extraInfo": handle} | changes
    return raw.ask(address, code, ext(consumerGroup=group, topic=topic, **fields))


def test_responses_are_apaches(ours, apache):
    """Codes and lists of an unordered and an ordered pop, and the codes of refusals."""
    seen = []
    with sides(ours, apache) as both:
        for side in both:
            at, group = side.cluster.broker, side.group
            first = ask_pop(at, group, side.filled, maxMsgNums=2, exp="TagA", expType="TAG")
            ordered = ask_pop(at, group, side.spanned, maxMsgNums=2, order=True, attemptId="a")
            one, change = popped(first)[0], Code.CHANGE_MESSAGE_INVISIBLETIME
            responses = [
                ask_pop(at, group, side.spanned, order=True, attemptId="b"),
                ask_pop(at, group, side.empty),
                ask_pop(at, group, "none"),
                ask_pop(at, group, side.filled, maxMsgNums=33),
                ask_pop(at, group, side.filled, queueId=5),
                settle(at, group, side.filled, one, change, invisibleTime=60_000),
                settle(at, group, side.filled, one),
                settle(at, group, side.filled, one, offset=99),
                settle(at, group, side.filled, one, queueId=5),
                settle(at, group, "none", one),
            ]
            counts = sorted(ordered.ext["orderCountInfo"].split(";"))
            lists = first.ext["msgOffsetInfo"], ordered.ext["startOffsetInfo"], counts
            seen.append(([each.code for each in responses], lists, ordered.ext["reviveQid"]))
    assert seen[0] == seen[1]


def test_java_push_consumer_pops_after_set_consume_mode(ours, driver, topic, group):
    """Two consumers share one queue, and each message fails once."""
    admin(driver, ours, f"updateTopic -t {topic} -r 1 -w 1")
    admin(driver, ours, f"updateSubGroup -g {group}")
    admin(driver, ours, f"setConsumeMode -t {topic} -g {group} -m POP -q 0")
    names = [f"{group}-{number}" for number in (1, 2)]
    for name in names:
        driver.ask(ours, "subscribe", name, topic, group=group, pop=1, fail=1)
    waiting = ext(consumerGroup=group, topic=topic, queueId=-1)
    wait_for(
        lambda: raw.ask(ours.broker, Code.POLLING_INFO, waiting).ext["pollingNum"] == "2",
        "two waiting pops",
    )
    driver.ask(ours, "send", "sync", topic, 10)
    wait_for(lambda: committed(ours.broker, group, topic) == 10, "all acks")
    got = [driver.ask(ours, "stop", name) for name in names]
    assert all(got)
    seen = sorted((one["body"], one["reconsumeTimes"]) for each in got for one in each)
    assert seen == [(f"m{number}", times) for number in range(10) for times in (0, 1)]


@pytest.mark.slow
def test_older_release_copies_the_reservations_and_repeats_from_the_offset(pair, group):
    """It is the slave, then the master at which the group pulls, and then the slave again."""
    new, old = pair.a, pair.b
    switch_to("0.4.0", old)
    old.restart()
    pair.wait_healthy(new)
    wait_for(lambda: Probe(new.address).once() == "0", "two copies")
    fields = ext(a="p", b="jobs", c="TBW102", d=1, e=0, f=0, g=1, h=0, i="")
    assert {raw.ask(new.address, Code.SEND_MESSAGE_V2, fields, b"x").code for _ in range(5)} == {0}
    first = popped(ask_pop(new.address, group, "jobs"))
    assert {settle(new.address, group, "jobs", first[at]).code for at in (0, 3)} == {0}
    wait_for(lambda: committed(old.address, group, "jobs") == 1, "the offset at the slave")
    run_command(pair, "switchover", f"{NAME}/1", f"{NAME}/2")
    pair.wait_healthy(old)
    old.restart()  # it opens a store with the records
    pair.wait_healthy(old)
    assert (ask_pop(old.address, group, "jobs").code, ask_pop(new.address, group, "jobs").code) == (
        3,
        16,
    )
    commit = ext(consumerGroup=group, topic="jobs", queueId=0, commitOffset=2)
    assert committed(old.address, group, "jobs") == 1
    assert raw.ask(old.address, Code.UPDATE_CONSUMER_OFFSET, commit).code == 0
    table = Code.GET_ALL_CONSUMER_OFFSET
    wait_for(lambda: b"{0:2}" in raw.ask(new.address, table).body, "the commit at the slave")
    run_command(pair, "switchover", f"{NAME}/2", f"{NAME}/1")
    pair.wait_healthy(new)
    listed = ext(consumerGroup=group, topic="jobs", queueId=0, count=9)

    def reservations():
        body = raw.ask(new.address, Code.LIST_LEASES, listed).body
        return [at for at in range(5) if b'"offset":%d' % at in body]

    wait_for(lambda: reservations() == [2, 4], "the reservations that the commit has not passed")
    assert logs_agree(pair, new)
