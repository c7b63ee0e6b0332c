"""Checks the types of the arguments of public methods, for programs that no type checker reads.

Each refusal is an `InvalidArgument` with the argument's name, its value and a type that would be
right: a bare `TypeError` from deep inside the client would have none of them.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import fields
from types import UnionType
from typing import TYPE_CHECKING, Any, Final, get_args, get_origin

from broker_trio.client.errors import InvalidArgument, MessageIllegal
from broker_trio.model.route import MessageQueue

if TYPE_CHECKING:
    from _typeshed import DataclassInstance

SHOWN_MAX: Final = 80
NONE: Final = type(None)


def wrong(name: str, value: object, right: str) -> InvalidArgument:
    """The error for an argument of the wrong type. `right` names a type that is accepted."""
    shown = repr(value)
    if len(shown) > SHOWN_MAX:
        shown = f"{shown[:SHOWN_MAX]}…"
    return InvalidArgument(f"{name} = {shown} is of type {type(value).__name__}; give {right}")


def check_text(name: str, value: object) -> None:
    if not isinstance(value, str):
        raise wrong(name, value, "text")


def check_number(name: str, value: object) -> None:
    """Accepts int and float, but neither bool nor NaN."""
    if not isinstance(value, int | float) or isinstance(value, bool) or value != value:  # noqa: PLR0124 -- NaN alone differs from itself
        raise wrong(name, value, "a number, such as 2.5")


def check_whole(name: str, value: object) -> None:
    if not isinstance(value, int) or isinstance(value, bool):
        raise wrong(name, value, "an integer")


def whole(value: Any) -> Any:
    """A float without a fraction as int, so that 4e6 may be written for 4,000,000."""
    return int(value) if isinstance(value, float) and value.is_integer() else value


def check_flag(name: str, value: object) -> None:
    if not isinstance(value, bool):
        raise wrong(name, value, "True or False")


def check_queue(queue: object) -> None:
    if not isinstance(queue, MessageQueue):
        raise wrong("queue", queue, "a MessageQueue, as receipts and pull(…).queues() name them")


def check_target(topic: object, queue: MessageQueue | None) -> None:
    """Checks the topic of a send, and that `queue` is one of the topic's own."""
    if not isinstance(topic, str):
        raise wrong("topic", topic, "text")
    if queue is None:
        return
    check_queue(queue)
    if queue.topic != topic:
        raise InvalidArgument(f"queue = {queue} is not a queue of topic {topic}")


def check_properties(properties: object) -> None:
    """Accepts a mapping of text to text. Consumers would not see a property with an empty value."""
    if not isinstance(properties, Mapping):
        raise wrong("properties", properties, "a mapping of text to text")
    for name, value in properties.items():
        check_text("a property's name", name)
        if not isinstance(value, str):
            raise wrong(f"property {name}", value, "text")
        if not name or not value:
            raise MessageIllegal(
                f"property {name!r} = {value!r}: names and values must not be empty"
            )


def texts_of(name: str, value: object) -> list[str]:
    """The text, or each text of an iterable, as a list. Raises `InvalidArgument`."""
    if isinstance(value, str):
        return [value]
    if not isinstance(value, Iterable) or isinstance(value, bytes | bytearray | memoryview):
        raise wrong(name, value, "text, or a list of it")
    found = list(value)
    for each in found:
        if not isinstance(each, str):
            raise wrong(f"{name}: {each!r}", each, "text")
    return found


CHECKS: Final[dict[object, Callable[[str, object], None]]] = {
    str: check_text,
    bool: check_flag,
    int: check_whole,
    float: check_number,
}


def check_fields(record: "DataclassInstance") -> None:
    """Checks each field of a frozen dataclass of options against its annotation."""
    for field in fields(record):
        kinds = get_args(field.type) if isinstance(field.type, UnionType) else (field.type,)
        value = getattr(record, field.name)
        if value is None and NONE in kinds:
            continue
        if int in kinds:
            value = whole(value)
            object.__setattr__(record, field.name, value)  # the dataclass is frozen
        for kind in kinds:
            if kind in CHECKS:
                CHECKS[kind](field.name, value)
            elif get_origin(kind) is Callable and not callable(value):
                raise wrong(field.name, value, "a function")
