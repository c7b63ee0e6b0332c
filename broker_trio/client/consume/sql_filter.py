"""`sql` makes a filter by the properties of messages, which the brokers apply."""

from dataclasses import dataclass
from typing import ClassVar, final

from broker_trio.client.arguments import read_text
from broker_trio.client.errors import InvalidArgument
from broker_trio.model.message import MessageExt
from broker_trio.model.sql.compiler import compile_sql
from broker_trio.model.subscription import SQL92, SubscriptionData, build_subscription


@final
@dataclass(frozen=True, slots=True)
class SqlFilter:
    """An SQL92 expression that `sql` has checked."""

    kind: ClassVar[str] = SQL92
    expression: str

    def only(self, messages: list[MessageExt]) -> list[MessageExt]:
        """Return all messages: the broker's SQL92 filtering is exact, so none needs removing."""
        return messages

    def subscription(self, topic: str, version: int) -> SubscriptionData:
        """The subscription for heartbeats. A higher `version` (ms) replaces a lower one."""
        return build_subscription(topic, self.expression, SQL92, version)


def sql(expression: str) -> SqlFilter:
    """A filter by properties: `mq.subscribe(…, filter=sql("price > 10 AND region = 'eu'"))`.

    Raises `InvalidArgument` for a mistake, with its position.
    """
    expression = read_text("expression", expression)
    try:
        expression.encode()
        compile_sql(expression)
    except ValueError as error:
        raise InvalidArgument(str(error)) from error
    return SqlFilter(expression)
