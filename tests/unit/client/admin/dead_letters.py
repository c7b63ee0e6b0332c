"""Makes dead letters, and lists them."""

from broker_trio.client.admin.send_back import SentBack
from broker_trio.model.group import SubscriptionGroupConfig
from tests.unit.client.admin.cluster import Running


async def with_dead(cluster: Running, count: int = 3) -> None:
    """Group `billing` gives up `count` messages of topic `orders`."""
    await cluster.topic("orders")
    await cluster.admin.groups.put(SubscriptionGroupConfig("billing"))
    for number in range(count):
        message_id = await cluster.send(
            "orders", b"%d" % number, tag=f"T{number % 2}", key="k", uniq=f"U{number}"
        )
        await cluster.kill_off("billing", message_id)


async def all_of(cluster: Running, **options: object) -> list[SentBack]:
    dead = await cluster.admin.dead_letters.of("billing")
    walk = cluster.admin.dead_letters.send_back(dead, **{"per_s": 1e6, **options})
    return [each async for each in walk]
