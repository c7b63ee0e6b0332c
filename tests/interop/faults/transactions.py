"""Leaves a transaction undecided until its broker gives it up."""

from typing import Final

from broker_trio.client import blocking
from broker_trio.model.codes import RequestCode
from tests.interop import raw
from tests.interop.breakable import Site
from tests.interop.faults.fault import AlertFault, let_go, repeating
from tests.interop.pairs import PROBE
from tests.interop.runbooks import list_transactions
from tests.waiting import wait_for

HALF: Final = {**PROBE, "topic": "orders", "properties": "TRAN_MSG\x01true\x02PGROUP\x01unsure\x02"}


def leave_undecided(site: Site) -> None:
    def send() -> None:
        raw.ask(site.pair.master.address, RequestCode.SEND_MESSAGE, HALF, b"half")

    mq = site.held.enter_context(blocking.connect(site.pair.nameserver.address))
    mq.answer_checks("orders", lambda _message: None, group="unsure")
    site.held.enter_context(repeating(send, 2.0))


def fix_the_check(site: Site) -> None:
    """Without a producer that decides, the last transactions would wait, and their alert too."""

    def are_only_given_up_left() -> bool:
        return all(one["given_up"] for one in list_transactions(site.watch))

    let_go(site)
    with blocking.connect(site.pair.nameserver.address) as mq:
        mq.answer_checks("orders", lambda _message: False, group="unsure")
        wait_for(are_only_given_up_left, "the rollbacks", 120)


TRANSACTIONS: Final = {
    "undecided": AlertFault(
        "a producer sends half messages, and responds to checks that it does not know",
        raises={"TransactionsUnanswered", "TransactionsGivenUp"},
        do=leave_undecided,
        undo=fix_the_check,
        finds={"TransactionsUnanswered": "unsure", "TransactionsGivenUp": "given up"},
    ),
}
