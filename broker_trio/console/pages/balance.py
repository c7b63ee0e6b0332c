"""Lays out a consumer group's balance in a topic as a stacked bar, for the group's page.

The bar has a part for each state of the balance (client/admin/offsets.py), such as acknowledged,
waiting, in flight or dead.
"""

from typing import Final, NamedTuple

from broker_trio.ops.views.balances import CAUSE_WORDS, STATE_WORDS
from broker_trio.wire.balance import Balance, MessageState

PART_PERCENT_MIN: Final = 1.0  # one dead letter among millions must still be seen


class BarPart(NamedTuple):
    """One state. `figure` is None if it is not known; `begin` and `width` are in percent."""

    state: MessageState
    label: str
    figure: int | None
    is_estimate: bool
    begin: float
    width: float


class BalanceBar(NamedTuple):
    """A group's balance in one topic, as the parts of a bar.

    `skips`: the count of each cause, by its description.
    """

    topic: str
    stored: int
    parts: list[BarPart]
    skips: dict[str, int]


def draw_balance(balance: Balance) -> BalanceBar:
    figures = balance.figures()
    estimates = balance.estimates()
    if not figures["unknown"]:
        del figures["unknown"]
    shared_percent = 100 - PART_PERCENT_MIN * sum(map(bool, figures.values()))
    parts = []
    begin = 0.0
    for state, figure in figures.items():
        width = PART_PERCENT_MIN + shared_percent * figure / max(balance.stored, 1) if figure else 0
        parts.append(BarPart(state, STATE_WORDS[state], figure, state in estimates, begin, width))
        begin += width
    skips = {CAUSE_WORDS.get(cause, cause): count for cause, count in balance.skipped.items()}
    return BalanceBar(balance.topic, balance.stored, parts, skips)
