"""Creates topics, reads them, and asks why a group stalls, in a simulated cluster."""

import trio

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.connect import Client
from broker_trio.ops.connection.run import ClusterTarget
from broker_trio.ops.diagnosis.causes import Diagnosis, GroupCause
from broker_trio.ops.diagnosis.diagnose import diagnose
from tests.sim.clients import TOPIC, Member, client, wall_clock
from tests.simulator.cluster.cluster import SimCluster

TARGET = ClusterTarget(("ns0:9876",), 3.0)


def asking(mq: Client) -> Cluster:
    return Cluster(mq.session.calls, mq.session.nameservers)


async def why(cluster: SimCluster, group: str = "g", **options: float) -> Diagnosis:
    async with client(cluster, "operator") as mq:
        return await diagnose(asking(mq), TARGET, group, wall_ms=wall_clock().wall_ms, **options)


def only(found: Diagnosis, kind: str, level: str) -> GroupCause:
    """The cause, which must be the only one."""
    assert [(kind, level)] == [(one.kind, one.level) for one in found.causes], found
    return found.causes[0]


def words(cause: GroupCause) -> str:
    return cause.advice.removeprefix("broker-trio ").removesuffix(" -n ns0:9876")


async def create(cluster: SimCluster, queues: int = 1, topic: str = TOPIC) -> None:
    async with client(cluster, "admin") as mq:
        await mq.admin.topics.create(topic, {"read_queue_nums": queues, "write_queue_nums": queues})
    await trio.sleep(1)


async def reading(cluster: SimCluster, name: str = "c1", **options: object) -> Member:
    return await Member(cluster, name, **{"start": "first", **options}).joined()
