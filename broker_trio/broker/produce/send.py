"""Checks, stores and answers SEND_MESSAGE (10), SEND_MESSAGE_V2 (310), SEND_BATCH_MESSAGE (320).

The order of the checks decides which refusal a client gets. Facts about the topic are cached in a
`SendTarget`, so a send to a known topic costs one dict look-up. A *plain* message has no property
that the broker acts on, and is stored as sent. The others are rewritten (delay, retry) or diverted
to a system topic (timers, transactions).

A single send, a batch and a burst (`burst.py`) share `Admission` and `SendReceipts`.
"""

from collections.abc import Callable, Sequence
from functools import partial
from operator import sub
from typing import Final, NamedTuple, final

import msgspec

from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.metrics.counters import BrokerStats
from broker_trio.broker.produce.admission import Admission, SendTarget
from broker_trio.broker.produce.delays import to_schedule
from broker_trio.broker.produce.diversion import Diversion
from broker_trio.broker.produce.properties import NO_DELAYED_HALF, Scanned, Scanner, checked
from broker_trio.broker.produce.receipts import SendReceipts
from broker_trio.broker.produce.send_back import Retry
from broker_trio.broker.role import BrokerRole
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.hosts import encode_host
from broker_trio.model.message import SysFlag
from broker_trio.model.names import NOT_SENDABLE, TRANS_HALF_TOPIC, check_topic, is_dlq, is_retry
from broker_trio.model.topic import TopicConfig
from broker_trio.remoting.dispatch import (
    Burst,
    Parked,
    Request,
    Response,
    Route,
    Session,
)
from broker_trio.runtime.seams import Entropy
from broker_trio.store.batches import message_ids
from broker_trio.store.log.appender import Appender
from broker_trio.store.store import Draft, Store
from broker_trio.wire.access.rights import send_message
from broker_trio.wire.frames.command import Command
from broker_trio.wire.headers.base import from_ext
from broker_trio.wire.headers.send import SendMessageRequestHeader, SendMessageV2RequestHeader
from broker_trio.wire.records.batch import BatchItem, decode_batch, encode_batch
from broker_trio.wire.records.burst_records import MessageRun
from broker_trio.wire.records.properties import parse_properties
from broker_trio.wire.sends.burst import Cut
from broker_trio.wire.sends.reply import ReplyValues

BATCH_TOPIC_BYTES_MAX: Final = 127
KEPT_FLAGS: Final = 0x70F & ~0xC
"""The bits of a sender's sysFlag that are kept: compression and multi-tags, not the IPv6 bits."""

Stored = tuple[ReplyValues, Sequence[int], int, bool]
"""Of a send: its reply, the sizes of its records, their end in the log, and whether it waits."""


class Plain(NamedTuple):
    """The fields that all messages of one form (`burst.py`) share."""

    target: SendTarget
    flag: int
    sys_flag: int  # as stored, except for the IPv6 bits


