"""Runs consumer groups from the first message, and checks that what they get is unchanged.

The simulated scenarios that damage brokers' files use this to prove that no consumer ever receives
a corrupt message. `WrittenLog` holds the originals.

A changed message violates the invariant that `DELIVERED` names. Messages are known by their
*number*, which counts the acknowledged ones from 0.
"""

from collections import defaultdict
from typing import final

import msgspec
import trio

from broker_trio.client.connect import Client
from broker_trio.client.consume.queues.delivered import Delivered
from broker_trio.client.consume.received import Received
from broker_trio.sim.time import until
from broker_trio.wire.records.record import decode_record
from tests.simulator.scenarios.damage.hosts import DELIVERED, DamagedHosts
from tests.simulator.scenarios.damage.written import AckedRecord, WrittenLog
from tests.simulator.scenarios.mixed.steps import TOPIC


@final
class ReadingGroups:
    """The groups of one run, each with one member at most."""

    def __init__(
        self, client: Client, written: WrittenLog, hosts: DamagedHosts, tasks: trio.Nursery
    ) -> None:
        self._client = client
        self._written = written
        self._hosts = hosts
        self._tasks = tasks
        self.running: dict[str, trio.Event] = {}  # the event stops the member
        self.received: dict[str, list[Received]] = defaultdict(list)

    def start(self, group: str) -> None:
        if group not in self.running:
            self.running[group] = trio.Event()
            self._tasks.start_soon(self._consume, group)

    async def stop(self, group: str) -> None:
        self.running[group].set()
        await until(lambda: group not in self.running)

    async def _consume(self, group: str) -> None:
        async def handle(message: Delivered) -> None:
            self.received[group].append(message)

        subscription = self._client.subscribe(TOPIC, group=group, start="first", commit_s=1.0)
        async with subscription, trio.open_nursery() as tasks:
            tasks.start_soon(subscription.each, handle)
            await self.running[group].wait()
            await subscription.close()
            tasks.cancel_scope.cancel()
        del self.running[group]

    def check_received(self, group: str) -> set[int]:
        """Return the numbers of the acknowledged messages that a group got. Raises `Violation`."""
        acknowledged = {record.message.body: record for record in self._written.records}
        numbers = set()
        for message in self.received[group]:
            record = acknowledged.get(message.record.stored_body)
            if not self._was_sent(message) or (record and _has_changed(message, record)):
                header = msgspec.structs.replace(message.record, stored_body=b"")
                what = f"{group} got {record or 'a message'} changed: {header}"
                raise self._hosts.make_violation(DELIVERED, what)
            if record is not None:
                numbers.add(record.number)
        return numbers

    def _was_sent(self, message: Received) -> bool:
        sent = self._written.attempts.get(message.record.stored_body)
        return (
            sent is not None
            and message.tag == sent.tag
            and message.keys == list(sent.keys)
            and message.user_properties == sent.properties
        )


def _has_changed(message: Received, record: AckedRecord) -> bool:
    """Whether any field differs from the record as it was first stored."""
    return bool(record.data) and message.record != decode_record(record.data)
