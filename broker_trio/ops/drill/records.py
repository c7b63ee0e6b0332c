"""Defines the records in a drill's directory, from which its reports are made.

These files are written while the drill runs:

    run.json        DrillRun      plan, options, and the state before
    marks.jsonl     DrillMark     the drill's steps and the pair's own actions, with their times
    samples.jsonl   StatusSample  the state of each replica and nameserver, and each read of the
                                  drill's topic
    alerts.jsonl    Alert         firing alerts, where a Prometheus was given
    flood.jsonl     FloodSample   only in the drill `overload`: the progress of its flood of sends;
                                  runs of releases before 0.12.0 lack the file
    written.cbor, read.cbor       the ledger: what was sent, and what was read back

Times are `at_ms`, milliseconds since 1970 on the clock of the host that sends the messages, so that
they can be compared with the ledger.
"""

from collections.abc import Iterable, Sequence
from typing import Final, Literal

import msgspec

from broker_trio.ops.drill.catalogue import Step

DrillMode = Literal["manual", "auto", "paused"]
"""Who fails over: an operator's command, the pair by itself, or a command while the pair's
automatic failover is paused for the drill.
"""

LINES_MAX: Final = 2_000_000
SILENT: Final = "silent"  # the `state` in a sample of a server that did not respond
AUTOMATIC: Final = "automatic"  # the mark of an action that a replica took by itself
READER: Final = "reads"  # the `who` in a sample that records a test read of the drill's topic
READ: Final = "read"  # the `state` of such a sample if the read succeeded; else it is the cause


class DrillSafetyCheck(msgspec.Struct, frozen=True):
    """One safety check before anything is broken.

    `name` says what the check wants. `fact` says what was found, and must make sense without the
    name, because a failed check is reported by its fact alone.
    """

    name: str
    ok: bool
    fact: str


class HostClock(msgspec.Struct, frozen=True):
    """By how much a replica's clock is ahead of the ledger's, as measured before the drill.

    `ahead_ms` is negative for a clock that is behind. It is exact to ± `error_ms`, which is half
    the round trip of the measurement.
    """

    ahead_ms: int = 0
    error_ms: int = 0


class DrillRun(msgspec.Struct, frozen=True, kw_only=True):
    """Plan and settings of a drill, and the roles before it."""

    drill: str  # its name in the catalogue
    run: str  # the name of this run's directory
    cluster: str
    pair: str  # the broker name
    where: str  # "laptop" for a local cluster of `broker-trio up`, "fleet" for real hosts
    begun_ms: int
    topic: str
    nameservers: list[str]
    replicas: dict[str, str]  # NAME/ID to address, at the beginning
    master: str  # NAME/ID
    slave: str
    learner: str = ""  # a third replica, if it would step in for one of the others
    proxies: list[str] = []  # addresses, if the drill sends through them
    pair_address: str = ""  # the floating or balancer address, if the drill sends through it
    mode: str = ""  # the pair's replication: sync or async
    flush: str = ""  # the replicas' flushDiskType
    versions: dict[str, str] = {}
    config: dict[str, str] = {}  # a fingerprint of each replica's settings
    clocks: dict[str, HostClock] = {}  # by NAME/ID; releases before 0.13.0 measured none
    rate: float = 0.0  # test messages a second
    timeout_s: float = 0.0  # of one send
    attempts: int = 1  # how often the client may try each send
    steady_s: float = 0.0  # how long sends must succeed before the fault is injected
    human: bool = False  # a practice drill: an operator must find the fault and recover the pair
    beside: list[str] = []  # replicas of other pairs on the same hosts, which the fault hits too
    revert_s: float = 0.0  # seconds until the fault is reverted even if the drill dies
    lost_max: int = 0  # acknowledged messages that may be lost without failing the drill
    # the safety checks before the drill
    safety_checks: list[DrillSafetyCheck] = msgspec.field(default_factory=list, name="guards")
    failover_mode: DrillMode = msgspec.field(default="manual", name="takeover")
    # each replica, as master, may decide to acknowledge with one copy
    may_degrade: bool = msgspec.field(default=False, name="goes_on_alone")
    steps: tuple[Step, ...] = ()  # the catalogue's steps, adapted to `failover_mode`


class DrillMark(msgspec.Struct, frozen=True, kw_only=True):
    """A mark of a drill, such as `fault`, `promoted` or `healed`.

    The mark of a step that failed has the prefix `not_`, as in `not_promoted`. Two marks use
    further fields. The mark `hit` says that a fault has taken effect on another host, at
    `by_host_ms`: that host's timestamp, converted to the ledger's clock. The mark `automatic` says
    that the replica `who` took the failover action `text` by itself, because of `cause`. If it did
    not act in time, the mark is `not_decided`.
    """

    at_ms: int
    name: str
    text: str = ""
    by_host_ms: int = 0
    who: str = ""
    cause: str = ""


