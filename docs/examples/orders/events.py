"""The topics and messages that the API and the worker share."""

from datetime import datetime

from broker_trio import Pydantic
from pydantic import BaseModel

ORDERS = "orders"  # with the tags "placed" and "paid"
DEADLINES = "order-deadlines"


class OrderEvent(BaseModel):
    """The body of every message."""

    order_id: str
    pay_by: datetime


EVENT = Pydantic(OrderEvent)
