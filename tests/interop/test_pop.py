"""Pop with others: Java's push consumer and Apache's broker."""

from broker_trio.model.codes import RequestCode as Code
from tests.interop import raw
from tests.interop.differ import ext, sides
from tests.interop.pop_requests import admin, ask_pop, committed, popped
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
