"""Reports for `doctor` the TLS certificates that expire soon, with the alerts' thresholds.

`broker-trio doctor` checks a running cluster, and prints a `Finding` for each result: its level,
the check's name, the server, a text and advice. Each server reports in `tls_expiries_s` when its
own certificate ("server") and its issuer ("ca") expire. These times are compared with the servers'
clocks, not with this host's.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from broker_trio.model.certificate import RENEW, ROTATE_CA
from broker_trio.ops.doctor.cluster_facts import ClusterSeen
from broker_trio.ops.doctor.findings import Finding

DAY_S: Final = 86_400
WARN_DAYS: Final = 30
FAIL_DAYS: Final = 3


def certificates(seen: ClusterSeen) -> Iterator[Finding]:
    """Check when each certificate expires. Servers without TLS report none."""
    named = [(each.address, each.facts) for each in seen.nameservers]
    named += [(each.label, each.facts) for each in seen.brokers]
    now_s = 0
    for label, facts in named:
        if facts is not None:
            now_s = facts.wall_ms // 1_000
            yield from _judge_expiries(label, facts.tls_expiries_s, now_s)
    # Only a nameserver that sent its facts lists proxies, so the time is known.
    for view, _ in seen.proxies:
        if not view.is_silent:
            yield from _judge_expiries(f"proxy {view.name}", view.tls_expiries_s, now_s)


def _judge_expiries(label: str, expiries_s: Mapping[str, int], now_s: int) -> Iterator[Finding]:
    for role, expiry_s in expiries_s.items():
        left_s = expiry_s - now_s
        whose = "its CA" if role == "ca" else "its certificate"
        advice = ROTATE_CA if role == "ca" else RENEW
        text = f"{whose} {_expiry_text(left_s)}"
        if left_s < FAIL_DAYS * DAY_S:
            yield Finding("fail", "certificate", label, text, advice)
        elif left_s < WARN_DAYS * DAY_S:
            yield Finding("warn", "certificate", label, text, advice)
        else:
            yield Finding("ok", "certificate", label, text)


def _expiry_text(left_s: int) -> str:
    if left_s <= 0:
        return "has expired: clients that verify it cannot connect"
    if left_s < FAIL_DAYS * DAY_S:
        return f"expires in {left_s // 3_600} h"
    return f"expires in {left_s // DAY_S} days"
