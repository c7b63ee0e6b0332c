"""Tells the broker's features whether it is the master, and when their writes are confirmed.

A single broker is always the master. One that is configured as a replica, of a pair or of an Apache
master, is a slave and refuses writes until `attach` has given it the state of its replication.
"""

from collections.abc import Callable, Sequence
from typing import final

import trio

from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.pair.acks import AckOutcome, Acks, Done, RunDone
from broker_trio.broker.pair.slave_reads import SlaveService
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.store.store import Store

WriteCheck = Callable[[int, int], None]


@final
class BrokerRole:
    """Built before all features, which get it through their constructors."""

    def __init__(self, store: Store, config: BrokerConfig) -> None:
        self._store, self._flush_timeout_s = store, config.store.flush_timeout_ms / 1_000
        self._is_single = not (config.replication.is_on or config.classic.follow)
        self.replica: SlaveService | None = None
        self.acks: Acks | None = None  # in a pair
        self.checks: list[WriteCheck] = [] if self._is_single else [_refuse_unattached]
        self.on_change: list[Callable[[], None]] = []  # called in a pair
        self.before_pause: list[Callable[[], None]] = []  # may still write, before a switchover
        self.leads = False
        """In a pair: no other broker changes the log, even if this one may not write just now."""

    def attach(self, replica: SlaveService, check: WriteCheck, acks: Acks | None = None) -> None:
        self.replica, self.checks, self.acks = replica, [check], acks

    def changed(self, *, leads: bool) -> None:
        self.leads = leads
        for hook in self.on_change:
            hook()

    def is_master(self) -> bool:
        return self._is_single if self.replica is None else self.replica.owns

    def check_master(self) -> None:
        """Raise `Refused` on a slave, and on a master that is fenced, paused or has no lease."""
        if self.replica is None:
            self.check_write(0, 0)
        elif (refusal := self.replica.refusal()) is not None:
            raise Refused(refusal.code, refusal.remark)

    def check_write(self, count: int, refusals: int) -> None:
        """Raise `Refused` on a slave, and on a master that is fenced, paused or lacks its slave."""
        for check in self.checks:
            check(count, refusals)

    def when_confirmed(self, end: int, done: Done) -> None:
        """Call `done`, now or later, when the log up to `end` is as durable as a send, or late."""
        self.when_each_confirmed((end,), lambda outcome, _: done(outcome))

    def when_each_confirmed(self, ends: Sequence[int], done: RunDone) -> None:
        """The same for messages that were appended together; see `Acks.wait_run`."""
        count = len(ends)
        if self.acks is not None:
            self.acks.wait_run(ends, done)
        elif self._store.is_sync:
            self._store.when_durable(
                ends[-1],
                lambda durable: done(AckOutcome.OK if durable else AckOutcome.NOT_FLUSHED, count),
                count,
            )
        else:
            done(AckOutcome.OK, count)

    @property
    def durability(self) -> str:
        """The durability that SEND_OK stands for now."""
        if self.acks is not None:
            return self.acks.durability
        return "disk" if self._store.is_sync else "memory"

    async def confirmed(self, end: int) -> AckOutcome:
        """The same for a task. Raises `StoreFailed`."""
        if self.acks is not None:
            return await self.acks.confirmed(end)
        with trio.move_on_after(self._flush_timeout_s):
            if self._store.is_sync:
                await self._store.wait_flushed(end)
            return AckOutcome.OK
        return AckOutcome.NOT_FLUSHED


def _refuse_unattached(_count: int, _refusals: int) -> None:
    raise Refused(ResponseCode.SERVICE_NOT_AVAILABLE, "this replica does not know its role yet")
