"""docs/compatibility.md, made from the dispatch tables: which request is answered, by whom, how.

    uv run python -m tests.docs.compatibility > docs/compatibility.md

A test compares the page with what this makes, so that a new route without a row cannot land.
"""

import random
import sys
from typing import Final

import trio

from broker_trio.broker.app import BrokerApp
from broker_trio.broker.assembly import BrokerParts
from broker_trio.broker.config import BrokerConfig
from broker_trio.model.access.config import AuthSection
from broker_trio.model.codes import RequestCode
from broker_trio.model.hosts import encode_host
from broker_trio.namesrv.app import NameserverApp
from broker_trio.namesrv.config import NameserverConfig
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient
from broker_trio.remoting.dispatch import Dispatcher
from broker_trio.runtime.clock import RealClock
from broker_trio.runtime.network import RealNetwork
from broker_trio.sim.disk import SimDisk
from broker_trio.store.store import Store

TO_CLIENTS: Final = {
    RequestCode.CHECK_TRANSACTION_STATE: "asks a producer about an undecided transaction",
    RequestCode.NOTIFY_CONSUMER_IDS_CHANGED: "sent to the members of a group that changed",
    RequestCode.PUSH_REPLY_MESSAGE_TO_CLIENT: "brings a reply to its requester",
    RequestCode.GET_CONSUMER_STATUS_FROM_CLIENT: "asked of each client when 223 comes",
    RequestCode.GET_CONSUMER_RUNNING_INFO: "relayed to the client that is named",
    RequestCode.CONSUME_MESSAGE_DIRECTLY: "relayed to the client that is named",
}
"""Requests that the broker sends to its clients."""

IN_PAIRS: Final = (
    RequestCode.PAIR_CONFIRM,
    RequestCode.PAIR_RECORD,
    RequestCode.PAIR_STATUS,
    RequestCode.PAIR_ORDER,
    RequestCode.PAIR_PASS,
)
"""Requests that a broker answers where it is in a pair; the table here is of one that is not."""

WHY_REFUSED: Final = {
    RequestCode.RESET_CONSUMER_CLIENT_OFFSET: "for clients; resets (222) happen in the broker, "
    "which is Apache's default, and need it not",
    RequestCode.QUERY_ASSIGNMENT: "clients then share the queues out themselves",
    RequestCode.SET_MESSAGE_REQUEST_MODE: "there is no POP: every group pulls",
}
"""What a refusal means to whoever asks."""

HEAD: Final = """# Compatibility

Request code by request code: what the broker and the nameserver do with it.
This page is generated from the dispatch tables; a test keeps it current
(`uv run python -m tests.docs.compatibility > docs/compatibility.md`).

- **full**: as Apache RocketMQ 5.4.0 answers it, for what the note does not except.
- **partial**: answered; the note says what is refused, and with which code.
- **refused**: answered with code 3, `request type … not supported`, and nothing else happens.

Header serialisations: JSON (0), ROCKETMQ (1) and, between our own programs, CBOR (2).
A request is answered in the one it came in.
"""

