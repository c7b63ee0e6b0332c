"""Sends tagged messages to one broker, and asks what became of them in the group `g`."""

import trio

from broker_trio import sql
from broker_trio.broker.metrics.client_samples import client_samples
from broker_trio.model.group import FILTER_WAIT
from broker_trio.model.names import dlq_topic
from broker_trio.model.route import MessageQueue
from broker_trio.wire.balance import Balance
from tests.sim.clients import TOPIC, Member, client
from tests.simulator.cluster.cluster import SimCluster

QUEUES = 4
BOTH = "placed || refunded"
FILTERS = {
    "tags": ("placed", BOTH),
    "sql": (sql("TAGS = 'placed'"), sql("TAGS IN ('placed', 'refunded')")),
    "tags, then sql": ("placed", sql("TAGS <> 'noise'")),
}
MODES = {"pull": {"handover": True}, "ordered": {"ordered": True}, "pop": {"mode": "pop"}}


class Shop:
    """Sends to each queue in turn."""

    def __init__(self, cluster: SimCluster) -> None:
        self.cluster = cluster
        self.sent: list[str] = []
        self.ids: dict[str, str] = {}

    async def create(self, wait_s: int | None = None, topics: tuple[str, ...] = (TOPIC,)):
        async with client(self.cluster, "operator") as mq:
            for topic in topics:
                sizes = {"read_queue_nums": QUEUES, "write_queue_nums": QUEUES}
                await mq.admin.topics.create(topic, sizes)
        if wait_s is not None:
            await self.set_wait(wait_s)
        return self

    async def set_wait(self, wait_s: int) -> None:
        async with client(self.cluster, "operator") as mq:
            await mq.admin.groups.create("g", {}, attributes={f"+{FILTER_WAIT}": str(wait_s)})

    async def send(self, *tags: str, topic: str = TOPIC) -> list[str]:
        """Send one message with each tag to each queue."""
        before = len(self.sent)
        async with client(self.cluster, "producer") as mq:
            for tag in tags:
                for queue_id in range(QUEUES):
                    body = f"{tag}-{len(self.sent)}"
                    queue = MessageQueue(topic, "b0", queue_id)
                    receipt = await mq.send(topic, body, tag=tag, queue=queue)
                    self.ids[body] = receipt.message_id
                    self.sent.append(body)
        return self.sent[before:]

    def tagged(self, *tags: str) -> list[str]:
        return sorted(body for body in self.sent if body.startswith(tags))

    @property
    def has_dead_letters(self) -> bool:
        return self.parts.store.queues.max_offset(dlq_topic("g"), 0) > 0

    async def track(self) -> dict[str, str]:
        """The verdict of `message track` on each message."""
        verdicts = {}
        async with client(self.cluster, "operator") as mq:
            for body, message_id in self.ids.items():
                (message,) = await mq.admin.messages.by_key(TOPIC, message_id, unique=True)
                (track,) = await mq.admin.connections.tracks(message, ["g"])
                verdicts[body] = track.verdict
        return verdicts

    async def read_balance(self) -> Balance:
        await trio.sleep(6)  # until the members have committed
        async with client(self.cluster, "operator") as mq:
            return (await mq.admin.offsets.lag("g")).balances[TOPIC]

    async def count_states(self) -> dict[str, int]:
        counts = (await self.read_balance()).counts()
        return {state: count for state, count in counts.items() if count}

    async def describe_difference(self) -> str | None:
        async with client(self.cluster, "operator") as mq:
            online = await mq.admin.connections.consumers("g")
        assert online is not None
        return online.disagreement

    @property
    def parts(self):
        return self.cluster.apps["b0"].parts

    @property
    def wait_ratio(self) -> float | None:
        samples = client_samples(self.parts.sessions)
        name = "brokertrio_consumer_filter_wait_ratio"
        return next((float(one.value) for one in samples if one.name == name), None)


def handled(*members: Member) -> list[str]:
    return sorted({body for member in members for body in member.bodies})


async def join_both(cluster: SimCluster, old, new, **options) -> tuple[Member, Member]:
    first = await Member(cluster, "old", filter=old, **options).joined()
    second = await Member(cluster, "new", filter=new, **options).joined()
    await trio.sleep(3)
    return first, second


async def run_member(cluster: SimCluster, name: str, wanted, **options) -> list[str]:
    """Run a member until it has handled what there is, and return that."""
    member = await Member(cluster, name, filter=wanted, **options).joined()
    await trio.sleep(5)
    await member.stop()
    await trio.sleep(1)
    return member.bodies


async def roll_back(cluster: SimCluster, old="placed", new=BOTH, **options) -> Shop:
    """Leave a group whose old version has passed what only the new one wants."""
    shop = await Shop(cluster).create()
    await run_member(cluster, "first", new, **options)
    await shop.send("placed", "refunded", "noise", "refunded", "placed")
    assert sorted(await run_member(cluster, "old", old, **options)) == shop.tagged("placed")
    return shop
