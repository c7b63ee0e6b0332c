"""The handlers that cancel unpaid orders."""

from broker_trio import Client
from broker_trio.worker import Worker

import database
from events import OrderPlaced, Tag, Topic

app = Worker()


@app.handler(Topic.ORDERS, group="order-timers", filter=Tag.PLACED, start="first")
async def start_timer(event: OrderPlaced, mq: Client) -> None:
    await mq.send(Topic.DEADLINES, event, at=event.pay_by, keys=[event.order_id])


@app.handler(Topic.DEADLINES, group="order-cancellation", start="first")
def cancel_if_unpaid(event: OrderPlaced) -> None:
    database.cancel_if_unpaid(event.order_id)
