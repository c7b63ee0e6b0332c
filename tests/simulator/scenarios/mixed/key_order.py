"""Checks in a mixed run that no ordering key or lite topic moves while it has unread messages.

Only the receipts of sends say where a key is. The one way for unread messages to be left behind is
that a safety check has refused a change, and the operator has accepted its count.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple, final

from tests.simulator.checkers.verdict import Violation
from tests.simulator.scenarios.mixed.group import ModelGroup, ModelMessage
from tests.simulator.scenarios.mixed.steps import ConsumerKind

KEY_STAYS: Final = "I68"


class _KeyedSend(NamedTuple):
    """An acknowledged message, where its key was, and the groups that were owed it."""

    message: ModelMessage
    home: str
    groups: list[ModelGroup]


@final
class KeyOrder:
    """The acknowledged sends of each key."""

    def __init__(self, groups: Mapping[str, ModelGroup], violations: list[Violation]) -> None:
        self._groups = groups
        self._violations = violations
        self._sends: dict[str, list[_KeyedSend]] = {}

    def note_receipt(self, key: str, message: ModelMessage, home: str) -> None:
        """`home` names the queue of an ordering key, or the broker of a lite topic."""
        sends = self._sends.setdefault(key, [])
        for earlier in sends:
            if earlier.home != home and (group := _find_waiting_group(earlier)):
                text = (
                    f"{message.name} of {key} went to {home}, while {group.name} had not read "
                    f"{earlier.message.name} in {earlier.home}"
                )
                self._violations.append(Violation(KEY_STAYS, text))
                break
        # A broadcasting group keeps its offsets in its members, so no safety check can see them.
        groups = [
            group
            for group in self._groups.values()
            if message.name in group.debts and group.kind is not ConsumerKind.BROADCAST
        ]
        sends.append(_KeyedSend(message, home, groups))

    def accept_reordering(self) -> None:
        """Record that the operator has accepted that the messages so far may be overtaken."""
        self._sends.clear()


def _find_waiting_group(send: _KeyedSend) -> ModelGroup | None:
    """A group that has waited for the message ever since it was sent."""
    name = send.message.name
    if send.message.is_deleted or send.message.may_be_lost:
        return None
    for group in send.groups:
        if name in group.debts and name not in group.tried and name not in group.maybe_skipped:
            return group
    return None
