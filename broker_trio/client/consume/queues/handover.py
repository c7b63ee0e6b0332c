"""Hands a queue from one member to the next without repeating messages: the option `handover`.

    former member   stop handing out ─▶ wait for handlers ─▶ commit ─▶ unlock
    next member     ask for the lock … ask again ──────────────────────▶ granted ─▶ read the offset

A handover uses the brokers' queue locks, but unlike an ordered consumer it does not depend on them.
A member continues without the lock after an error, when it is the only member, or after a timeout.
Our brokers release the locks of a member that has vanished, so a crash stalls no queue. Apache's
brokers do not, so the remaining members release those locks.
"""

from collections.abc import Iterable
from contextlib import suppress
from typing import Final, final

import anyio

from broker_trio.client.consume.group_calls import GroupCalls
from broker_trio.client.consume.membership import Backoff, Membership
from broker_trio.client.consume.queues.locks import RENEW_S
from broker_trio.client.errors import ClientError
from broker_trio.model.route import MessageQueue

ASK_AGAIN_MAX_S: Final = 0.5
MARGIN_S: Final = 3.0  # for the former member to learn of the change


@final
class QueueHandover:
    """The locks that one member holds for handovers."""

    def __init__(self, member: Membership) -> None:
        self._member = member
        self._taken: set[MessageQueue] = set()
        self._members: dict[str, frozenset[str]] = {}  # by topic, as last listed
        self._vanished: dict[str, set[MessageQueue]] = {}  # by client id: what it may have locked

    async def take(self, queue: MessageQueue) -> None:
        """Wait for the queue's lock, which its former member releases after committing.

        Gives up after `drain_s`, `leave_timeout_s` and `MARGIN_S` together.
        """
        member = self._member
        backoff = Backoff(self._member.session, ASK_AGAIN_MAX_S)
        limit_s = member.options.drain_s + member.session.options.leave_timeout_s + MARGIN_S
        with anyio.move_on_after(limit_s) as waiting, suppress(ClientError):  # pulls report errors
            address = await member.session.broker_address(queue.broker_name)
            while queue not in await member.calls.lock(address, [queue]):
                if len(self._members.get(queue.topic, ())) == 1:
                    break
                await backoff.pause()
        if waiting.cancelled_caught:
            member.log.advise(
                f"a queue of {queue.topic} was not handed over within {limit_s:g} s, so some of "
                "its messages may be handled twice",
                anyio.current_time(),
            )
        self._taken.add(queue)

    def forget(self, queues: Iterable[MessageQueue]) -> None:
        """Stop renewing these locks, before they are released."""
        self._taken.difference_update(queues)

    def listed(self, topic: str, queues: list[MessageQueue], members: list[str]) -> None:
        """Note the members that a broker has listed for a topic with these queues."""
        for client_id in self._members.get(topic, frozenset()).difference(members):
            self._vanished.setdefault(client_id, set()).update(queues)
        self._members[topic] = frozenset(members)

    async def release_vanished(self) -> None:
        """Release the locks of vanished members. Brokers keep locks that another member holds."""
        member = self._member
        vanished = self._vanished
        self._vanished = {}
        for client_id, queues in sorted(vanished.items()):
            calls = GroupCalls(member.session.calls, member.group, client_id, handover=True)
            for broker_name, theirs in _group_by_broker(queues).items():
                with suppress(ClientError):  # then `take` waits for its limit
                    await calls.unlock(await member.session.broker_address(broker_name), theirs)

    async def keep(self) -> None:
        """Renew the locks, and get those that were missing, until cancelled."""
        member = self._member
        while True:
            await anyio.sleep(RENEW_S)
            for broker_name in _group_by_broker(self._taken):
                with suppress(ClientError):  # pulls report a broker that does not respond
                    address = await member.session.broker_address(broker_name)
                    if queues := _group_by_broker(self._taken).get(broker_name):
                        await member.calls.lock(address, queues)


def _group_by_broker(queues: Iterable[MessageQueue]) -> dict[str, list[MessageQueue]]:
    found: dict[str, list[MessageQueue]] = {}
    for queue in sorted(queues):
        found.setdefault(queue.broker_name, []).append(queue)
    return found
