"""The worker of the order service: broker-trio worker worker:app"""

import logging
import time
from collections.abc import Iterator

from broker_trio import Delivered
from broker_trio.worker import Worker

import deadlines
import shipping
from events import OrderPaid, OrderPlaced, Topic

log = logging.getLogger("orders")
app = Worker()
app.include(deadlines.app)
app.include(shipping.app)


@app.middleware
def log_duration(message: Delivered) -> Iterator[None]:
    began = time.monotonic()
    yield
    log.info("handled %s in %.3f s", message.message_id, time.monotonic() - began)


@app.handler(Topic.ORDERS, group="notifications", start="first")
async def notify_customer(event: OrderPlaced | OrderPaid) -> None:
    match event:
        case OrderPlaced():
            log.info("order %s: please pay by %s", event.order_id, event.pay_by)
        case OrderPaid():
            log.info("order %s: thank you", event.order_id)
