"""`sql` makes a filter by the properties of messages, which the brokers apply."""

from dataclasses import dataclass
from typing import ClassVar, final

from broker_trio.client.arguments import read_text
from broker_trio.client.errors import InvalidArgument
from broker_trio.model.message import MessageExt
from broker_trio.model.sql.compiler import SHOWN, compile_sql
from broker_trio.model.subscription import SQL92, SubscriptionData, build_subscription


@final
@dataclass(frozen=True, slots=True)
class SqlFilter:
    """An SQL92 expression that `sql` has checked."""

    kind: ClassVar[str] = SQL92
    expression: str

    def only(self, messages: list[MessageExt]) -> list[MessageExt]:
        """All of them, because a broker's selection by SQL92 is exact."""
        return messages

    def subscription(self, topic: str, version: int) -> SubscriptionData:
        """The subscription for heartbeats. A higher `version` (ms) replaces a lower one."""
        return build_subscription(topic, self.expression, SQL92, version)


def sql(expression: str) -> SqlFilter:
    """A filter by properties: `mq.subscribe(…, filter=sql("price > 10 AND region = 'eu'"))`.

    Raises `InvalidArgument` with the position of a mistake, also of a part that brokers would
    ignore.
    """
    expression = read_text("expression", expression)
    try:
        expression.encode()
        ignored = compile_sql(expression).ignored
    except ValueError as error:
        raise InvalidArgument(str(error)) from error
    if ignored:
        raise InvalidArgument(
            f"SQL92 filter: brokers would ignore everything from {ignored[:SHOWN]!r} on; the "
            "language has no arithmetic, no functions, and CONTAINS or STARTSWITH instead of LIKE"
        )
    return SqlFilter(expression)
