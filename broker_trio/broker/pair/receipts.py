"""Answers the sends of a pair once they are confirmed, and states their durability.

A reply is built when the wait ends, because the record, and so the meaning of SEND_OK, may have
changed since the message arrived. Each reply carries the counter of its epoch, by which a client
can order the replies of different masters.
"""

from typing import Final, final

from broker_trio.broker.metrics.counters import Receipts
from broker_trio.broker.pair.acks import REMARKS, AckOutcome, Acks
from broker_trio.broker.pair.role import PairRole
from broker_trio.broker.produce.properties import Scanned
from broker_trio.model.codes import ResponseCode
from broker_trio.remoting.dispatch import PARKED, Burst, Parked, Request, Response
from broker_trio.store.entry import Appended
from broker_trio.store.store import Store
from broker_trio.wire.sends.burst_replies import Replies
from broker_trio.wire.sends.reply import SendReply, SendSuffix

DURABILITIES: Final = ("memory", "disk", "replicated", "replicated_disk")


@final
class PairReceipts:
    """Answers sends of one broker in a pair."""

    def __init__(
        self, acks: Acks, role: PairRole, store: Store, receipts: Receipts, region: str, trace: str
    ) -> None:
        self._acks, self._role, self._store, self._receipts = acks, role, store, receipts
        self._region, self._trace = region, trace
        self._suffixes: dict[str, SendSuffix] = {}
        role.on_change.append(self._role_changed)
        self._role_changed()

    def _role_changed(self) -> None:
        epoch = str(self._role.epoch.counter)
        self._suffixes = {
            durability: SendSuffix(self._region, self._trace, durability, epoch)
            for durability in DURABILITIES
        }

    def answer(
        self, request: Request, queue_id: int, appended: Appended, message_id: str, scanned: Scanned
    ) -> Response | Parked:
        """Answer at once for WAIT=false, and else when the message is confirmed or late."""

        def reply(durability: str) -> SendReply:
            suffix, offset = self._suffixes[durability], appended.queue_offset
            return SendReply(
                suffix, message_id, queue_id, offset, scanned.uniq_key, scanned.recall_handle
            )

        if not scanned.wait:
            self._receipts.memory += 1
            return Response(frame=reply("memory"))
        request.command.body = b""  # the body is in the log, so free it during the wait
        end = appended.next_physical_offset

        def done(outcome: AckOutcome) -> None:
            if outcome is AckOutcome.OK:
                durability = self._acks.durability
                self._receipts.add(durability)
                request.answer(Response(frame=reply(durability)))
                return
            on_disk = self._store.is_sync and self._store.own_end >= end
            self._receipts.fail(outcome)
            ext = reply("disk" if on_disk else "memory").ext()
            request.answer(Response(ResponseCode(outcome), REMARKS[outcome], ext))

        self._acks.wait(end, done)
        return PARKED

    def answer_run(self, burst: Burst, replies: Replies) -> None:
        """Answer each message of a burst as `answer` does. All of them wait for copies."""

        def done(outcome: AckOutcome, count: int) -> None:
            if outcome is AckOutcome.OK:
                durability = self._acks.durability
                self._receipts.add(durability, count)
                burst.answer(
                    ResponseCode.SUCCESS, replies.stored(self._suffixes[durability], count)
                )
                return
            self._receipts.fail(outcome, count)
            on_disk = replies.ended_by(self._store.own_end) if self._store.is_sync else 0
            on_disk = min(on_disk, count)
            answers: list[bytes] = []
            for durability, part in (("disk", on_disk), ("memory", count - on_disk)):
                suffix = self._suffixes[durability]
                answers += replies.doubted(suffix, part, outcome, REMARKS[outcome])
            burst.answer(ResponseCode(outcome), answers)

        self._acks.wait_run(replies.ends, done)
