"""The topics and messages that the API and the worker share."""

from datetime import datetime
from enum import StrEnum
from typing import Literal

from pydantic import BaseModel, ConfigDict
from pydantic.alias_generators import to_camel


class Topic(StrEnum):
    ORDERS = "orders"
    DEADLINES = "order-deadlines"


class Tag(StrEnum):
    PLACED = "placed"
    PAID = "paid"


class Event(BaseModel):
    """Its JSON is in camelCase, as a Java service expects it."""

    model_config = ConfigDict(alias_generator=to_camel, populate_by_name=True)

    order_id: str


class OrderPlaced(Event):
    type: Literal["placed"] = "placed"
    pay_by: datetime


class OrderPaid(Event):
    type: Literal["paid"] = "paid"
