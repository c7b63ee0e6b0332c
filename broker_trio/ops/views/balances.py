"""Turns the balances of a consumer group into JSON and into words.

A balance counts the stored messages of one topic by their state in the group, as in "orders: 10
stored = 7 done + 3 waiting".
"""

from collections.abc import Mapping
from typing import Any, Final

from broker_trio.model.names import is_retry
from broker_trio.wire.balance import UNSELECTED, Balance, MessageState

STATE_WORDS: Final[dict[MessageState, str]] = {
    "done": "done",
    "waiting": "waiting",
    "in_flight": "in flight",
    "retrying": "retrying",
    "dead": "dead",
    "filtered": "filtered out",
    "skipped": "skipped",
    "unknown": "not counted",
}
NAMED_TAGS_MAX: Final = 5
CAUSE_WORDS: Final = {
    "started_later": "stored before the group started",
    "reset": "passed by a reset",
    "retention": "deleted by retention",
    "damaged": "damaged on the disk",
    "expired": "deleted with their expired lite topic",
    UNSELECTED: "deleted before their tag was selected again",
}


def shown_balances(balances: Mapping[str, Balance]) -> list[Balance]:
    """Return the balances to show. A retry topic appears only if it has skipped messages.

    Its other messages are counted in their original topics.
    """
    return [one for topic, one in balances.items() if one.skipped or not is_retry(topic)]


def balance_to_json(balance: Balance) -> dict[str, Any]:
    """A balance as JSON. A figure that is not known is null."""
    is_complete = "skipped" not in balance.estimates()
    none = 0 if is_complete else None
    bounds = {
        state: one._asdict() for state, one in balance.bounds().items() if one.least < one.most
    }
    return {
        "topic": balance.topic,
        "stored": balance.stored,
        **{str(state): figure for state, figure in balance.figures().items()},
        "skipped_by_cause": {cause: balance.skipped.get(cause, none) for cause in CAUSE_WORDS},
        "estimated": sorted(balance.estimates()),
        **({"bounds": bounds} if bounds else {}),
        **({"has_left": True} if balance.has_left else {}),
        **({"unselected_tags": sorted(balance.unselected_tags)} if balance.unselected_tags else {}),
    }


def figure_texts(balance: Balance) -> dict[MessageState, str]:
    """The figure of each state: `12`, `~12` for an estimate, or `unknown`."""
    estimates = balance.estimates()
    texts = {}
    for state, figure in balance.figures().items():
        mark = "~" if state in estimates else ""
        texts[state] = "unknown" if figure is None else f"{mark}{figure}"
    return texts


def skips_text(balance: Balance) -> str:
    """The skipped messages by cause; empty without any."""
    causes = sorted(balance.skipped.items(), key=lambda item: -item[1])
    return ", ".join(f"{count} {CAUSE_WORDS.get(cause, cause)}" for cause, count in causes)


def list_notes(balance: Balance) -> list[str]:
    """What a reader must know to understand the figures."""
    notes = []
    if unobserved := min(balance.unobserved, balance.counts()["done"]):
        notes.append(f"no broker has recorded the delivery of up to {unobserved} of the done")
    if balance.dead_deleted:
        notes.append(
            f"retention has deleted {balance.dead_deleted} of the group's dead letters, "
            "so their topic is not known"
        )
    if balance.has_left:
        notes.append("the group has left this topic, so its unread messages are filtered out")
    elif balance.unselected_tags:
        tags = ", ".join(map(repr, sorted(balance.unselected_tags)[:NAMED_TAGS_MAX]))
        more = " and others" if len(balance.unselected_tags) > NAMED_TAGS_MAX else ""
        notes.append(
            f"no member selects {tags}{more} any more; such messages count as filtered out, and "
            "still come if their tag is selected again before they expire"
        )
    return notes


def balance_text(balance: Balance) -> str:
    """A balance in one line, without the states that are known to be empty."""
    texts = figure_texts(balance)
    figures = balance.figures()
    terms = [f"{texts[state]} {STATE_WORDS[state]}" for state in figures if figures[state]]
    text = f"{balance.topic}: {balance.stored} stored"
    if terms:
        text += f" = {' + '.join(terms)}"
    if balance.skipped:
        text += f" (skipped: {skips_text(balance)})"
    if balance.dead_dismissed:
        text += f"; {balance.dead_dismissed} of the dead dismissed"
    text += "".join(f"; {note}" for note in list_notes(balance))
    if unknown := [STATE_WORDS[state] for state, figure in figures.items() if figure is None]:
        text += f"; unknown: {', '.join(unknown)}"
    return text
