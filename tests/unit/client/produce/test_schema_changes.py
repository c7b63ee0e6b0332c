"""What the page on workers says about changing a message's schema is true."""

from dataclasses import dataclass
from typing import Annotated, Literal

import msgspec
import pytest
from pydantic import AliasChoices, BaseModel, Field

from broker_trio.worker import Worker


async def deliver(rocketmq, body, kind):
    """What a handler of this type gets, or else the cause of the dead letter."""
    app, got = Worker(), []

    async def handle(payload):
        got.append(payload)

    handle.__annotations__["payload"] = kind
    group = f"group-{len(rocketmq.messages('orders'))}"
    app.handler("orders", group=group)(handle)
    async with rocketmq.connect() as mq, app.running(mq):
        await mq.send("orders", body)
        await app.caught_up()
    (outcome,) = got + [dead.dead_letter_cause for dead in rocketmq.dead_letters(group)]
    return outcome


@pytest.fixture
async def cluster(rocketmq_simulated):
    await rocketmq_simulated.create_topic("orders")
    return rocketmq_simulated


@pytest.mark.parametrize("base", [BaseModel, msgspec.Struct, object])
async def test_a_field_with_a_default_is_added_or_removed_in_any_order(cluster, base):
    decorate = dataclass if base is object else lambda kind: kind

    @decorate
    class Old(base):
        id: int

    @decorate
    class New(base):
        id: int
        note: str = ""

    assert await deliver(cluster, Old(id=1), New) == New(id=1, note="")
    assert await deliver(cluster, New(id=1, note="x"), Old) == Old(id=1)


class Order(BaseModel):
    user: str


class Renamed(BaseModel):
    customer: str = Field(validation_alias=AliasChoices("customer", "user"))


async def test_a_renamed_field_needs_the_new_consumers_first(cluster):
    for body in (Order(user="ada"), Renamed(customer="ada")):
        assert await deliver(cluster, body, Renamed) == Renamed(customer="ada")
    assert "user: missing" in await deliver(cluster, Renamed(customer="ada"), Order)


class Paid(BaseModel):
    type: Literal["paid"] = "paid"
    user: str


class Shipped(BaseModel):
    type: Literal["shipped"] = "shipped"
    user: str


class Refunded(BaseModel):
    type: Literal["refunded"] = "refunded"
    user: str


async def test_only_a_literal_field_keeps_a_new_type_from_passing_as_an_old_one(cluster):
    known = Annotated[Paid | Shipped, Field(discriminator="type")]
    assert "union_tag_invalid" in await deliver(cluster, Refunded(user="ada"), known)
    assert "literal_error" in await deliver(cluster, Refunded(user="ada"), Paid | Shipped)
    assert await deliver(cluster, Refunded(user="ada"), Order) == Order(user="ada")
