"""Lists the failover actions taken during a drill, with who took each, when and why. No I/O.

A drill's report shows who reacted: a replica by itself, the drill in place of an operator, or the
person in a practice drill. While the drill runs, each action is recorded as a mark. `decisions_in`
reads them afterwards:

statuses of replicas ─▶ ActionWatch ─▶ marks `automatic` ┐
the drill's own actions, a person's ─▶ marks `decided`   ┴─▶ decisions_in
"""

from collections.abc import Iterable
from typing import Final, NamedTuple, final

from broker_trio.model.pair import CAUSES, AutomaticAction
from broker_trio.ops.drill.records import AUTOMATIC, DrillMark, DrillRun

# By the cause of an automatic action, such as "master_dead": the reason in words.
REASONS: Final[dict[str, str]] = {cause: words for cause, (_, words) in CAUSES.items()}
ACTION_WORDS: Final = {"takeover": "failover", "handover": "switchover", "degrade": "degraded mode"}


def action_text(action: str) -> str:
    """Return an action's name for people, such as "failover" for the JSON value "takeover"."""
    return ACTION_WORDS.get(action, action)


class Decision(NamedTuple):
    """One failover action, which `action` names.

    Only an automatic one has a `cause`, and the replica's NAME/ID as its `who`.
    """

    at_ms: int
    who: str
    action: str
    why: str
    cause: str = ""

    def to_json(self) -> dict[str, object]:
        """A report has the action under the key "order"."""
        fields = self._asdict()
        fields["order"] = fields.pop("action")
        return fields


@final
class ActionWatch:
    """Finds the new automatic actions in the statuses of one replica.

    `ahead_ms` is by how much the replica's clock is ahead of the ledger's.
    """

    def __init__(self, who: str, ahead_ms: int) -> None:
        self._who = who
        self._ahead_ms = ahead_ms
        self._asked_ms = 0
        self._known: tuple[AutomaticAction, ...] | None = None

    def marks(
        self, actions: tuple[AutomaticAction, ...], asked_ms: int, now_ms: int
    ) -> list[DrillMark]:
        """Return a mark for each action that is new since the previous status.

        The first status only sets the baseline. An action has the replica's timestamp, on the
        ledger's clock, if that lies between the two polls. Otherwise a clock has been set since it
        was measured, and `now_ms` is used.
        """
        known = actions if self._known is None else self._known
        since_ms = self._asked_ms
        self._known = actions
        self._asked_ms = asked_ms
        marks = []
        for action in actions:
            if action in known:
                continue
            at_ms = action.time_ms - self._ahead_ms
            if not since_ms <= at_ms <= now_ms:
                at_ms = now_ms
            marks.append(
                DrillMark(
                    at_ms=at_ms, name=AUTOMATIC, text=action.kind, who=self._who, cause=action.cause
                )
            )
        return marks


def decisions_in(run: DrillRun, marks: Iterable[DrillMark]) -> list[Decision]:
    """Return all actions, oldest first."""
    found = []
    for mark in marks:
        if mark.name == AUTOMATIC:
            why = REASONS.get(mark.cause, mark.cause)
            found.append(Decision(mark.at_ms, mark.who, mark.text, why, mark.cause))
        elif mark.name == "decided" and run.human:
            found.append(Decision(mark.at_ms, "a person", "a new epoch", "sends failed"))
        elif mark.name == "decided":
            # Records up to 0.8.0 have the full command line, with path and addresses.
            action = mark.text.partition(" --replica")[0].split("/broker-trio ")[-1]
            found.append(Decision(mark.at_ms, "the drill", action, "it stands in for an operator"))
    return sorted(found, key=lambda one: one.at_ms)


def decisive(decisions: Iterable[Decision], kind: str | None, fault_ms: int) -> Decision | None:
    """Return the first action since the fault that is named `kind`; for None, an operator's."""
    since = (one for one in decisions if one.at_ms >= fault_ms)
    return next((one for one in since if (one.action == kind if kind else not one.cause)), None)