@final
class Send:
    """Handles the send requests of one broker."""

    def __init__(
        self,
        store: Store,
        admission: Admission,
        topics: BrokerTopics,
        retry: Retry,
        stats: BrokerStats,
        entropy: Entropy,
        config: BrokerConfig,
        role: BrokerRole,
    ) -> None:
        self._store, self._admission, self._topics = store, admission, topics
        self._retry, self._stats, self._entropy = retry, stats, entropy
        self._targets: dict[str, SendTarget] = {}
        self.on_forget: list[Callable[[], None]] = []
        self.diversions: dict[str, Diversion] = {}  # by system topic
        self._hosts: dict[int, tuple[bytes, int]] = {}
        self.id_prefix = store.store_host.hex().upper()
        self._id_bytes = self.id_prefix.encode()
        trace = "true" if config.trace_on else "false"
        self._receipts = SendReceipts(role, store, stats.receipts, config.region_id, trace)
        self._scanner = Scanner(entropy, config.region_id, trace, config.cluster_name)
        topics.on_change.append(self._forget)

    def routes(self) -> tuple[Route[SendMessageRequestHeader], ...]:
        note = "inner batches 13"
        kinds: dict[RequestCode, type[SendMessageRequestHeader]] = {
            RequestCode.SEND_MESSAGE: SendMessageRequestHeader,
            RequestCode.SEND_MESSAGE_V2: SendMessageV2RequestHeader,
            RequestCode.SEND_BATCH_MESSAGE: SendMessageV2RequestHeader,
        }
        route = partial(Route, support="partial", note=note, processor="send")
        return tuple(route(*kind, self._handle, send_message, "sends") for kind in kinds.items())

    def session_closed(self, session: Session) -> None:
        """Forget what was cached for this connection."""
        self._hosts.pop(session.id, None)

    def _forget(self, changed: list[TopicConfig]) -> None:
        for config in changed:
            self._targets.pop(config.topic_name, None)
        for forget in self.on_forget:
            forget()

    def _handle(self, request: Request, header: SendMessageRequestHeader) -> Response | Parked:
        body = request.command.body
        topic = header.topic
        target = self._targets.get(topic) or self._resolve(topic, header)
        account = "" if request.caller is None else request.caller.name
        appender = self._admission.admit(target, 1, len(body), 1, account)
        queue_id = header.queue_id
        if queue_id >= target.queue_id_max:
            raise Refused(
                ResponseCode.INVALID_PARAMETER,
                f"queueId {queue_id} of topic {topic} is illegal, "
                f"it has {target.queue_id_max} queues",
            )
        if queue_id < 0:
            queue_id = self._entropy.randrange(max(1, target.write_queues))
        host = self.host_of(request.session)
        draft = Draft(
            topic,
            queue_id,
            body,
            b"",
            header.flag,
            header.sys_flag & KEPT_FLAGS | host[1],
            header.born_timestamp,
            host[0],
            0,
            reconsume_times=header.reconsume_times or 0,
        )
        if header.sys_flag & SysFlag.TRANSACTION_MASK:
            self._check_half(header)
        if header.batch:
            stored = self._append_batch(target, draft, appender)
        else:
            stored = self._append_one(request, target, draft, header, appender)
        values, sizes, end, wait = stored
        self._admission.stored(target, account, sizes)
        return self._receipts.answer(request, values, end, wait=wait)

    def _check_half(self, header: SendMessageRequestHeader) -> None:
        """Refuse transaction bits on anything but a half message, since it would be delivered."""
        scanned = self._scanner.scan((header.properties or "").encode())
        if header.batch or scanned.diverted_to != TRANS_HALF_TOPIC:
            raise self._admission.forbidden(
                f"sysFlag {header.sys_flag} marks a transaction, which needs a single message "
                "with TRAN_MSG=true"
            )

    def _resolve(self, topic: str, header: SendMessageRequestHeader) -> SendTarget:
        """Check and cache a topic at the first send since it changed; create it if allowed."""
        self._admission.admit(None, 1, 0)  # a replica that may not write makes no topic either
        try:
            check_topic(topic)
        except ValueError as error:
            raise Refused(ResponseCode.INVALID_PARAMETER, str(error)) from error
        if topic in NOT_SENDABLE:
            raise self._admission.forbidden(f"Sending message to topic[{topic}] is forbidden.")
        if topic in self._store.queues.being_deleted:
            remark = f"topic {topic} is being deleted: send again in a moment"
            raise Refused(ResponseCode.SERVICE_NOT_AVAILABLE, remark)
        config = self._topics.get(topic)
        if config is None and is_retry(topic):
            config = self._retry.topic_for_send(topic)
        elif config is None:
            queues = header.default_topic_queue_nums
            config = self._topics.create_for_send(topic, header.default_topic, queues)
        target = self._targets[topic] = SendTarget(config, self._stats.topic(topic))
        return target

    def host_of(self, session: Session) -> tuple[bytes, int]:
        """The sender's address in stored form, and its IPv6 bit for sysFlag."""
        return self._hosts.get(session.id) or self._remember(session)

    def _remember(self, session: Session) -> tuple[bytes, int]:
        host = encode_host(session.peer_address)
        pair = self._hosts[session.id] = (host, SysFlag.BORNHOST_V6 if len(host) == 20 else 0)
        return pair

    # -- bursts -----------------------------------------------------------------------------------

    def plain_of(self, command: Command) -> Plain | None:
        """The fields that all sends like this one share; None if it is special or refused."""
        try:
            header = from_ext(command.ext, SendMessageV2RequestHeader)
        except msgspec.ValidationError:
            return None
        target = self._targets.get(header.topic)
        if (
            target is None  # only a request without a form looks up or creates a topic
            or target.is_retry
            or target.needs_keys
            or header.batch
            or header.reconsume_times
            or header.sys_flag & SysFlag.TRANSACTION_MASK
            or self._scanner.scan_run([(header.properties or "").encode()]) is None
        ):
            return None
        return Plain(target, header.flag, header.sys_flag & KEPT_FLAGS)

    def append_burst(self, session: Session, account: str, plain: Plain, cut: Cut) -> Burst | None:
        """Store a burst. Changes nothing if it raises `Refused`, or gives None for an unusual send.

        The refusal is not counted, because each send is then handled and counted singly.
        """
        target, count = plain.target, len(cut.bodies)
        scanned = self._scanner.scan_run(cut.properties)
        if scanned is None or max(cut.queue_ids) >= target.queue_id_max:
            return None
        stored, tags_codes, uniq_keys = scanned
        host, host_flag = self.host_of(session)
        run = MessageRun(
            target.config.topic_name, cut.queue_ids, (plain.flag,) * count,
            plain.sys_flag | host_flag, cut.born_timestamps_ms, host, cut.bodies, stored,
            tags_codes,
        )  # fmt: skip
        appender = self._admission.admit(target, count, max(map(len, cut.bodies)), 0, account)
        bounds, queue_offsets = appender.append_run(run)
        begins, ends = bounds[:-1], bounds[1:]
        self._admission.stored(target, account, list(map(sub, ends, begins)))
        burst, command = Burst(RequestCode.SEND_MESSAGE_V2, count, cut.size), cut.form.command
        columns = cut.opaques, begins, cut.queue_ids, queue_offsets, uniq_keys
        self._receipts.answer_burst(burst, command.serialize, columns, ends)
        return burst

    # -- one request ------------------------------------------------------------------------------

    def _append_one(
        self,
        request: Request,
        target: SendTarget,
        draft: Draft,
        header: SendMessageRequestHeader,
        appender: Appender,
    ) -> Stored:
        if not draft.body:  # clients would hand their users a null
            raise Refused(ResponseCode.MESSAGE_ILLEGAL, "the message has no body")
        scanned = self._scan(target, (header.properties or "").encode())
        draft.properties, draft.tags_code = scanned.stored, scanned.tags_code
        asked = draft.queue_id  # the answer names this queue even for a delayed message
        if target.is_retry:
            draft = self._retry.with_full_topic(request, draft)
        if scanned.special or target.is_retry:
            draft = self._special(draft, scanned, header)
        handle = b""
        if scanned.diverted_to:
            diversion = self.diversions[scanned.diverted_to]
            appended, handle = diversion.append(appender, draft, scanned.uniq_key)
        else:
            appended = appender.append(draft)
        position, queue_offset, size, _, end = appended
        if scanned.delay_level:
            target.stats.note_delayed(size)
        key = scanned.uniq_key.decode("utf-8", "replace")
        values: ReplyValues = f"{self.id_prefix}{position:016X}", asked, queue_offset, key
        return (*values, handle.decode()) if handle else values, (size,), end, scanned.wait

    def _special(self, draft: Draft, scanned: Scanned, header: SendMessageRequestHeader) -> Draft:
        """Rewrite a delayed message, or one that is sent to a retry topic."""
        if scanned.diverted_to and not (draft.reconsume_times or is_retry(draft.topic)):
            raise Refused(ResponseCode.MESSAGE_ILLEGAL, NO_DELAYED_HALF)
        if is_retry(draft.topic):
            draft = self._retry.redirect(
                draft, parse_properties(draft.properties), header.max_reconsume_times
            )
        if scanned.diverted_to == TRANS_HALF_TOPIC or is_dlq(draft.topic):
            scanned.diverted_to = ""  # a retry still has the properties of its first send
        level = scanned.delay_level if not is_dlq(draft.topic) else 0
        return (
            to_schedule(draft, level, self._store.queues.delay_levels.seconds) if level else draft
        )

    def _scan(self, target: SendTarget, raw: bytes) -> Scanned:
        """Scan the properties. Raises `Refused` if they cannot be stored."""
        scanned = self._scanner.scan(raw)
        if scanned.refusal is not None:
            raise scanned.refusal
        checked(scanned.stored)
        if target.needs_keys and not scanned.has_keys:
            raise Refused(
                ResponseCode.MESSAGE_ILLEGAL, "a compaction topic needs KEYS on every message"
            )
        return scanned

    def _append_batch(self, target: SendTarget, draft: Draft, appender: Appender) -> Stored:
        """Append all messages of a batch at consecutive offsets of one queue, or none of them."""
        if remark := _bars_batches(target):
            raise Refused(ResponseCode.MESSAGE_ILLEGAL, remark)
        added = None if target.needs_keys else self._scanner.added_to_batch(draft.body)
        wait = True
        if added is None:
            draft.body, wait = self._rewritten(target, draft.body)
        else:
            draft.properties = added
        batch = appender.append_batch(draft)
        values = message_ids(self._id_bytes, batch.units), draft.queue_id, batch.head.queue_offset
        return values, batch.sizes(), batch.end, wait

    def _rewritten(self, target: SendTarget, body: bytes) -> tuple[bytes, bool]:
        """A batch with its properties as they are stored, and whether its answer waits."""
        items, wait = [], True
        for item in decode_batch(body):
            one = self._scan(target, item.properties)
            if one.special or one.diverted_to:
                remark = "a batch takes no delayed messages and no transactions"
                raise Refused(ResponseCode.MESSAGE_ILLEGAL, remark)
            items.append(BatchItem(item.flag, item.body, one.stored))
            wait = wait and one.wait
        if not items:
            raise Refused(ResponseCode.MESSAGE_ILLEGAL, "the batch is empty")
        return encode_batch(items), wait


def _bars_batches(target: SendTarget) -> str:
    """Why the topic takes no batches; empty if it does."""
    if len(topic := target.config.topic_name) > BATCH_TOPIC_BYTES_MAX or target.is_retry:
        return f"no batches to topic {topic}"
    is_inner = target.config.attributes.get("queue.type") == "BatchCQ"
    return "inner batches (BatchCQ) are not supported" if is_inner else ""
