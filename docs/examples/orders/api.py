"""The HTTP API of the order service: uvicorn api:app"""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from typing import Annotated
from uuid import uuid4

from broker_trio import Client, ClientError, Received, connect
from fastapi import Depends, FastAPI, HTTPException, Request
from fastapi.responses import JSONResponse
from pydantic import BaseModel, Field

import database
from database import Order
from events import OrderPaid, OrderPlaced, Tag, Topic

PAY_WITHIN = timedelta(seconds=float(os.environ.get("ORDERS_PAY_WITHIN_S", "1800")))
LONGEST_TRANSACTION = timedelta(minutes=1)


class NewOrder(BaseModel):
    item: str = Field(min_length=1, max_length=100)
    quantity: int = Field(gt=0, le=1_000)


class Stock(BaseModel):
    quantity: int = Field(ge=0, le=1_000_000)


async def check_transaction(message: Received) -> bool | None:
    """The broker asks this about a message whose sender failed or died before it decided."""
    if await asyncio.to_thread(database.is_committed, message.message_id):
        return True
    may_still_commit = datetime.now(UTC) - message.born_at < LONGEST_TRANSACTION
    return None if may_still_commit else False


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    await asyncio.to_thread(database.create_tables)
    nameservers = os.environ.get("BROKER_TRIO_NAMESERVER", "127.0.0.1:9876")
    async with connect(nameservers) as mq:
        mq.answer_checks(Topic.ORDERS, check_transaction, group="orders-api")
        app.state.mq = mq
        yield


app = FastAPI(title="Orders", lifespan=lifespan)


async def client(request: Request) -> Client:
    return request.app.state.mq


def existing_order(order_id: str) -> Order:
    if (order := database.find(order_id)) is None:
        raise HTTPException(404, f"no order {order_id}")
    return order


Mq = Annotated[Client, Depends(client)]
ExistingOrder = Annotated[Order, Depends(existing_order)]


@app.exception_handler(ClientError)
async def broker_unavailable(_request: Request, error: ClientError) -> JSONResponse:
    return JSONResponse({"detail": str(error)}, status_code=503)


@app.post("/orders", status_code=201)
async def place_order(new: NewOrder, mq: Mq) -> Order:
    order = Order(id=uuid4().hex, pay_by=datetime.now(UTC) + PAY_WITHIN, **new.model_dump())
    event = OrderPlaced(order_id=order.id, pay_by=order.pay_by)
    async with mq.transaction(Topic.ORDERS, event, tag=Tag.PLACED, keys=[order.id]) as sent:
        await asyncio.to_thread(database.place, order, sent.message_id)
    return order


@app.post("/orders/{order_id}/payment", status_code=204)
async def pay_order(order: ExistingOrder, mq: Mq) -> None:
    event = OrderPaid(order_id=order.id)
    async with mq.transaction(Topic.ORDERS, event, tag=Tag.PAID, keys=[order.id]) as sent:
        try:
            await asyncio.to_thread(database.pay, order.id, sent.message_id)
        except database.NotPayable as error:
            sent.roll_back()
            raise HTTPException(409, str(error)) from error


@app.get("/orders/{order_id}")
async def get_order(order: ExistingOrder) -> Order:
    return order


@app.put("/stock/{item}", status_code=204)
def set_stock(item: str, stock: Stock) -> None:
    database.set_stock(item, stock.quantity)


@app.get("/readyz", status_code=204)
async def ready(mq: Mq) -> None:
    await mq.ping()
