"""Records a store's repairs and losses as events of the timeline that `broker-trio events` shows.

The broker registers `record_finding` with its store, which calls it for each finding
(store/integrity/).
"""

from broker_trio.timeline.recorder import record_event
from broker_trio.wire.integrity import DamageFinding


def record_finding(finding: DamageFinding) -> None:
    """Record a repair or a loss as an event.

    `broker-trio verify` lists the lost messages, so the event only counts them.
    """
    where = f"{finding.path} at {finding.position}: {finding.problem}"
    if finding.outcome != "lost":
        record_event("repair", f"{finding.outcome} {where}")
        return
    lost = "1 message" if finding.message_count == 1 else f"{finding.message_count} messages"
    if finding.unnamed_bytes:
        lost += f" and {finding.unnamed_bytes} bytes of unknown ones"
    record_event("loss", f"lost {lost} in {where}")
