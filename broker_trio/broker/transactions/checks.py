"""Asks producers about their undecided transactions in rounds, and gives up after the last check.

A producer can make a half message *immune* to checks for a time, with the property
CHECK_IMMUNITY_TIME_IN_SECONDS.

Each check stores a copy of the half message, as Apache's broker does. So the count survives a
restart, and neither retention nor a new master has to reach far back in the log.
"""

from collections import Counter
from typing import Final, final

import msgspec
import structlog
import trio

from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.consume.members import Channel
from broker_trio.broker.consume.sessions import Sessions
from broker_trio.broker.produce.admission import Admission
from broker_trio.broker.transactions import records
from broker_trio.broker.transactions.history import TransactionHistory
from broker_trio.broker.transactions.table import OpenTransaction
from broker_trio.broker.transactions.writer import TransactionWriter
from broker_trio.model.addresses import host_of
from broker_trio.model.codes import RequestCode
from broker_trio.model.errors import Refused
from broker_trio.model.hosts import encode_host
from broker_trio.model.message import OUR_SENDER, PROPERTY_REAL_QID, MessageExt
from broker_trio.runtime.seams import Clock
from broker_trio.store.retention import HOUR_MS
from broker_trio.store.store import Store
from broker_trio.wire.access.rights import PUB, on_topic
from broker_trio.wire.frames.command import Command
from broker_trio.wire.headers.base import to_ext
from broker_trio.wire.headers.transaction import CheckTransactionStateRequestHeader
from broker_trio.wire.records.record import encode_record

PAUSE_S: Final = 0.001  # between two checks, since a Java producer queues only 2,000
SKIPPED_AT_ONCE: Final = 1_024
RENEW_ROUNDS: Final = 10  # a half message that is still immune is copied in every tenth round
GROUPS_LOGGED_MAX: Final = 10

log = structlog.get_logger()


def check_command(half: MessageExt, one: OpenTransaction, broker_name: str) -> Command:
    """Return CHECK_TRANSACTION_STATE (39), whose body is the message under its own topic."""
    message = msgspec.structs.replace(
        half,
        topic=one.key.topic,
        queue_id=int(half.properties[PROPERTY_REAL_QID]),
        queue_offset=one.queue_offset,
        physical_offset=one.physical_offset,
        prepared_transaction_offset=0,
    )
    header = CheckTransactionStateRequestHeader(
        topic=one.key.topic,
        tran_state_table_offset=one.queue_offset,
        commit_log_offset=one.physical_offset,
        msg_id=one.key.uniq_key,
        transaction_id=one.key.uniq_key,
        offset_msg_id=message.offset_message_id,
        bname=broker_name,
    )
    copy = records.copy_draft(half, half.topic, one.checks)
    body = encode_record(message, copy.born_host, encode_host(half.store_host), copy.properties)
    return Command(RequestCode.CHECK_TRANSACTION_STATE, ext=to_ext(header), body=body)


