"""Checks, stores and answers SEND_MESSAGE (10), SEND_MESSAGE_V2 (310), SEND_BATCH_MESSAGE (320).

The order of the checks decides which refusal a client gets. Facts about the topic are cached in a
`SendTarget`, so a send to a known topic costs one dict look-up. A *plain* message has no property
that the broker acts on, and is stored as sent. The others are rewritten (delay, retry) or diverted
to a system topic (timers, transactions).

With ASYNC_FLUSH the answer leaves at once (durability `memory`). With SYNC_FLUSH it leaves when the
message is on disk (durability `disk`), unless the message says WAIT=false.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple, final

import msgspec

from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.metrics.counters import BrokerStats
from broker_trio.broker.pair.acks import REMARKS, AckOutcome
from broker_trio.broker.pair.receipts import PairReceipts
from broker_trio.broker.produce.admission import Admission, SendTarget
from broker_trio.broker.produce.delays import to_schedule
from broker_trio.broker.produce.diversion import Diversion
from broker_trio.broker.produce.properties import NO_DELAYED_HALF, Scanned, Scanner, checked
from broker_trio.broker.produce.send_back import Retry
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.histogram import MESSAGE_BYTES
from broker_trio.model.hosts import encode_host
from broker_trio.model.message import SysFlag
from broker_trio.model.names import NOT_SENDABLE, TRANS_HALF_TOPIC, check_topic, is_dlq, is_retry
from broker_trio.model.topic import TopicConfig
from broker_trio.remoting.dispatch import (
    PARKED,
    Burst,
    Parked,
    Request,
    Response,
    Route,
    Served,
    Session,
    Taken,
)
from broker_trio.runtime.seams import Entropy
from broker_trio.store.batches import PackedBatch, message_ids
from broker_trio.store.entry import Appended
from broker_trio.store.log.appender import Appender
from broker_trio.store.store import Draft, Store
from broker_trio.wire.access.rights import send_message
from broker_trio.wire.forms.requests import CutRequest
from broker_trio.wire.frames.command import Command
from broker_trio.wire.headers.base import from_ext
from broker_trio.wire.headers.send import SendMessageRequestHeader, SendMessageV2RequestHeader
from broker_trio.wire.records.batch import BatchItem, decode_batch, encode_batch
from broker_trio.wire.records.burst_records import MessageRun
from broker_trio.wire.records.properties import parse_properties
from broker_trio.wire.sends.burst import Cut
from broker_trio.wire.sends.burst_replies import BatchReply, Replies, RunReplies
from broker_trio.wire.sends.reply import SendReply, SendSuffix

NOT_FLUSHED: Final = REMARKS[AckOutcome.NOT_FLUSHED]
BATCH_TOPIC_BYTES_MAX: Final = 127
SMALL_BYTES: Final = int(MESSAGE_BYTES[0])  # records up to this size need no counter of their own
KEPT_FLAGS: Final = 0x70F & ~0xC
"""The bits of a sender's sysFlag that are kept: compression and multi-tags, not the IPv6 bits."""


