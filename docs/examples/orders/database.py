"""Orders and stock in SQLite. Each function is one transaction, and blocks: call it in a thread."""

import os
import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from datetime import datetime
from typing import Literal

from pydantic import BaseModel

SCHEMA = """
create table if not exists orders (
    id text primary key, item text not null, quantity integer not null,
    pay_by text not null, status text not null
);
create table if not exists stock (item text primary key, quantity integer not null);
create table if not exists committed_messages (id text primary key);
"""


class Order(BaseModel):
    """An order goes from unpaid to cancelled, or through paid to shipped."""

    id: str
    item: str
    quantity: int
    pay_by: datetime
    status: Literal["unpaid", "paid", "shipped", "cancelled"] = "unpaid"


class NotPayable(Exception):
    """The order is paid or cancelled already."""


class OutOfStock(Exception):
    """The stock does not cover the order."""


@contextmanager
def transaction() -> Iterator[sqlite3.Connection]:
    path = os.environ.get("ORDERS_DATABASE", "orders.sqlite3")
    with closing(sqlite3.connect(path, timeout=30)) as db, db:
        db.row_factory = sqlite3.Row
        yield db


def create_tables() -> None:
    with transaction() as db:
        db.executescript(SCHEMA)


def find(order_id: str) -> Order | None:
    with transaction() as db:
        row = db.execute("select * from orders where id = ?", [order_id]).fetchone()
    return None if row is None else Order(**row)


def place(order: Order, message_id: str) -> None:
    with transaction() as db:
        db.execute(
            "insert into orders values (:id, :item, :quantity, :pay_by, :status)",
            order.model_dump(mode="json"),
        )
        db.execute("insert into committed_messages values (?)", [message_id])


def pay(order_id: str, message_id: str) -> None:
    with transaction() as db:
        if not _change_status(db, order_id, "unpaid", "paid"):
            raise NotPayable(f"order {order_id} is paid or cancelled already")
        db.execute("insert into committed_messages values (?)", [message_id])


def is_committed(message_id: str) -> bool:
    with transaction() as db:
        found = db.execute("select 1 from committed_messages where id = ?", [message_id])
        return found.fetchone() is not None


def cancel_if_unpaid(order_id: str) -> None:
    with transaction() as db:
        _change_status(db, order_id, "unpaid", "cancelled")


def ship(order_id: str) -> None:
    with transaction() as db:
        if not _change_status(db, order_id, "paid", "shipped"):
            return
        order = db.execute("select * from orders where id = ?", [order_id]).fetchone()
        taken = db.execute(
            "update stock set quantity = quantity - :quantity"
            " where item = :item and quantity >= :quantity",
            dict(order),
        )
        if not taken.rowcount:
            raise OutOfStock(f"out of stock: {order['item']}")


def set_stock(item: str, quantity: int) -> None:
    with transaction() as db:
        db.execute("insert or replace into stock values (?, ?)", [item, quantity])


def _change_status(db: sqlite3.Connection, order_id: str, old: str, new: str) -> bool:
    """Only from `old`, so a message that is delivered twice changes nothing the second time."""
    query = "update orders set status = ? where id = ? and status = ?"
    return db.execute(query, [new, order_id, old]).rowcount == 1
