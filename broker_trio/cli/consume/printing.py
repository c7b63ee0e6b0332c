"""Prints the messages that `consume` has read, and filters those that no broker has filtered."""

import sys
from collections.abc import Callable
from dataclasses import dataclass

from broker_trio.cli.common.output import print_json
from broker_trio.client.consume.sql_filter import SqlFilter
from broker_trio.client.consume.tag_filter import Filter
from broker_trio.model.message import MessageExt
from broker_trio.model.sql.compiler import compile_sql
from broker_trio.ops.text import escape_controls
from broker_trio.ops.views.messages import message_to_json
from broker_trio.wire.records.properties import format_properties


@dataclass(slots=True)
class Printing:
    """How messages are printed, and how many are left to print (None: without limit)."""

    as_json: bool
    left: int | None
    printed: int = 0

    @property
    def done(self) -> bool:
        return self.left == 0

    def take(self, message: MessageExt) -> None:
        """Print one message. Raises `BodyUnreadable`, except as JSON, which includes the error."""
        if self.as_json:
            print_json(message_to_json(message))
        elif sys.stdout.isatty():
            text = escape_controls(message.body.decode(errors="backslashreplace"))
            sys.stdout.buffer.write(text.encode() + b"\n")
        else:
            sys.stdout.buffer.write(message.body + b"\n")
        self.printed += 1
        if self.left is not None:
            self.left -= 1

    def flush(self) -> None:
        sys.stdout.buffer.flush()


def make_matcher(wanted: Filter) -> Callable[[MessageExt], bool]:
    """Return a client-side filter, for lite topics and for pulls that carry no filter."""
    if not isinstance(wanted, SqlFilter):
        return lambda message: bool(wanted.only([message]))
    selector = compile_sql(wanted.expression)
    return lambda message: selector.matches(format_properties(message.properties))
