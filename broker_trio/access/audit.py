"""Counts the gate's decisions, notes the gaps, and writes the audit log.

    audit.changed   each administrative change, with its outcome
    audit.refused   the first refusal of an account at an address, then one line a minute

Unauthenticated clients choose the names here, so every table and every text has a limit.
"""

from collections import Counter
from collections.abc import Sequence
from typing import Final, Literal, final

import structlog

from broker_trio.access.judge import RESOURCE_CHARS_MAX
from broker_trio.access.table import DAY_MS
from broker_trio.model.access.account import CLUSTER_USER, NAME_CHARS_MAX
from broker_trio.model.access.policy import Need
from broker_trio.model.addresses import host_of
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.remoting.dispatch import Request, Response
from broker_trio.runtime.seams import Clock
from broker_trio.wire.access.reports import AccessGap
from broker_trio.wire.access.signing import BY

FailureCause = Literal["account", "signature", "right", "plaintext"]

GAPS_MAX: Final = 1_000
REFUSED_MAX: Final = 200  # accounts and addresses with lines of their own; the others share one
REPEAT_S: Final = 60.0
NAMES_MAX: Final = 20  # in one line
NAMING_FIELDS: Final = (
    "username",
    "subject",
    "resource",
    "topic",
    "brokerName",
    "namespace",
    "key",
)

log = structlog.get_logger("audit")


@final
class AccessAudit:
    """`results`, `failures` and `old_secrets` are the counters of the metrics."""

    def __init__(self, clock: Clock) -> None:
        self.results = {"ok": 0, "anonymous": 0, "gap": 0, "refused": 0}
        self.failures = {"account": 0, "signature": 0, "right": 0, "plaintext": 0}
        self.old_secrets: Counter[str] = Counter()
        self.since_ms = clock.wall_ms()
        self._clock = clock
        self._gaps: dict[tuple[str, str, str, str], AccessGap] = {}  # the latest is the last
        self._refused: dict[tuple[str, str], tuple[float, int, AccessGap]] = {}

    def gaps(self) -> list[AccessGap]:
        """Those of the last day."""
        since_ms = self._clock.wall_ms() - DAY_MS
        return [gap for gap in self._gaps.values() if gap.last_ms > since_ms]

    def failed(
        self, user: str, peer: str, cause: FailureCause, need: Need | None, count: int = 1
    ) -> AccessGap:
        """Note requests that `enforcing` refuses."""
        self.failures[cause] += count
        user = user[:NAME_CHARS_MAX]
        action = "|".join(need.actions) if need else ""
        resource = need.resource[:RESOURCE_CHARS_MAX] if need else ""
        key = (user, action, resource, cause)
        gap = self._gaps.pop(key, None)
        if len(self._gaps) >= GAPS_MAX:
            del self._gaps[next(iter(self._gaps))]
        gap = gap or AccessGap(user=user, action=action, resource=resource, cause=cause)
        gap.count, gap.address, gap.last_ms = gap.count + count, peer, self._clock.wall_ms()
        self._gaps[key] = gap
        return gap

    def refused(self, gap: AccessGap) -> None:
        """Count and log that the last request of this gap was not served."""
        self.results["refused"] += 1
        key = (gap.user, host_of(gap.address))
        if key not in self._refused and len(self._refused) >= REFUSED_MAX:
            key = ("(others)", "(others)")
        if key in self._refused:
            logged_at, unlogged, _ = self._refused[key]
            self._refused[key] = (logged_at, unlogged + 1, gap)
        else:
            self._say(key, 1, gap)

    def repeat(self) -> None:
        """Write the lines that have waited for a minute."""
        for key, (logged_at, unlogged, gap) in list(self._refused.items()):
            if self._clock.monotonic() - logged_at >= REPEAT_S:
                del self._refused[key]
                if unlogged:
                    self._say(key, unlogged, gap)

    def _say(self, key: tuple[str, str], count: int, gap: AccessGap) -> None:
        self._refused[key] = (self._clock.monotonic(), 0, gap)
        what = {"cause": gap.cause, "action": gap.action, "resource": gap.resource}
        log.warning("audit.refused", user=key[0], peer=key[1], count=count, **what)


def log_change(
    request: Request, user: str, needs: Sequence[Need], response: Response | None
) -> None:
    """Write the line of an administrative change; no `response`: its sender left before the end."""
    ext, session = request.command.ext, request.session
    names = [need.resource for need in needs if need.actions]
    names += [f"{field}={ext[field]}" for field in NAMING_FIELDS if field in ext]
    if len(names) > NAMES_MAX:
        names[NAMES_MAX:] = [f"and {len(names) - NAMES_MAX} more"]
    claimed = {}
    if user == CLUSTER_USER and BY in ext:  # a tool with the cluster secret names its operator
        claimed["by_unproven"] = str(ext[BY])[:NAME_CHARS_MAX]
    log.info(
        "audit.changed",
        user=user,
        peer=session.peer_address,
        tls=session.is_tls,
        request=RequestCode(request.command.code).name,
        names=" ".join(name[:RESOURCE_CHARS_MAX] for name in names),
        outcome="unknown" if response is None else ResponseCode(response.code).name,
        **claimed,
    )
