"""Java's Jackson reads typed messages, and handlers read what it writes."""

import subprocess
from datetime import datetime
from decimal import Decimal

import msgspec
from pydantic import BaseModel, ConfigDict
from pydantic.alias_generators import to_camel

from broker_trio.client import blocking
from broker_trio.worker import Worker
from tests.interop import cache

FIELDS = {
    "orderId": "o-17",
    "customerId": 2**53 + 1,
    "placedAt": "2027-01-31T09:00:00.250Z",
    "orderLines": [{"itemName": "Grüntee", "unitPrice": "4.50"}],
    "giftNote": None,
}


class Camel(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, populate_by_name=True)


class LineModel(Camel):
    item_name: str
    unit_price: Decimal


class OrderModel(Camel):
    order_id: str
    customer_id: int
    placed_at: datetime
    order_lines: list[LineModel]
    gift_note: str | None


class LineStruct(msgspec.Struct, rename="camel"):
    item_name: str
    unit_price: Decimal


class OrderStruct(msgspec.Struct, rename="camel"):
    order_id: str
    customer_id: int
    placed_at: datetime
    order_lines: list[LineStruct]
    gift_note: str | None


def exchange(bodies: list[bytes]) -> list[bytes]:
    cache.require("java", "mvn")
    pom = cache.HERE / "jackson" / "pom.xml"
    jars = cache.built("jackson", [pom], lambda directory: cache.copy_jars(pom, directory))
    words = ["java", "-cp", f"{jars}/*", pom.with_name("Orders.java")]
    done = subprocess.run(words, input=b"\n".join(bodies), capture_output=True, check=False)
    assert done.returncode == 0, done.stderr.decode()
    return done.stdout.splitlines()


def test_camel_case_goes_to_jackson_and_comes_from_it(rocketmq_threaded):
    model, struct = OrderModel(**FIELDS), msgspec.convert(FIELDS, OrderStruct)
    app, got = Worker(), []

    @app.handler("from-java", group="models", start="first")
    async def read_model(order: OrderModel):
        got.append(order)

    @app.handler("from-java", group="structs", filter="iso", start="first")
    async def read_struct(order: OrderStruct):
        got.append(order)

    async def consume():
        async with app.running(mq.client):
            await app.caught_up()

    with blocking.connect(rocketmq_threaded.url) as mq:
        mq.send_batch("to-java", [model, struct])
        iso, numeric = exchange([one.body for one in rocketmq_threaded.messages("to-java")])
        mq.send("from-java", iso, tag="iso")
        mq.send("from-java", numeric)
        mq.wait(consume)
    assert (got.count(model), got.count(struct), len(got)) == (2, 1, 3)
