"""Lets consumer groups fall behind, go away and give messages up."""

import sys
from functools import partial
from typing import Final

from broker_trio.broker.balance.message_ages import POLL_INTERVAL_S
from broker_trio.model.codes import RequestCode
from tests.interop import raw
from tests.interop.breakable import Site
from tests.interop.faults.fault import SENDS, AlertFault, let_go
from tests.interop.monitored import child
from tests.interop.pairs import PROBE
from tests.waiting import let_last

SLOW: Final = """
import sys, trio
from broker_trio import connect

async def main():
    async with connect(sys.argv[1:]) as mq:
        async with mq.subscribe("orders", group="billing") as orders:
            async for message in orders:
                async with message:
                    await trio.sleep(2)

trio.run(main)
"""
DISAGREEING: Final = """
import sys, trio
from broker_trio import connect

async def main():
    async with (
        connect(sys.argv[1:]) as one,
        connect(sys.argv[1:]) as two,
        one.subscribe("orders", group="billing", filter="new"),
        two.subscribe("orders", group="billing", filter="paid"),
    ):
        await trio.sleep_forever()

trio.run(main)
"""
WAITING: Final = DISAGREEING.replace(
    "        await trio.sleep_forever()",
    """\
        await one.admin.groups.change("billing", {}, attributes={"+filter.wait.seconds": "20"})
        while True:
            await one.send("orders", "for one of them", tag="new")
            await trio.sleep(0.2)""",
)
FAST: Final = ("orders", "--rate", "200", "--tasks", "8")
LARGE: Final = ("bills", "--rate", "12", "--tasks", "4", "--size", "500000")
LOOKED_UP_S: Final = 2 * POLL_INTERVAL_S
CAUSE: Final = "the shelf is empty"
GIVEN_UP: Final = 3


def nothing_waits(site: Site) -> None:
    """Moves both groups to the end of their topics."""
    for group, topic in (("gone", "bills"), ("billing", "orders")):
        site.run("offset", "reset", group, topic, "--to", "last", "--yes")


def nothing_has_waited(site: Site) -> None:
    """Waits as well until no broker shows the age of a message that waited before."""
    nothing_waits(site)
    let_last("two look-ups without a backlog", LOOKED_UP_S)


def nothing(_site: Site) -> None:
    """The load alone raises the alert."""


def run_consumers(program: str, site: Site) -> None:
    command = [sys.executable, "-c", program, *site.watch.ready_line["nameservers"]]
    site.held.enter_context(child(command, site.directory / "consumer.log"))


def end_filter_wait(site: Site) -> None:
    let_go(site)
    site.run("group", "change", "billing", "--filter-wait", "0", "--yes")


def give_up(site: Site) -> None:
    """A consumer sends messages back for good: they become dead letters."""
    with raw.connected(site.pair.master.address) as broker:
        for _ in range(GIVEN_UP):
            stored = broker.ask(RequestCode.SEND_MESSAGE, {**PROBE, "topic": "orders"}, b"bad")
            assert stored.code == 0, stored.remark
            message_id = str(stored.ext["msgId"])
            fields: dict[str, str | int | bool] = {
                "offset": int(message_id[-16:], 16), "group": "billing", "delayLevel": -1,
                "originMsgId": message_id, "originTopic": "orders", "cause": CAUSE,
            }  # fmt: skip
            back = broker.ask(RequestCode.CONSUMER_SEND_MSG_BACK, fields)
            assert back.code == 0, back.remark


def retention_comes(site: Site) -> None:
    """Leaves little room, so that segments are deleted before `gone` has read them."""
    for program in site.pair.replicas:
        site.pair.fill(program, leave=0.30)


def read_on(site: Site) -> None:
    site.pair.fix()
    nothing_waits(site)


GROUPS: Final = {
    "consumer_slow": AlertFault(
        "the only consumer takes two seconds for each message, under load",
        raises={"ConsumerLagAge", "ConsumerLagHuge"},
        do=partial(run_consumers, SLOW),
        undo=let_go,
        load=FAST,
        calm=nothing_has_waited,
        finds={"ConsumerLagAge": "expression"},
    ),
    "nobody_reads": AlertFault(
        "a group's consumers are away, under load",
        raises={"ConsumerGroupEmpty"},
        do=nothing,
        load=SENDS,
        calm=nothing_waits,
        finds={"ConsumerGroupEmpty": "no member is online: start a consumer"},
    ),
    "members_disagree": AlertFault(
        "two members of a group filter by different tags",
        raises={"ConsumerSubscriptionsDiffer"},
        do=partial(run_consumers, DISAGREEING),
        undo=let_go,
        finds={"ConsumerSubscriptionsDiffer": "members disagree"},
    ),
    "members_wait": AlertFault(
        "two members of a group with a filter wait filter by different tags, and messages come",
        raises={"ConsumerFilterWaitLong"},
        do=partial(run_consumers, WAITING),
        undo=end_filter_wait,
        calm=nothing_waits,
        finds={"ConsumerFilterWaitLong": "its members subscribe differently"},
    ),
    "given_up": AlertFault(
        "a consumer sends three messages back for good",
        raises={"DeadLetters"},
        do=give_up,
        calm=nothing_waits,
        finds={"DeadLetters": CAUSE},
    ),
    "retention": AlertFault(
        "disks are small, and a group reads nothing: segments go by space, under load",
        raises={"RetentionEatsUnread", "MessagesSkipped"},
        do=retention_comes,
        undo=read_on,
        load=LARGE,
    ),
}
