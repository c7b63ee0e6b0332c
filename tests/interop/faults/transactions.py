"""Leaves a transaction undecided until its broker gives it up."""

from typing import Final

from broker_trio.model.codes import RequestCode
from tests.interop import raw
from tests.interop.breakable import Site
from tests.interop.faults.fault import AlertFault, let_go, repeating
from tests.interop.pairs import PROBE

HALF: Final = {**PROBE, "topic": "orders", "properties": "TRAN_MSG\x01true\x02PGROUP\x01gone\x02"}


def leave_undecided(site: Site) -> None:
    def send() -> None:
        raw.ask(site.pair.master.address, RequestCode.SEND_MESSAGE, HALF, b"half")

    site.held.enter_context(repeating(send, 2.0))


TRANSACTIONS: Final = {
    "undecided": AlertFault(
        "a producer sends half messages, and neither decides nor answers checks",
        raises={"TransactionsUnanswered", "TransactionsGivenUp"},
        do=leave_undecided,
        undo=let_go,
        finds={"TransactionsUnanswered": "gone", "TransactionsGivenUp": "given up"},
    ),
}
