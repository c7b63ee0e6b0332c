"""Chooses the queue and the duration of each attempt of a send, and the brokers to avoid; no I/O.

    queues of the topic, round-robin     a: 0  b: 0  a: 1  b: 1  …
      first    a broker that neither failed in this send nor is suspected
      then     a suspected one, beginning with the one whose window ends first
      at last  one that failed in this send already, after a pause

A broker that fails is suspected for a window of time, twice as long with each failure in a row. At
its end one send tries the broker, and the others follow if it succeeds. If that send fails
at once, as with a refused connection, it cost little, so the broker is tried again after `first_s`.

An ordering key goes to the queue with the highest hash of (key, queue). When queues are added or
removed, only the keys of those queues move; all clients choose among the topic's key queues.
"""

from collections.abc import Collection, Sequence
from functools import lru_cache
from typing import Final, final
from zlib import crc32

from broker_trio.model.route import MessageQueue

ATTEMPT_LEAST_S: Final = 3.5
"""Unless less time is left. By default a master reports a late slave after 3 s, with the cause."""
PAUSE_FIRST_S: Final = 0.1
PAUSE_MAX_S: Final = 2.0
SUSPECTS_MAX: Final = 1_024
_MASK: Final = (1 << 64) - 1


class _Fault:
    """A broker's failures in a row, and the end of its window."""

    __slots__ = ("count", "until")

    def __init__(self) -> None:
        self.count = 0
        self.until = 0.0


@final
class FaultWindows:
    """The suspected brokers. `now` is in seconds of any clock that never goes back."""

    def __init__(self, first_s: float, max_s: float) -> None:
        self._first_s = first_s
        self._max_s = max_s
        self.faults: dict[str, _Fault] = {}

    def failed(self, broker_name: str, now: float) -> float:
        """Suspect the broker; returns for how many seconds.

        Failures within one window count once, because they have the same cause.
        """
        fault = self.faults.get(broker_name)
        if fault is None:
            if len(self.faults) >= SUSPECTS_MAX:
                del self.faults[next(iter(self.faults))]
            fault = self.faults[broker_name] = _Fault()
        if now >= fault.until or fault.count == 0:
            fault.count += 1
            fault.until = now + self._window_s(fault.count)
        return fault.until - now

    def _window_s(self, count: int) -> float:
        return float(min(self._first_s * 2.0 ** min(count - 1, 30), self._max_s))

    def succeeded(self, broker_name: str) -> bool:
        """Trust the broker again; returns whether it was suspected."""
        return self.faults.pop(broker_name, None) is not None

    def until(self, broker_name: str, now: float) -> float:
        """The end of the broker's window; 0 if it is not suspected now."""
        fault = self.faults.get(broker_name)
        return fault.until if fault is not None and fault.until > now else 0.0

    def probe(self, broker_name: str, now: float) -> None:
        """Note a send to this broker. If its window is over, keep others away while it is tried."""
        fault = self.faults.get(broker_name)
        if fault is not None and fault.until <= now:
            fault.until = now + self._first_s
            fault.count = max(fault.count, 1)


def next_queue(
    queues: Sequence[MessageQueue],
    turn: int,
    windows: FaultWindows,
    tried: Collection[str],
    now: float,
) -> MessageQueue:
    """Choose a queue of the best brokers. `turn` is the round-robin counter of the topic's sends.

    `tried` has the brokers that have failed in this send. `queues` is not empty.
    """
    count = len(queues)

    def rank(step: int) -> tuple[bool, float, int]:
        name = queues[(turn + step) % count].broker_name
        return (name in tried, windows.until(name, now), step)

    return queues[(turn + min(range(count), key=rank)) % count]


def queue_of_key(queues: Sequence[MessageQueue], key: str) -> MessageQueue:
    """The queue of an ordering key, the same one as long as it exists. `queues` is not empty."""
    seed = crc32(key.encode("utf-8", "surrogatepass"))

    def weight(queue: MessageQueue) -> tuple[int, str, int]:
        name = queue.broker_name
        queue_id = queue.queue_id
        return (_mix_bits(seed ^ _seed_of(name, queue_id)), name, queue_id)

    return max(queues, key=weight)


@lru_cache(4_096)
def _seed_of(broker_name: str, queue_id: int) -> int:
    return _mix_bits(crc32(broker_name.encode("utf-8", "replace")) << 32 | queue_id)


def _mix_bits(value: int) -> int:
    """A hash of `value` with 64 bits (the finalizer of splitmix64)."""
    value = (value ^ value >> 30) * 0xBF58476D1CE4E5B9 & _MASK
    value = (value ^ value >> 27) * 0x94D049BB133111EB & _MASK
    return value ^ value >> 31


def attempt_s(left_s: float, attempts_left: int) -> float:
    """How long this attempt may take, so that time is left for those after it."""
    if left_s <= ATTEMPT_LEAST_S:
        return left_s
    share_s = left_s / attempts_left
    return ATTEMPT_LEAST_S if share_s < ATTEMPT_LEAST_S else share_s  # noqa: FURB136 -- max is slow


def pause_s(failures: int, jitter: float) -> float:
    """The pause before a broker that failed in this send is tried again; `jitter`: 0 to 1."""
    return min(PAUSE_FIRST_S * 3.0 ** min(failures - 1, 10), PAUSE_MAX_S) * (0.5 + jitter)