class Plain(NamedTuple):
    """The fields that all messages of one form (`learnt_forms.py`) share."""

    target: SendTarget
    flag: int
    sys_flag: int  # as stored, except for the IPv6 bits
    is_half: bool  # its sysFlag marks a transaction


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
        store_host: bytes,
    ) -> None:
        self._store, self._admission, self._topics = store, admission, topics
        self._retry, self._stats, self._entropy = retry, stats, entropy
        self._targets: dict[str, SendTarget] = {}
        self.on_forget: list[Callable[[], None]] = []
        self.diversions: dict[str, Diversion] = {}  # by system topic
        self._hosts: dict[int, tuple[bytes, int]] = {}
        self._sync = config.store.flush_disk_type == "SYNC_FLUSH"
        self._pair: PairReceipts | None = None
        self.id_prefix = store_host.hex().upper()
        self._id_bytes = self.id_prefix.encode()
        trace = "true" if config.trace_on else "false"
        self._memory_suffix = SendSuffix(config.region_id, trace, "memory")
        self._durable_suffix = SendSuffix(config.region_id, trace, "disk")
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

    def join_pair(self, pair: PairReceipts) -> None:
        """Let the pair answer sends from now on, so that answers can wait for the slave."""
        self._pair = pair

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
        appender = self._admission.admit(target, 1, len(body))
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
            return self._send_batch(request, target, draft, appender)
        return self._send_one(request, target, draft, header, appender)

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

    # -- known forms ------------------------------------------------------------------------------

    def plain_of(self, command: Command, *, is_batch: bool) -> Plain | None:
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
            or bool(header.batch) != is_batch
            or header.reconsume_times
        ):
            return None
        is_half = bool(header.sys_flag & SysFlag.TRANSACTION_MASK)
        if is_batch:
            is_usual = not is_half and not _bars_batches(target)
        else:
            is_usual = self._scanner.scan_run([(header.properties or "").encode()]) is not None
        plain = Plain(target, header.flag, header.sys_flag & KEPT_FLAGS, is_half)
        return plain if is_usual else None

    def append_plain(self, session: Session, plain: Plain, cut: Cut) -> RunReplies | None:
        """Store a burst. Changes nothing if it raises `Refused`, or gives None for an unusual send.

        The refusal is not counted, because each send is then handled and counted singly.
        """
        target, count = plain.target, len(cut.bodies)
        scanned = self._scanner.scan_run(cut.properties)
        if scanned is None or max(cut.queue_ids) >= target.queue_id_max:
            return None
        (stored, tags_codes, uniq_keys), diverted_to = scanned
        if plain.is_half and diverted_to != TRANS_HALF_TOPIC:
            return None
        host, host_flag = self.host_of(session)
        run = MessageRun(
            target.config.topic_name, cut.queue_ids, (plain.flag,) * count,
            plain.sys_flag | host_flag, cut.born_timestamps_ms, host, cut.bodies, stored,
            tags_codes,
        )  # fmt: skip
        appender = self._admission.admit(target, count, max(map(len, cut.bodies)), 0)
        handles: Sequence[bytes] = ()
        if diverted_to:
            appended, handles = self.diversions[diverted_to].append_run(appender, run, uniq_keys)
        else:
            appended = appender.append_run(run)
        bounds, offsets = appended.bounds, appended.queue_offsets
        self._count(target, count, bounds[-1] - bounds[0])
        if appended.size_max > SMALL_BYTES:
            self._count_large(target, appended.sizes())
        return RunReplies(cut, uniq_keys, bounds, offsets, self._id_bytes, handles)

    def append_plain_batch(
        self, session: Session, plain: Plain, cut: CutRequest
    ) -> BatchReply | None:
        """Store a batch, on the terms of `append_plain`."""
        target, flag, sys_flag, _ = plain
        form, _, opaque, (queue_id, born_ms, *_), _, body = cut
        added = self._scanner.added_to_batch(body)
        if added is None or queue_id >= target.queue_id_max:
            return None
        host, host_flag = self.host_of(session)
        topic = target.config.topic_name
        draft = Draft(topic, queue_id, body, added, flag, sys_flag | host_flag, born_ms, host, 0)
        appender = self._admission.admit(target, 1, len(body), 0)
        batch = self._append_batch(appender, target, draft)
        values = message_ids(self._id_bytes, batch.units), queue_id, batch.head.queue_offset
        return BatchReply(form.command.serialize, opaque, values, (batch.end,))

    def answer_plain(self, code: int, size: int, replies: Replies) -> Taken:
        """Answer stored frames of `size` bytes when `_answer` would answer a single send."""
        count = len(replies.ends)
        if self._pair is None and not self._sync:
            self._stats.receipts.memory += count
            return Served(code, count, size, replies.stored(self._memory_suffix, count))
        burst = Burst(code, count, size)
        if self._pair is not None:
            self._pair.answer_run(burst, replies)
        else:
            self._store.when_durable(
                replies.ends[-1], lambda durable: self._flushed_run(burst, replies, durable), count
            )
        return burst

    def _flushed_run(self, burst: Burst, replies: Replies, durable: bool) -> None:
        """Answer a burst after its flush or its timeout, as `_flushed` answers a single send."""
        count, receipts = burst.frames, self._stats.receipts
        if durable:
            receipts.disk += count
            burst.answer(ResponseCode.SUCCESS, replies.stored(self._durable_suffix, count))
        else:
            receipts.flush_timeouts += count
            code = ResponseCode.FLUSH_DISK_TIMEOUT
            answers = replies.doubted(self._memory_suffix, count, code, NOT_FLUSHED)
            burst.answer(code, answers)

    # -- one message ------------------------------------------------------------------------------

    def _send_one(
        self,
        request: Request,
        target: SendTarget,
        draft: Draft,
        header: SendMessageRequestHeader,
        appender: Appender,
    ) -> Response | Parked:
        if not draft.body:  # clients would hand their users a null
            raise Refused(ResponseCode.MESSAGE_ILLEGAL, "the message has no body")
        scanned = self._scan(target, (header.properties or "").encode())
        draft.properties, draft.tags_code = scanned.stored, scanned.tags_code
        asked = draft.queue_id  # the answer names this queue even for a delayed message
        if target.is_retry:
            draft = self._retry.with_full_topic(request, draft)
        if scanned.special or target.is_retry:
            draft = self._special(draft, scanned, header)
        if scanned.diverted_to:
            diversion = self.diversions[scanned.diverted_to]
            appended, scanned.recall_handle = diversion.append(appender, draft, scanned.uniq_key)
        else:
            appended = appender.append(draft)
        self._count(target, 1, appended.size)
        if appended.size > SMALL_BYTES:
            target.stats.note_large(1, appended.size)
        if scanned.delay_level:
            target.stats.note_delayed(appended.size)
        message_id = f"{self.id_prefix}{appended.physical_offset:016X}"
        return self._answer(request, asked, appended, message_id, scanned)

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

    def _send_batch(
        self, request: Request, target: SendTarget, draft: Draft, appender: Appender
    ) -> Response | Parked:
        """Append all messages of a batch at consecutive offsets of one queue, or none of them."""
        if remark := _bars_batches(target):
            raise Refused(ResponseCode.MESSAGE_ILLEGAL, remark)
        added = None if target.needs_keys else self._scanner.added_to_batch(draft.body)
        wait = True
        if added is None:
            draft.body, wait = self._rewritten(target, draft.body)
        else:
            draft.properties = added
        batch = self._append_batch(appender, target, draft)
        whole = Appended(batch.head.physical_offset, batch.head.queue_offset, 0, 0, batch.end)
        ids = message_ids(self._id_bytes, batch.units)
        return self._answer(request, draft.queue_id, whole, ids, Scanned(wait=wait))

    def _append_batch(self, appender: Appender, target: SendTarget, draft: Draft) -> PackedBatch:
        batch = appender.append_batch(draft)
        self._count(target, len(batch.properties), batch.end - batch.head.physical_offset)
        if batch.size_max > SMALL_BYTES:
            self._count_large(target, batch.sizes())
        return batch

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

    def _count_large(self, target: SendTarget, sizes: list[int]) -> None:
        for size, count in Counter(sizes).items():
            if size > SMALL_BYTES:
                target.stats.note_large(count, size)

    def _count(self, target: SendTarget, count: int, size: int) -> None:
        stats, totals = target.stats, self._stats.totals
        stats.puts += count
        stats.put_bytes += size
        totals.puts += count
        totals.put_bytes += size

    def _answer(
        self, request: Request, queue_id: int, appended: Appended, message_id: str, scanned: Scanned
    ) -> Response | Parked:
        if self._pair is not None:
            return self._pair.answer(request, queue_id, appended, message_id, scanned)
        wait = self._sync and scanned.wait
        reply = SendReply(
            self._durable_suffix if wait else self._memory_suffix,
            message_id,
            queue_id,
            appended.queue_offset,
            scanned.uniq_key,
            scanned.recall_handle,
        )
        response = Response(frame=reply)
        if not wait:
            self._stats.receipts.memory += 1
            return response
        request.command.body = b""  # the commit log has the body, so free it during the flush
        self._store.when_durable(
            appended.next_physical_offset, lambda durable: self._flushed(request, response, durable)
        )
        return PARKED

    def _flushed(self, request: Request, response: Response, durable: bool) -> None:
        if not durable:
            response.code = ResponseCode.FLUSH_DISK_TIMEOUT
            response.remark = NOT_FLUSHED
            assert isinstance(response.frame, SendReply)
            response.ext, response.frame = response.frame.ext("memory"), None
            self._stats.receipts.flush_timeouts += 1
        else:
            self._stats.receipts.disk += 1
        request.answer(response)


def _bars_batches(target: SendTarget) -> str:
    """Why the topic takes no batches; empty if it does."""
    if len(topic := target.config.topic_name) > BATCH_TOPIC_BYTES_MAX or target.is_retry:
        return f"no batches to topic {topic}"
    is_inner = target.config.attributes.get("queue.type") == "BatchCQ"
    return "inner batches (BatchCQ) are not supported" if is_inner else ""