@final
class TransactionChecks:
    """Checks a master's undecided transactions every `transactions.check_interval_ms`."""

    def __init__(
        self,
        store: Store,
        admission: Admission,
        writer: TransactionWriter,
        sessions: Sessions,
        clock: Clock,
        config: BrokerConfig,
    ) -> None:
        self._store = store
        self._admission = admission
        self._writer = writer
        self._sessions = sessions
        self._clock = clock
        self._config = config.transactions
        self._history = TransactionHistory(store)
        self._broker_name = config.broker_name
        self._rounds = 0

    async def run(self) -> None:
        """Check until cancelled. The first round waits, so that producers can connect."""
        while True:
            await trio.sleep(self._config.check_interval_ms / 1_000)
            await self.round()

    async def round(self) -> None:
        """Check each transaction that is due. One that fails waits for the next round.

        A transaction is due after the timeout or its immunity, and at the latest after the broker's
        retention time. One that is still immune is only copied now and then (`renews`), so that its
        half message does not hold back retention.
        """
        self._rounds += 1
        table = self._writer.table
        now_ms = self._clock.wall_ms()
        immune_ms_max = max(1, self._store.retention.config.retention_hours) * HOUR_MS
        given_up = Counter[str]()
        problem = ""
        for number, one in enumerate(list(table.by_key.values()), 1):
            is_due = one.is_due(now_ms, self._config.timeout_ms)
            is_due = is_due or abs(now_ms - one.began_ms) > immune_ms_max
            renews = one.immune_s is not None and self._rounds % RENEW_ROUNDS == 0
            if table.is_open(one) and (is_due or renews):
                try:
                    await self._writer.verify(one)
                    half = await self._history.half_at(one.physical_offset)
                    if table.is_open(one):  # the decision may have come during the read
                        self._check(one, half, given_up, is_due=is_due)
                except (Refused, OSError) as error:
                    problem = str(error)
                self._store.write_out()
                await trio.sleep(PAUSE_S)
            elif number % SKIPPED_AT_ONCE == 0:
                await trio.lowlevel.checkpoint()
        if problem:
            log.warning("transaction.checks_postponed", problem=problem)
        for group, count in given_up.most_common(GROUPS_LOGGED_MAX):
            hint = "broker-trio transaction list"
            log.error("transaction.given_up", producer_group=group, count=count, hint=hint)

    def _check(
        self, one: OpenTransaction, half: MessageExt | None, given_up: Counter[str], *, is_due: bool
    ) -> None:
        """Drop an unreadable transaction, copy an immune one, give one up, or ask its producer."""
        writer = self._writer
        if half is None:
            writer.lose(one)
        elif not is_due:
            with self._store.retention.reserve():
                writer.renew(half, one.checks)
        elif one.checks >= self._config.checks_max:
            with self._store.retention.reserve():
                writer.give_up(one, half)
            given_up[one.key.group] += 1
        else:
            # If the producer's decision could not be stored now, this raises, and no check counts.
            with self._store.retention.reserve():
                self._admission.admit(None, count=1, size=half.size, refusals=0)
            # On a nearly full disk no copy is stored, which leaves the room for the decision.
            if self._store.log.refusal is None:
                writer.renew(half, one.checks + 1)
            one.checks += 1
            writer.stats.checks[self._ask(one, half)] += 1

    def _ask(self, one: OpenTransaction, half: MessageExt) -> str:
        """Ask one producer of the group, and return the result's label."""
        channels = [
            channel  # any account may name the group, and a check shows the message
            for channel in self._sessions.producer_channels(one.key.group)
            if channel.caller is None or channel.caller.may(on_topic(PUB, one.key.topic))
        ]
        command = check_command(half, one, self._broker_name)
        first = _choose_turn(channels, one, half)
        one.unanswered += 1
        for turn in range(first, first + len(channels)):
            if channels[turn % len(channels)].session.send_oneway(command):
                return "sent"
        return "no_producer"


def _choose_turn(channels: list[Channel], one: OpenTransaction, half: MessageExt) -> int:
    """Return the index of the producer to ask, which may exceed their number.

    Only the sender may know that its transaction is still running, so it is asked for as long as it
    responds. A gRPC client sends no response while it does not know, so it is asked for as long as
    a proxy names it. Otherwise the producers take turns.
    """
    if grpc_sender := half.properties.get(OUR_SENDER):
        client_ids = [channel.client_id for channel in channels]
        if grpc_sender in client_ids:
            return client_ids.index(grpc_sender)
    elif (sender := _sender_among(channels, half.born_host)) is not None:
        return sender + one.unanswered
    return one.key.body_crc + one.checks


def _sender_among(channels: list[Channel], born_host: str) -> int | None:
    """Return the index of the sender's connection, or else of the only one from its host.

    The port changes when a producer reconnects, or follows a switchover.
    """
    addresses = [channel.session.peer_address for channel in channels]
    if born_host in addresses:
        return addresses.index(born_host)
    hosts = list(map(host_of, addresses))
    host = host_of(born_host)
    return hosts.index(host) if hosts.count(host) == 1 else None
