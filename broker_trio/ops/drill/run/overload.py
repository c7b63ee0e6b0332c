"""Floods the master with sends for the drill `overload`, and watches what that does to its pair.

That drill proves on a running cluster that load alone causes no failover, lost route or failed
health check. watchers.py runs `flood_on_request` throughout every drill. The results are recorded
as marks, from which the drill is judged:

    overloaded, not_overloaded   whether the master reported for long enough that it was saturated
    disturbed                    the pair was not healthy, or a nameserver did not show its master
    not_ready                    a replica failed its health check
    flooded, not_flooded         the reply to the conductor's `flood`

The conductor requests the flood with the mark `flood`. The flood runs in the process of the drill's
ledger, so it cannot outlast the drill.
"""

from collections.abc import Mapping
from contextlib import closing
from http import HTTPStatus
from typing import Final, final

import trio

from broker_trio.client.errors import ClientError
from broker_trio.model.parse.sizes import bytes_text
from broker_trio.model.topic import TopicConfig
from broker_trio.ops.doctor.cluster_facts import find_http_address
from broker_trio.ops.drill.catalogue import FLOOD_BYTES_MAX, FLOOD_S_MIN, FLOOD_TOPIC
from broker_trio.ops.drill.flood import QUEUES, SendFlood
from broker_trio.ops.drill.records import SILENT, FloodSample
from broker_trio.ops.drill.run.observer import Observer, RecordLines
from broker_trio.ops.drill.run.polling import until
from broker_trio.ops.errors import Failure
from broker_trio.ops.http import TIMEOUT_S, http_get
from broker_trio.runtime.ambient import wall_ms
from broker_trio.wire.bodies.facts import HostFacts

FLOOD_BYTES_MIN: Final = 32 << 20
DRAIN_S: Final = 15.0  # how long to wait for the last responses after the flood
POLL_S: Final = 0.5
SAMPLE_S: Final = 1.0


