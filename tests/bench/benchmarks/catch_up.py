"""Measures what a quiet service suffers while tags catch up with a million missed messages."""

import time
from collections import Counter
from functools import partial

import trio

from broker_trio import connect
from broker_trio.client.consume.group_calls import PULLED
from broker_trio.model.codes import RequestCode
from broker_trio.model.message import PullSysFlag
from broker_trio.model.route import MessageQueue
from broker_trio.wire.headers.pull import PullMessageRequestHeader
from broker_trio.wire.records.record import decode_records
from tests.bench.harness import go_load
from tests.bench.harness.pages import Table
from tests.bench.harness.run import Run
from tests.bench.harness.servers import AS_DEPLOYED, OurCluster
from tests.bench.harness.watchers import find_latency_ms, quiet_service

ROUNDS = 3
TOPICS = [f"Missed{number}" for number in range(4)]
FILLING = {"name": "Missed", "topics": len(TOPICS), "size": 200}
NEW_FILTER = "new || paid || sent"  # The load sends these tags.
OLD_FILTER = "cancelled"


async def read_all(cluster: OurCluster, group: str, wanted: str) -> Counter[str]:
    """Pull all queues to their ends at once, and count the bytes and the moves that come.

    No record is decoded, so that the master is the limit.
    """
    counts = Counter[str]()

    async def read(queue: MessageQueue) -> None:
        offset = await mq.pull(group).committed(queue) or 0
        while True:
            header = PullMessageRequestHeader(
                consumer_group=group, topic=queue.topic, queue_id=queue.queue_id,
                queue_offset=offset, commit_offset=offset, max_msg_nums=32,
                sys_flag=PullSysFlag.SUBSCRIPTION | PullSysFlag.COMMIT_OFFSET,
                suspend_timeout_millis=0, subscription=wanted, sub_version=0,
            )  # fmt: skip
            response = await mq.session.calls.ask(
                cluster.master.address, RequestCode.PULL_MESSAGE, header, accept=PULLED
            )
            counts["bytes"] += len(response.body)
            if response.body and "record" not in counts:
                counts["record"] = decode_records(response.body)[0].size
            before, offset = offset, int(response.ext["nextBeginOffset"])
            if before == offset == int(response.ext["maxOffset"]):
                return

    async with connect(cluster.nameserver.address) as mq, trio.open_nursery() as nursery:
        for topic in TOPICS:
            for queue in await mq.pull(group).queues(topic):
                nursery.start_soon(read, queue)
    return counts


def measure_round(cluster: OurCluster, groups: list[str], stored: int, _flags: object) -> dict:
    group = groups.pop()
    trio.run(read_all, cluster, group, OLD_FILTER)
    with quiet_service(cluster) as quiet:
        began = time.time()
        counts = trio.run(read_all, cluster, group, NEW_FILTER)
        ended = time.time()
        sends = quiet.wait_for_sends(began, max(ended, began + 0.5))
    # The records differ by a few bytes.
    if not 0.95 < counts["bytes"] / max(counts["record"], 1) / stored < 1.05:
        raise go_load.LoadError(f"{group} got {counts} of {stored} missed messages")
    if not all(send.is_acknowledged for send in sends):
        raise go_load.LoadError("sends of the quiet service failed")
    return {
        "per_s": stored / (ended - began),
        "p50_ms": find_latency_ms(sends, 50),
        "p99_ms": find_latency_ms(sends, 99),
    }


def measure(run: Run) -> Table:
    cluster = run.start(OurCluster, is_pair=True, settings=AS_DEPLOYED)
    go_load.complete(cluster, seconds=0.1, **FILLING)  # This creates the topics.
    groups = [f"deploy{number}" for number in range(ROUNDS)]
    for group in groups:
        trio.run(read_all, cluster, group, NEW_FILTER)
    stored = 0
    while stored < run.choose(1_000_000, quick=1_000):
        outcome = go_load.complete(cluster, seconds=run.choose(5, quick=0.3), **FILLING)
        stored += outcome.in_time + outcome.late
    run.isolate(cluster, cluster.master)
    name = f"{stored:,} missed messages in 16 queues"
    rounds = run.take_turns(
        "catch-up", {name: None}, partial(measure_round, cluster, groups, stored), ROUNDS
    )
    figures = [rounds.median(name, figure) for figure in ("per_s", "p50_ms", "p99_ms")]
    columns = ["", "messages a second", "the quiet service's p50, ms", "p99, ms"]
    return Table(columns, [[name, *figures]])