class StatusSample(msgspec.Struct, frozen=True, kw_only=True):
    """The state of one replica or nameserver at one poll, or the result of one test read.

    `state` is a replica's `PairState`, "up" for a nameserver, or "silent" without a response. The
    fields from `epoch` to `obstacle` are set only for a replica.
    """

    at_ms: int
    who: str  # NAME/ID, or a nameserver's address
    state: str
    epoch: int = 0  # the highest that the replica has accepted
    end: int = 0  # of its commit log
    durable: int = 0  # the end of the flushed part of that log
    members: int = 0  # the number of replicas that count as in sync
    min: int = 0  # the copies that an acknowledgement needs
    lease_ms: int = 0  # time left of a master's permission to accept sends
    # Each epoch's number and first offset in the log. Empty unless this list has changed since the
    # replica's previous sample.
    epochs: list[tuple[int, int]] = []
    obstacle: str = ""  # with automatic failover: what keeps the replica from its next action
    shows: str = ""  # of a nameserver: the master's address
    forgot: bool = False  # of a nameserver: it has lost its records of who is each pair's master


class Alert(msgspec.Struct, frozen=True, kw_only=True):
    """An alert that began to fire, or ended."""

    at_ms: int
    name: str
    severity: str
    firing: bool


class FloodSample(msgspec.Struct, frozen=True, kw_only=True):
    """The sends of the flood that the master has stored and refused since the flood began."""

    at_ms: int
    stored: int
    refused: int


def fault_ms(marks: Sequence[DrillMark]) -> int | None:
    """Return the time of the first fault, or None if there was none.

    The time that the affected host reported is used if it lies between the marks `fault` and `hit`.
    Otherwise the time is that of `fault`, which is written just before the injection.
    """
    noted = first_mark(marks, "fault")
    hit = next((mark for mark in marks if mark.name == "hit"), None)
    if noted is not None and hit is not None and noted <= hit.by_host_ms <= hit.at_ms:
        return hit.by_host_ms
    return noted


def first_mark(marks: Iterable[DrillMark], name: str, since_ms: int = 0) -> int | None:
    """The time of the first mark of this name."""
    return next((m.at_ms for m in marks if m.name == name and m.at_ms >= since_ms), None)


def whom(step: Step, run: DrillRun) -> list[str]:
    """The targets of a step: replicas as NAME/ID, nameservers by their addresses."""
    return {
        "": [], "master": [run.master], "slave": [run.slave], "learner": [run.learner],
        "last": run.nameservers[-1:], "others": run.nameservers[1:], "all": run.nameservers,
        "proxy": run.proxies[-1:],
    }[step.whom]  # fmt: skip


def find_hit_servers(faults: Iterable[Step], run: DrillRun) -> set[str]:
    """The targets of these faults, and the nameservers that lose their host with them."""
    hit = set[str]()
    for step in faults:
        targets = whom(step, run)
        hit.update(targets)
        if step.do in {"poweroff", "isolate"}:
            hosts = {run.replicas[who].rpartition(":")[0] for who in targets}
            hit.update(one for one in run.nameservers if one.rpartition(":")[0] in hosts)
    return hit


def lines_of(items: Iterable[msgspec.Struct]) -> bytes:
    """The records as JSON, one a line."""
    return b"".join(msgspec.json.encode(item) + b"\n" for item in items)


def marks_in(data: bytes) -> list[DrillMark]:
    """The marks of a file, without a half-written last line."""
    return [msgspec.json.decode(line, type=DrillMark) for line in _split_complete_lines(data)]


def samples_in(data: bytes) -> list[StatusSample]:
    """The samples of a file, as `marks_in`."""
    return [msgspec.json.decode(line, type=StatusSample) for line in _split_complete_lines(data)]


def alerts_in(data: bytes) -> list[Alert]:
    """The alerts of a file, as `marks_in`."""
    return [msgspec.json.decode(line, type=Alert) for line in _split_complete_lines(data)]


def flood_in(data: bytes) -> list[FloodSample]:
    """The flood's samples of a file, as `marks_in`."""
    return [msgspec.json.decode(line, type=FloodSample) for line in _split_complete_lines(data)]


def _split_complete_lines(data: bytes) -> list[bytes]:
    lines = data.split(b"\n")[:-1]
    assert len(lines) <= LINES_MAX, "a drill has thousands of lines"
    return [line for line in lines if line.strip()]
