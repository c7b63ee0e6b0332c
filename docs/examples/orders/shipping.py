"""The handler that ships paid orders."""

from broker_trio import Delivered
from broker_trio.worker import Worker

import database
from events import OrderPaid, Tag, Topic

app = Worker()


@app.handler(Topic.ORDERS, group="shipping", filter=Tag.PAID, start="first", retries_max=5)
def ship(event: OrderPaid, message: Delivered) -> None:
    try:
        database.ship(event.order_id)
    except database.OutOfStock as error:  # any other exception is retried
        message.reject(str(error))
