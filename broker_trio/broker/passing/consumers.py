"""Forwards the offset commits and queue locks of consumers with an old route to the master.

                           a slave with a master           a new master after a switchover
    commit, also in a pull stored here, and forwarded      stored
    lock, unlock, query    forwarded, behind the commits   held until the former master attaches

The former master brings its offsets and locks when it attaches (`table_sync.contribution`). So no
queue is locked twice, and a member that gets a queue begins where the previous one stopped.

A slave answers by itself if it has no master, or one of a release that lacks PAIR_PASS_CONSUMERS.
If it cannot reach an attached master, it answers all requests but those for a lock.
"""

from dataclasses import replace
from typing import Any, Final, final

import structlog
import trio

from broker_trio.broker.consume.pull import COMMIT_OFFSET
from broker_trio.broker.pair.machine import NEVER
from broker_trio.broker.pair.replica import PairReplica
from broker_trio.broker.pair.slave_reads import SlaveService
from broker_trio.broker.passing.held import HeldSends
from broker_trio.broker.passing.link import PassLink, RoundFailure
from broker_trio.broker.passing.replay import SendReplay
from broker_trio.broker.tables.offsets import ConsumerOffsets
from broker_trio.broker.tables.queue_locks import Locks
from broker_trio.model.codes import LanguageCode, RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.remoting.dispatch import PARKED, Later, Parked, Request, Response, Route
from broker_trio.runtime.seams import Clock
from broker_trio.wire.frames.command import ONEWAY, Command
from broker_trio.wire.headers.base import to_ext
from broker_trio.wire.headers.offset import UpdateConsumerOffsetRequestHeader
from broker_trio.wire.sends.passed import ROUND_SENDS_MAX, encode_send

HANDOVER_S: Final = 2.0  # the time that a former master has to attach to the new one
POLL_S: Final = 0.01
BACK_OFF_S: Final = 1.0  # after a failed round

log = structlog.get_logger()


