"""Defines the pass/fail checks in a drill's report, and the text that the report shows for each.

A check passes, fails, or is *not proved* because the drill's records lack the evidence.

verdict.py makes a `Check` for each requirement of a drill, such as "no message is lost". The keys
of `CHECK_TEXTS` are the checks' released names in report.json, and the titles say what they mean.
"""

from dataclasses import dataclass
from typing import Final, NamedTuple


class CheckText(NamedTuple):
    """A check's title, and the reasons shown if it has failed or is not proved (`doubt`)."""

    title: str
    failure: str = ""
    doubt: str = ""


CHECK_TEXTS: Final = {
    "lost": CheckText(
        "Acknowledged messages that were lost",
        "acknowledged messages were lost",
        "a loss cannot be ruled out",
    ),
    "duplicated": CheckText("Messages stored twice", "messages were stored twice"),
    "never sent": CheckText(
        "Stored messages that nobody sent", "messages were stored that nobody sent"
    ),
    "out of order": CheckText("Messages out of order", "messages were stored out of order"),
    "damaged": CheckText("Damaged messages", "messages were damaged"),
    "stored though refused": CheckText(
        "Refused messages that were stored anyway", "refused messages were stored"
    ),
    "not where the receipt says": CheckText(
        "Messages at another position than acknowledged",
        "messages are not at their acknowledged position",
    ),
    "two messages at one offset": CheckText(
        "Messages that share one position", "messages share one position in a queue"
    ),
    "steady before": CheckText(
        "Normal operation before the fault", doubt="sends were not steady before the fault"
    ),
    "carried out": CheckText("Completion of the drill", doubt="the drill did not finish"),
    "whole again": CheckText(
        "Health of the pair at the end", "the pair did not become healthy again"
    ),
    "the other took over": CheckText("Master at the end", "the wrong replica is the master"),
    "the guard refuses": CheckText(
        "Promotion of a slave that lacks messages", "an unsafe promotion was not refused"
    ),
    "repaired": CheckText("Repair of the damaged message", "the damaged message was not repaired"),
    "paged": CheckText("Alert to the operator", "nobody was paged in time"),
    "overloaded": CheckText(
        "Overload of the master", doubt="the flood did not overload the master for long enough"
    ),
    "pair undisturbed": CheckText("State of the pair under load", "load alone disturbed the pair"),
    "health checks": CheckText("Health checks under load", "a health check failed under load"),
    "owners seen": CheckText("Masters at the same time", "two replicas were master at once"),
    "writers by epochs": CheckText(
        "Agreement of the two replicas", "the two commit logs have diverged"
    ),
    "writers by receipts": CheckText(
        "Sends acknowledged by a replaced master", "a replaced master acknowledged a send"
    ),
    "two copies": CheckText(
        "Sends acknowledged with one copy",
        "sends were acknowledged with one copy",
        "no receipt reports its copies",
    ),
    "takeovers": CheckText("Number of automatic failovers", "too many automatic failovers"),
    "the pair decided": CheckText(
        "Automatic response to the fault", "automatic failover did not act as expected"
    ),
    "reads go on": CheckText("Reads during the fault", "reads failed during the fault"),
    "refused by name": CheckText(
        "Error that refused senders got", "sends failed with an unexpected error"
    ),
    "recovery (RTO)": CheckText(
        "Time from the fault until sends recovered (RTO)", "sends did not recover in time"
    ),
    "recovery after the healing": CheckText(
        "Time from reverting the fault until sends recovered",
        "sends did not recover in time after the fault was reverted",
    ),
    "longest gap": CheckText("Longest pause in sending", "sends paused for too long"),
    "sends not acknowledged": CheckText("Failed sends since the fault", "too many sends failed"),
}


@dataclass(slots=True)
class Check:
    """What was required (`wanted`) and what was observed (`found`). `ok` None: it is not proved."""

    name: str
    wanted: str
    found: str
    ok: bool | None

    @property
    def title(self) -> str:
        return CHECK_TEXTS[self.name].title

    @property
    def result(self) -> str:
        return {True: "passed", False: "FAILED", None: "not proved"}[self.ok]

    @property
    def reason(self) -> str:
        """What is wrong with a check that has failed or is not proved."""
        text = CHECK_TEXTS[self.name]
        doubt = text.doubt or f'"{text.title}" is not proved'
        return (
            f"{doubt if self.ok is None else text.failure}: {self.found} (required: {self.wanted})"
        )
