"""Handles the requests by which tools list and record what became of dead letters.

A dead letter stays stored when it is returned or dismissed, so the broker remembers the offsets of
such letters as runs (broker/tables/returned_runs.py).
"""

from typing import Any, final

from broker_trio.broker.balance.dismissals import DismissalRecord
from broker_trio.broker.balance.letter_states import LetterStates
from broker_trio.broker.groups.returned_letters import ReturnedLetters
from broker_trio.broker.pair.acks import AckOutcome, refuse_late
from broker_trio.broker.role import BrokerRole
from broker_trio.broker.tables.queue_locks import Locks
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.names import TOOL_GROUP, dlq_topic, is_dlq
from broker_trio.remoting.dispatch import Later, Request, Response, Route
from broker_trio.store.store import Store
from broker_trio.wire.access.rights import READ, SUB, UPDATE, named
from broker_trio.wire.bodies.coding.codec import decode_request, encode_body
from broker_trio.wire.bodies.offsets import OffsetRun, ReturnedRuns
from broker_trio.wire.dismissals import (
    DISMISSAL_RUNS_MAX,
    DismissedRuns,
    DismissRequestHeader,
    DismissResponseHeader,
    count_offsets,
    merge_runs,
    subtract_runs,
)
from broker_trio.wire.headers.base import to_ext
from broker_trio.wire.headers.offset import ListReturnedRequestHeader, MarkReturnedRequestHeader


@final
class ReturnedRequests:
    """Checks the requests; `ReturnedLetters` and `Dismissals` keep the runs."""

    def __init__(
        self,
        returned: ReturnedLetters,
        letters: LetterStates,
        store: Store,
        role: BrokerRole,
        locks: Locks,
    ) -> None:
        self._returned = returned
        self._letters = letters
        self._dismissals = letters.dismissals
        self._queues = store.queues
        self._log = store.log
        self._role = role
        self._locks = locks
        role.on_change.append(self._drop_lost_runs)

    def _drop_lost_runs(self) -> None:
        if self._role.is_master():
            self._returned.drop_stale()

    def routes(self) -> tuple[Route[Any], ...]:
        return (
            Route(RequestCode.LIST_RETURNED, ListReturnedRequestHeader, self.list_runs,
                  named(READ, "topic"), "reads",
                  note="ours: dead letters sent back while older ones wait, or dismissed"),
            Route(RequestCode.MARK_RETURNED, MarkReturnedRequestHeader, self.mark,
                  named(SUB + UPDATE, "topic"), "local",
                  note="ours: dead letters were sent back while older ones wait"),
            Route(RequestCode.DISMISS_DEAD_LETTERS, DismissRequestHeader, self.dismiss,
                  named(UPDATE, group="group"), "changes",
                  note="ours: dead letters need no more attention"),
        )  # fmt: skip

    def list_runs(self, request: Request, header: ListReturnedRequestHeader) -> Later:
        """LIST_RETURNED (26151, ours): the runs of one queue.

        A moved letter is listed as returned, which makes every client pass over it.
        """

        async def later() -> Response:
            await self._dismissals.catch_up()
            moved = self._dismissals.moved_runs(header.topic, header.queue_id)
            returned = merge_runs([*self._returned.runs(header.topic, header.queue_id), *moved])
            dismissed = self._dismissals.runs(header.topic, header.queue_id)
            body = ReturnedRuns(
                begins=[begin for begin, _ in returned],
                ends=[end for _, end in returned],
                dismissed_begins=[begin for begin, _ in dismissed],
                dismissed_ends=[end for _, end in dismissed],
                log_end=self._log.max_offset,
            )
            return Response(body=encode_body(body, request.command.serialize))

        return later

    def mark(self, _request: Request, header: MarkReturnedRequestHeader) -> Response:
        """MARK_RETURNED (26152, ours): add one run."""
        self._role.check_master()
        self._check_run(header.topic, header.queue_id, (header.begin, header.end))
        self._returned.add(header.topic, header.queue_id, header.begin, header.end)
        return Response()

    def _check_run(self, topic: str, queue_id: int, run: OffsetRun) -> None:
        begin, end = run
        if not is_dlq(topic) or not 0 <= begin < end <= self._queues.max_offset(topic, queue_id):
            raise Refused(
                ResponseCode.INVALID_PARAMETER,
                f"offsets {begin} to {end} of topic [{topic[:255]}] queue {queue_id} are no dead "
                "letters",
            )

    def dismiss(self, request: Request, header: DismissRequestHeader) -> Later:
        """DISMISS_DEAD_LETTERS (26160, ours): respond when that is as durable as a send."""
        topic = dlq_topic(header.group)
        queue_id = header.queue_id
        runs = _decode_runs(request)

        async def later() -> Response:
            await self._dismissals.catch_up()
            self._role.check_master()
            if self._locks.is_topic_locked(TOOL_GROUP, topic):  # by client/admin/letter_locks.py
                raise Refused(
                    ResponseCode.ILLEGAL_OPERATION,
                    f"the dead letters of group {header.group} are being sent back: stop that, or "
                    "wait until it has ended",
                )
            for run in runs:
                self._check_run(topic, queue_id, run)
            waiting = self._letters.list_waiting(topic, queue_id)
            before = count_offsets(waiting)
            after = count_offsets(subtract_runs(waiting, merge_runs(runs)))
            subject = f"Group:{header.group}"
            action = f"dismiss {before - after} of the dead letters of {subject} {header.selection}"
            request.notes.action = action.rstrip()
            if after < before:
                log_end = self._dismissals.append(DismissalRecord(topic, queue_id, runs))
                request.notes.compare(subject, before={"waiting": before}, after={"waiting": after})
                outcome = await self._role.confirmed(log_end)
                if outcome is not AckOutcome.OK:
                    raise refuse_late("the dismissal is", outcome)
                await self._dismissals.catch_up()
            return Response(ext=to_ext(DismissResponseHeader(count=before - after)))

        return later


def _decode_runs(request: Request) -> list[OffsetRun]:
    body = decode_request(request.command.body, request.command.serialize, DismissedRuns)
    if len(body.begins) != len(body.ends) or len(body.begins) > DISMISSAL_RUNS_MAX:
        text = f"a dismissal has up to {DISMISSAL_RUNS_MAX} runs, each with a begin and an end"
        raise Refused(ResponseCode.INVALID_PARAMETER, text)
    return list(zip(body.begins, body.ends, strict=True))
