"""Collects what the handler of an administrative request has changed, before and after.

A handler writes to `request.notes`, for example by comparing a topic's old and new settings.
access/change_audit.py then puts the notes into the event that `broker-trio events` shows.
"""

from typing import final

import msgspec

from broker_trio.timeline.lines import CHANGES_MAX
from broker_trio.wire.events import ChangedValue, Scalar


@final
class ChangeNotes:
    """What an administrative request has changed.

    `action` says what was asked for, where the request's name and fields do not.
    """

    def __init__(self) -> None:
        self.action = ""
        self.changes: list[ChangedValue] = []
        self.omitted_count = 0

    def add(self, change: ChangedValue) -> None:
        if len(self.changes) < CHANGES_MAX:
            self.changes.append(change)
        else:
            self.omitted_count += 1

    def compare(self, subject: str, *, before: object, after: object) -> None:
        """Note the values that differ between two structs or dicts. Either may be None."""
        for change in find_changes(subject, before=before, after=after):
            self.add(change)


def find_changes(subject: str, *, before: object, after: object) -> list[ChangedValue]:
    old = _flatten_values(before)
    new = _flatten_values(after)
    return [
        ChangedValue(subject=subject, name=name, before=old.get(name), after=new.get(name))
        for name in old | new
        if old.get(name) != new.get(name)
    ]


def _flatten_values(value: object, path: str = "") -> dict[str, Scalar]:
    if isinstance(value, msgspec.Struct):
        value = msgspec.structs.asdict(value)
    if isinstance(value, dict):
        values: dict[str, Scalar] = {}
        for name, inner in value.items():
            values |= _flatten_values(inner, f"{path}.{name}" if path else str(name))
        return values
    if value is None:
        return {}
    return {path: value if isinstance(value, int) else str(value)}