CHOICES_HEAD: Final = """
## Other than Apache's, by choice

| when | Apache RocketMQ 5.4.0 | here, and why |
|---|---|---|"""
CHOICES: Final = (
    (
        "a recall names no pending timer",
        "it succeeds",
        "604, so that success always means that the message does not come",
    ),
    (
        "a recall is stored",
        "`TIMER_DEL_UNIQKEY` is the bare message id; earlier source code put `topic+` before it",
        "the same, and both forms are read. It cancels only timers of its own topic",
    ),
    (
        "a recall comes in the last second before the delivery",
        "604",
        "it succeeds. Recalls are always on, and timers reach 40 days instead of 3",
    ),
    (
        "a client sends to `rmq_sys_wheel_timer`, or a timer with `TIMER_DEL_UNIQKEY`",
        "it is stored",
        "16 and 13: such a message could make or cancel timers of other topics",
    ),
    (
        "a topic is deleted and made again",
        "its queues begin at offset 0",
        "they go on where they ended: a place that a client or a group still has names no other "
        "message",
    ),
    (
        "a topic is made without a `message.type`",
        "it has none",
        "it has `NORMAL`, which Apache's programs take it for: its dashboard hides topics without "
        "a type. Topics that a first message makes have none here, either",
    ),
    (
        "a consumer has an [SQL92 filter](client/filters.md)",
        "refused unless `enablePropertyFilter` is set; the constant `0.0` is a compile error",
        "always on, and `0.0` is allowed. Code 23 names the place and the cause of a mistake, and "
        "also refuses more than 32,768 characters, 1,024 operators or 64 levels. As at Apache, "
        "words behind a complete expression are ignored",
    ),
    (
        "a transaction is committed twice, or after its rollback",
        "each commit delivers the message",
        "[the first decision wins](operating/transactions.md). In both, a committed message keeps "
        "`TRAN_MSG` and loses `REAL_TOPIC` and `REAL_QID`",
    ),
    (
        "a decision has the right offsets and another message's id",
        "it counts",
        "it is refused with 1: after a lost tail of the log, offsets name other messages",
    ),
    (
        "a producer's clock is wrong",
        "the first check of its transactions comes by that clock",
        "it comes by the broker's, so that no running transaction is checked early",
    ),
    (
        "a pull carries an SQL92 filter that does not compile",
        "it gets every message",
        "23, so that a mistake does not go unnoticed",
    ),
    (
        "a broker starts",
        "it has `RMQ_SYS_TRACE_TOPIC` only with `traceTopicEnable`",
        "it always has it, so that [traces](client/traces.md) need no setting of brokers",
    ),
    (
        "client ids of one connection",
        "as many as come",
        "64, then heartbeats are refused with 29: each member of a group costs the others. A proxy "
        "before many clients needs a connection for each 64",
    ),
    (
        "a connection begins with a `PROXY` line, as HAProxy's `send-proxy` writes it",
        "the client's address is taken from it",
        "it is closed and counted as `malformed`: whoever reaches the port could name any address",
    ),
    (
        "a group is made by an administrator or by a pull",
        "its `%RETRY%` topic comes with the first heartbeat",
        "the topic comes with the group, so that tools find its lag",
    ),
)
"""Where an answer is another one than Apache's for a reason: when, what Apache does, what we do."""


async def dispatchers() -> dict[str, Dispatcher]:
    """The tables of both programs, built as the programs build them."""
    auth = AuthSection(mode="enforcing", inner_file="inner")
    read = {"inner": b"any secret"}.__getitem__
    disk, clock, config = SimDisk(random.Random(0)), RealClock(), BrokerConfig(auth=auth)
    entropy, network = random.Random(0), RealNetwork()
    store = Store(disk, clock, entropy, config.store, encode_host("127.0.0.1:10911"))
    async with RemotingClient(through(network)) as client:
        parts = BrokerParts(clock, disk, entropy, config, "127.0.0.1:10911", store, client)
        parts.access = BrokerApp(clock, disk, network, entropy, config, read_file=read).access
        nameserver = NameserverApp(
            clock, disk, network, NameserverConfig(auth=auth), read_file=read
        )
        return {"broker": parts.dispatcher(), "nameserver": nameserver.dispatcher}


def row(code: RequestCode, tables: dict[str, Dispatcher]) -> str:
    """One line of the page."""
    who, support, notes = [], "refused", []
    for name, table in tables.items():
        route = table.routes.get(code)
        if route is not None:
            who.append(name)
            support = route.support
            notes += [route.note] if route.note and route.note not in notes else []
    if code in IN_PAIRS:
        who.insert(0, "broker of a pair")
        support = "full"
        passes = code == RequestCode.PAIR_PASS
        notes = ["ours: sends passed on to the master" if passes else "ours: who owns a pair"]
    if code in TO_CLIENTS:
        who.append("to clients")
        support = "full" if support == "refused" else support
        notes.append(TO_CLIENTS[code])
    if support == "refused" and code in WHY_REFUSED:
        notes.append(WHY_REFUSED[code])
    return (
        f"| {code.value} | {code.name} | {', '.join(who) or '–'} | {support} | {'; '.join(notes)} |"
    )


async def page() -> str:
    """The whole page."""
    tables = await dispatchers()
    rows = [row(code, tables) for code in sorted(RequestCode)]
    counts = {
        kind: sum(f"| {kind} |" in line for line in rows) for kind in ("full", "partial", "refused")
    }
    total = ", ".join(f"{count} {kind}" for kind, count in counts.items())
    head = "| code | name | where | support | note |\n|---|---|---|---|---|"
    choices = [f"| {' | '.join(choice)} |" for choice in CHOICES]
    return "\n".join([HEAD, f"## {total}\n", head, *rows, CHOICES_HEAD, *choices, ""])


if __name__ == "__main__":
    sys.stdout.write(trio.run(page))