@final
class ConsumerForwarder:
    """Wraps the routes of consumers. `used_at` is when one of Apache's clients last needed it."""

    def __init__(
        self,
        replica: PairReplica,
        slave: SlaveService,
        offsets: ConsumerOffsets,
        locks: Locks,
        link: PassLink,
        clock: Clock,
    ) -> None:
        self._replica, self._slave, self._offsets, self._locks = replica, slave, offsets, locks
        self._link, self._clock = link, clock
        self._held = HeldSends()
        self._commits: dict[tuple[str, str, int], tuple[int, str]] = {}  # offset, client's address
        self._leads, self._round_count = replica.machine.leads, 0
        self.used_at = self._handover_until = self._back_off_until = NEVER
        self._some = trio.Event()
        replica.on_change.append(self._role_changed)

    @property
    def waiting_count(self) -> int:
        """Return how many requests and commits are held, or on their way to the master."""
        return len(self._held) + len(self._commits) + self._round_count

    def _role_changed(self) -> None:
        machine = self._replica.machine
        if machine.leads != self._leads:
            self._leads = machine.leads
            is_handover = machine.current.handover if self._leads else machine.has_handed_over
            self._handover_until = self._clock.monotonic() + HANDOVER_S if is_handover else NEVER
            self._back_off_until = NEVER
            self._locks.expect_handover(expected=self._leads and is_handover)
            self._some.set()

    @property
    def _has_master(self) -> bool:
        if self._leads:
            return False
        return self._slave.redirects or self._clock.monotonic() < self._handover_until

    @property
    def _forwards(self) -> bool:
        return self._has_master and self._clock.monotonic() >= self._back_off_until

    # -- arriving ---------------------------------------------------------------------------------

    def guarded(self, route: Route[Any]) -> Route[Any]:
        """Wrap a route that reads or changes a consumer's offsets or locks."""

        def ask(request: Request, header: object) -> Response | Parked | Later:
            if self._held or self._round_count or self._locks.awaits_handover or self._forwards:
                self._held.add(request, trio.current_time())
                self._note_use(request)
                return PARKED
            is_lock = route.code == RequestCode.LOCK_BATCH_MQ
            if is_lock and self._has_master and self._link.is_supported:
                text = f"only the master locks queues, and it is not reached: {self._link.problem}"
                raise Refused(ResponseCode.SERVICE_NOT_AVAILABLE, text)
            return route.handle(request, header)

        def commit(request: Request, header: Any) -> Response | Parked | Later:
            result = route.handle(request, header)
            if self._has_master and (route.effect == "commits" or header.sys_flag & COMMIT_OFFSET):
                queue = header.consumer_group, header.topic, header.queue_id
                if (offset := self._offsets.query(*queue)) >= 0:
                    self._commits[queue] = offset, request.session.peer_address
                    self._note_use(request)
            return result

        if route.effect == "coordinates":
            return replace(route, handle=ask)
        return replace(route, handle=commit) if route.effect in {"pulls", "commits"} else route

    def _note_use(self, request: Request) -> None:
        """Our client needs no replica to stay, because it asks for a route when one has gone."""
        if request.command.language != LanguageCode.PYTHON:
            self.used_at = self._clock.monotonic()
        self._some.set()

    # -- leaving ----------------------------------------------------------------------------------

    async def run(
        self, replay: SendReplay, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        """Forward or handle the held requests until cancelled."""
        async with self._link.client:
            task_status.started()
            while True:
                await self._some.wait()
                while self._locks.awaits_handover or self._held or self._commits:
                    await self._move(replay)
                self._some = trio.Event()

    async def _move(self, replay: SendReplay) -> None:
        if self._locks.awaits_handover:
            has_attached = self._replica.followers.counted() is not None
            if has_attached or self._clock.monotonic() >= self._handover_until:
                self._locks.expect_handover(expected=False)
            else:
                await trio.sleep(POLL_S)
        elif self._forwards:
            await self._forward_round()
        else:
            self._commits.clear()  # they are stored here, and consumers repeat them every 5 s
            replay.handle([one.request for one in self._held.take_until(trio.current_time())])

    async def _forward_round(self) -> None:
        commits, self._commits = list(self._commits.items()), {}
        held = self._held.take_round()
        self._round_count = len(commits) + len(held)
        answers: list[Command] | None = []
        while commits and answers is not None:
            part, commits = commits[:ROUND_SENDS_MAX], commits[ROUND_SENDS_MAX:]
            answers = await self._carry([_commit_frame(*queue, *how) for queue, how in part])
        if held and answers is not None:
            answers = await self._carry([one.frame for one in held])
        self._round_count = 0
        if answers is None:
            self._held.put_back(held)  # each of these requests may be repeated
        elif held:
            for one, answer in zip(held, answers, strict=True):
                one.request.answer(Response(answer.code, answer.remark, answer.ext, answer.body))

    async def _carry(self, frames: list[bytes]) -> list[Command] | None:
        before = self._link.problem
        answers = await self._link.carry(frames)
        if answers is RoundFailure.NOT_STORED:  # the first refusal brings the challenge
            answers = await self._link.carry(frames)
        if not isinstance(answers, RoundFailure):
            return answers
        self._back_off_until = self._clock.monotonic() + BACK_OFF_S
        if self._link.problem != before:
            log.warning("pair.consumers_not_forwarded", problem=self._link.problem)
        return None


def _commit_frame(group: str, topic: str, queue_id: int, offset: int, sender: str) -> bytes:
    header = UpdateConsumerOffsetRequestHeader(
        consumer_group=group, topic=topic, queue_id=queue_id, commit_offset=offset
    )
    command = Command(RequestCode.UPDATE_CONSUMER_OFFSET, flag=ONEWAY, ext=to_ext(header))
    return encode_send(command, sender)