def choose_bytes_max(replicas: Mapping[str, HostFacts]) -> int:
    """Return half the room that is left until a replica would delete unread messages.

    Raises `Failure` if that is too little for a flood.
    """
    bytes_max = FLOOD_BYTES_MAX
    for who, facts in replicas.items():
        used = facts.disk_total - facts.disk_free
        room = max(int(facts.disk_total * facts.disk_limit_ratio) - used, 0)
        if room < 2 * FLOOD_BYTES_MIN:
            raise Failure(
                f"the disk of {who} has {bytes_text(room)} left below store.disk_used_ratio_force, "
                f"and the drill needs {bytes_text(2 * FLOOD_BYTES_MIN)}"
            )
        bytes_max = min(bytes_max, room // 2)
    return bytes_max


async def flood_on_request(observer: Observer) -> None:
    """Reply to the step `flood`, if the drill has it."""
    step = next((step for step in observer.run.steps if step.do == "flood"), None)
    if step is None:
        return
    await until(lambda: observer.marks.latest("flood"))
    try:
        observer.mark("flooded", await WatchedFlood(observer).run(step.seconds))
    except (ClientError, Failure) as error:
        observer.mark("not_flooded", str(error))


@final
class WatchedFlood:
    """One flood of the master, with the checks that run beside it."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._run = observer.run
        self._admin = observer.mq.admin
        self._http_addresses: dict[str, str] = {}
        self._highest_saturation = 0.0
        self._was_saturated = False

    async def run(self, seconds: float) -> str:
        """Return what happened, in words. Raises `Failure` or `ClientError`."""
        flood = await self._prepare()
        await self._admin.topics.put(TopicConfig(FLOOD_TOPIC, QUEUES, QUEUES), "", self._run.pair)
        try:
            took_s = await self._flood_and_watch(flood, seconds)
        finally:
            with trio.CancelScope(shield=True):  # Each request has its own deadline.
                await self._delete_topic()
        if flood.problem:
            raise Failure(flood.problem)
        text = (
            f"the master reached {self._highest_saturation:.0%} of its capacity, stored "
            f"{flood.stored:,} messages and refused {flood.refused:,}; its last response came "
            f"after {took_s:.0f} s"
        )
        is_proved = self._was_saturated and took_s >= FLOOD_S_MIN
        self._observer.mark("overloaded" if is_proved else "not_overloaded", text)
        return text

    async def _prepare(self) -> SendFlood:
        """Prepare the flood.

        Raises `Failure` if a flood would be unsafe, or if its effects could not be seen.
        """
        replicas = {who: await self._fetch_facts(who) for who in self._run.replicas}
        for who, facts in replicas.items():
            self._http_addresses[who] = find_http_address(self._run.replicas[who], facts)
            if not self._http_addresses[who]:
                raise Failure(
                    f"the setting http.address of {who} is empty or on its loopback, "
                    f"so its health cannot be checked from here"
                )
            if problem := await self._check_health(who):
                raise Failure(f"before the flood, {problem}")
        session = self._observer.mq.session
        sign = session.calls.credentials.sign if session.calls.credentials else None
        master = self._run.replicas[self._run.master]
        return SendFlood(session.connect, master, sign, choose_bytes_max(replicas))

    async def _fetch_facts(self, who: str) -> HostFacts:
        response = await self._admin.hosts.facts(self._run.replicas[who], wall_ms)
        if response is None or response[0].load is None:
            raise Failure(f"{who} does not report its load, so a flood could break it unnoticed")
        return response[0]

    async def _delete_topic(self) -> None:
        try:
            await self._admin.topics.delete(FLOOD_TOPIC, accept_loss=True)
        except ClientError as error:
            command = f"broker-trio topic delete {FLOOD_TOPIC}"
            raise Failure(
                f"the drill's topic could not be deleted ({error}): run {command}"
            ) from error

    async def _flood_and_watch(self, flood: SendFlood, seconds: float) -> float:
        """Return how long the flood lasted."""
        began = trio.current_time()
        async with trio.open_nursery() as nursery:
            nursery.cancel_scope.deadline = began + seconds + DRAIN_S
            nursery.start_soon(self._stop_in_time, flood, seconds)
            nursery.start_soon(self._record_progress, flood)
            nursery.start_soon(self._watch_saturation)
            nursery.start_soon(self._watch_pair)
            for who in self._run.replicas:
                nursery.start_soon(self._watch_health, who)
            await flood.run()
            nursery.cancel_scope.cancel()
        return trio.current_time() - began

    async def _stop_in_time(self, flood: SendFlood, seconds: float) -> None:
        """Stop early if the drill is interrupted, or as soon as the flood does harm."""
        marks = self._observer.marks
        with trio.move_on_after(seconds):
            # The mark `beyond` says that a server is down which the drill does not break.
            await until(lambda: marks.latest("aborted", "beyond", "disturbed", "not_ready"))
        flood.stop()

    async def _record_progress(self, flood: SendFlood) -> None:
        """Keep the flood's counts for the report's plot, also those at its end."""

        def sample() -> FloodSample:
            return FloodSample(at_ms=wall_ms(), stored=flood.stored, refused=flood.refused)

        with closing(RecordLines(self._observer.directory / "flood.jsonl")) as lines:
            try:
                while True:
                    lines.add(sample())
                    await trio.sleep(SAMPLE_S)
            finally:
                lines.add(sample())

    async def _watch_saturation(self) -> None:
        while True:
            try:
                load = (await self._fetch_facts(self._run.master)).load
            except ClientError as error:
                self._observer.mark("not_ready", f"an operator's request failed: {error}")
                return
            assert load is not None
            self._highest_saturation = max(self._highest_saturation, load.saturation)
            self._was_saturated |= load.is_saturated
            await trio.sleep(POLL_S)

    async def _watch_pair(self) -> None:
        """Mark `disturbed` if the servers report a problem. Slow responses are not judged here."""
        observer = self._observer
        while True:
            have_responded = all(one.state != SILENT for one in observer.latest.values())
            if have_responded and (problem := observer.why_not_healthy(since_ms=0)):
                observer.mark("disturbed", problem)
                return
            await trio.sleep(POLL_S / 2)

    async def _watch_health(self, who: str) -> None:
        while True:
            if problem := await self._check_health(who):
                self._observer.mark("not_ready", problem)
                return
            await trio.sleep(POLL_S)

    async def _check_health(self, who: str) -> str:
        """Ask as a load balancer does. Return what is wrong, or ""."""
        address = self._http_addresses[who]
        result = await http_get(address, "/readyz")
        if result is None:
            return f"{who} did not respond at {address}/readyz within {TIMEOUT_S:g} s"
        return "" if result.status == HTTPStatus.OK else f"/readyz of {who} gave {result.status}"
