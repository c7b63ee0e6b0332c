"""The message handlers of the order service: broker-trio worker worker:app"""

from broker_trio import Client, Delivered
from broker_trio.worker import Worker

import database
from events import DEADLINES, EVENT, ORDERS, OrderEvent

app = Worker()


@app.handler(ORDERS, group="order-timers", filter="placed", start="first")
async def start_timer(event: OrderEvent, mq: Client) -> None:
    await mq.send(DEADLINES, event, codec=EVENT, at=event.pay_by, keys=[event.order_id])


@app.handler(DEADLINES, group="order-cancellation", start="first")
def cancel_if_unpaid(event: OrderEvent) -> None:
    database.cancel_if_unpaid(event.order_id)


@app.handler(ORDERS, group="shipping", filter="paid", start="first", retries_max=5)
def ship(event: OrderEvent, message: Delivered) -> None:
    try:
        database.ship(event.order_id)
    except database.OutOfStock as error:  # any other exception is retried
        message.reject(str(error))
