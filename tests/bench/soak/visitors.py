"""Runs clients that come and go, each with a new topic and a new group that are then deleted.

No name is used twice, so whatever a server keeps for a name that is gone adds up.
"""

import re
from itertools import count

import trio

from broker_trio import TopicConfig, connect
from broker_trio.client.errors import ClientError
from tests.bench.soak.load import ledger_topic
from tests.bench.soak.schedule import PAIR, THREE

INTERVAL_S = 1.0  # So the first quarter has enough names to fill what is limited by count.
VISIT_S_MAX = 20.0
SWEEP_INTERVAL_S = 5.0
UNSWEPT_MAX = 20  # Where deletions are slow, more visitors would look like a leak of memory.
UNDONE_S_MAX = 300  # The failover that met a deletion is over by then.
MESSAGES = 6
CONSUMERS = ({}, {"ordered": True}, {"mode": "pop"})
VISITOR = re.compile(r"visitor-(\d+)")  # The names of retry topics contain it too.


class Visitors:
    def __init__(self, servers, record):
        self._servers = servers
        self._record = record
        self._present = set()

    async def run(self, mq):
        """Run until cancelled."""
        async with trio.open_nursery() as nursery:
            for name in (PAIR, THREE):
                nursery.start_soon(self._stay, mq, name)
            nursery.start_soon(self.sweep, mq)
            for number in count():
                if len(self._record.unswept) < UNSWEPT_MAX:
                    self._present.add(number)
                    self._record.unswept.add(number)
                    nursery.start_soon(self._visit, number)
                await trio.sleep(INTERVAL_S)

    async def _stay(self, mq, name):
        """One consumer of each set stays for the whole run, as a service would."""
        topic, group = ledger_topic(name), f"soak-resident-{name}"
        async with mq.subscribe(topic, group=group, start="first") as messages:
            async for message in messages:
                async with message:
                    self._record.count(name, "messages consumed")

    async def _visit(self, number):
        problem = "timeout"
        with trio.move_on_after(VISIT_S_MAX):
            try:
                await self._send_and_consume(number)
                problem = ""
            except ClientError as error:
                problem = type(error).__name__
        self._present.remove(number)
        if problem:
            self._record.counts["visits failed"] += 1
            self._record.client_errors[f"visit: {problem}"] += 1
        else:
            self._record.counts["visits completed"] += 1

    async def _send_and_consume(self, number):
        name = f"visitor-{number}"
        waiting = {f"{name}-{each}".encode() for each in range(MESSAGES)}
        options = CONSUMERS[number % len(CONSUMERS)]
        async with connect(self._servers.nameserver, group=name) as mq:
            await mq.admin.topics.put(TopicConfig(name, 2, 2))
            for body in waiting:
                await mq.send(name, body, keys=[body.decode()])
            async with mq.subscribe(name, group=name, start="first", **options) as messages:
                while waiting:
                    message = await anext(messages)
                    async with message:
                        waiting.discard(message.body)

    async def sweep(self, mq):
        """Delete by the cluster's own lists, so that a failed deletion is tried again."""
        groups, topics, counts = mq.admin.groups, mq.admin.topics, self._record.counts
        while True:
            await trio.sleep(SWEEP_INTERVAL_S)
            self._forget_old_deletions()
            departed = self._record.unswept - self._present
            try:
                for group in filter(self._has_left, await groups.names()):
                    await groups.delete(group, offsets=True, accept_loss=True)
                    counts["groups deleted"] += 1
                for topic in filter(self._has_left, await topics.names(system=True)):
                    await self._delete_topic(topics, topic)
                    counts["topics deleted"] += 1
            except ClientError as error:
                self._record.client_errors[f"deletion: {type(error).__name__}"] += 1
            else:
                self._record.unswept -= departed

    async def _delete_topic(self, topics, topic):
        self._record.unconfirmed_deletions[topic] = trio.current_time()
        await topics.delete(topic, accept_loss=True)
        self._forget_deletion(topic)

    def _forget_old_deletions(self):
        """A deletion may have worked although it failed, and then none follows to confirm it."""
        for topic, began in list(self._record.unconfirmed_deletions.items()):
            if trio.current_time() - began > UNDONE_S_MAX:
                self._forget_deletion(topic)

    def _forget_deletion(self, topic):
        """From now on it is a finding if the topic returns, but not what was logged before."""
        self._servers.check_logs(self._record.unconfirmed_deletions)
        del self._record.unconfirmed_deletions[topic]

    def _has_left(self, name):
        found = VISITOR.search(name)
        return found is not None and int(found[1]) not in self._present
