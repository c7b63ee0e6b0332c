"""Defines the alerts on damaged files in a broker's store, with their runbooks.

The alerts on losses and repairs compare timestamps instead of watching a counter grow. So they also
report what a broker found while it started, before its first scrape.

A broker *verifies* its store in background passes, which read every file and check its checksums.
It repairs damage from the other replica of its master/slave pair. Messages without a good copy are
given up, so that consumers can skip them.

Each `AlertRule` becomes a Prometheus rule, a runbook and promtool tests with the series `fires` and
`silent`. Their clock starts at 0: the timestamp "_ 5x8" is missing at the first scrape and then
says second 5, and "0x8" means never.
"""

from grafana.src.alerts.alert import BROKER, PLAY, AlertRule

DAMAGED = "brokertrio_store_damaged_ranges"
LOST_AT = "brokertrio_store_lost_timestamp_seconds"
REPAIRED_AT = "brokertrio_store_repaired_timestamp_seconds"
OVERDUE_AT = "brokertrio_store_overdue_timestamp_seconds"
LOSS_S = 3_600
REPAIR_S = 6 * 3_600
LAST = "`broker-trio verify broker-a --last`"
REPLACE = f"To replace the disk, first run `broker-trio verify broker-a`, and go on only if the other replica is verified and has no damage. If this replica is the master, switch over. Swap the disk, keep the old one, and run `{PLAY}rejoin -e pair=broker-a -e rebuild=broker-a/1` for this replica."


def happened_within(timestamp: str, seconds: int) -> str:
    """Return a query for a recent timestamp. A timestamp of 0 means never."""
    return f"time() - ({timestamp} > 0) < {seconds}"


INTEGRITY = (
    AlertRule(
        name="StoreCorruption",
        severity="page",
        expr=f"{DAMAGED} > 0",
        wait="1m",
        summary="Broker {{ $broker }} has damage that it cannot repair",
        description="The other replica may have the only good copy. Do not empty either store.",
        dashboard="bt-broker",
        panel="Unrepaired damage",
        meaning="The disk returned other bytes than the broker wrote, or a file is gone. The repair fails because the other replica is down, or because this disk refuses it. Do not empty either store: the other replica may have the only good copy.",
        affected="Consumers of this replica stall at the damaged messages. Its start may stall too.",
        steps=[
            f"{LAST} lists the messages, and what prevents their repair. If the broker is still starting, `broker-trio doctor --host` on its host says what it waits for.",
            "Start the other replica. The repair then needs no command, even if each has damage in another place. The alert resolves after the next check, which `broker-trio verify broker-a` runs now.",
            "If the disk refuses the repair, `journalctl -u broker-trio-broker@INSTANCE -g 'integrity|scrub|corrupt'` on its host names the file and the error.",
        ],
        remedy="In that case, replace the disk as the end of [StoreRepaired](StoreRepaired.md) describes.",
        if_that_fails="Only if the other replica is lost for good: `broker-trio verify broker-a --give-up --dry-run` shows what would be lost. Run it again without `--dry-run`. If the broker's start stalls, copy the store, and start once with the setting `accept_damage`.",
        checked_at="2m",
        fires=[{f"{DAMAGED}{{{BROKER}}}": "1x12"}],
        silent={f"{DAMAGED}{{{BROKER}}}": "1x2 0x10"},
    ),
    AlertRule(
        name="StoreLostMessages",
        severity="page",
        expr=happened_within(LOST_AT, LOSS_S),
        summary="Broker {{ $broker }} gave up damaged messages",
        description="It found no good copy of them. All other messages are delivered.",
        dashboard="bt-broker",
        panel="Last repair and loss",
        meaning="The same messages were damaged on both replicas, there is no other replica, or an operator gave them up. The alert resolves an hour after the loss.",
        affected="Groups that had not consumed these messages skip them, which raises [MessagesSkipped](MessagesSkipped.md).",
        steps=[
            f"{LAST} lists them by topic, queue and offset.",
            "Keep your backups, and the store's directory `damaged/`, which has the damaged bytes.",
            "The command “topic replay” resends them from a backup: set `--taken-before` to before the loss, and `--since`, or expired messages return too.",
            "Look for more damage with `broker-trio verify broker-a`.",
        ],
        remedy="Have the producers send the listed messages again.",
        if_that_fails="If damage returns, replace the disk as [StoreRepaired](StoreRepaired.md) describes.",
        checked_at="30s",
        fires=[{f"{LOST_AT}{{{BROKER}}}": "_ 5x8"}],
        silent={f"{LOST_AT}{{{BROKER}}}": "0x8"},
    ),
    AlertRule(
        name="StoreRepaired",
        severity="ticket",
        expr=happened_within(REPAIRED_AT, REPAIR_S),
        summary="Broker {{ $broker }} repaired damage in its store",
        description="Its disk may be failing, or something else changes its files.",
        dashboard="bt-broker",
        panel="Last repair and loss",
        meaning="A file was damaged or missing, and was copied from the other replica or rebuilt from the commit log. The drill `corrupt_disk` causes this too. The alert resolves six hours after the last repair.",
        affected="None.",
        steps=[
            f"{LAST} names the files, and what was wrong with them.",
            "For a deleted or truncated file, find the job or the person that did it. For wrong checksums and read errors, check the disk's health.",
        ],
        remedy="Stop that job, or exclude the store from it. Replace a disk that reports errors.",
        if_that_fails=REPLACE,
        checked_at="30s",
        fires=[{f"{REPAIRED_AT}{{{BROKER}}}": "_ 5x8"}],
        silent={f"{REPAIRED_AT}{{{BROKER}}}": "0x8"},
    ),
    AlertRule(
        name="StoreNotVerified",
        severity="ticket",
        expr=f"time() > ({OVERDUE_AT} > 0)",
        wait="1h",
        summary="Broker {{ $broker }} is overdue with verifying its store",
        description="Damage may go unnoticed until the other copy is gone too.",
        dashboard="bt-broker",
        panel="Verification overdue",
        meaning="A broker reads and checks its whole store once in every `store.scrub_interval_s`, by default a day. For two such intervals, no pass of this replica has succeeded: each was unfinished, or left damage that it could not repair. Damage may thus go unnoticed until the other copy is gone too.",
        affected="None yet.",
        steps=[
            f"{LAST} shows for both replicas how far the pass is, and any unrepaired damage. If there is damage, follow [StoreCorruption](StoreCorruption.md).",
            "Otherwise `broker-trio verify broker-a` runs a faster pass on both replicas now.",
        ],
        remedy="If the store is too large to be read in one interval at the rate `store.scrub_bytes_per_s`, raise either setting. With the playbooks, put it into the inventory's `broker_settings`, and run the playbook `broker_trio.cluster.site`.",
        checked_at="62m",
        fires=[{f"{OVERDUE_AT}{{{BROKER}}}": "5x260"}],
        silent={f"{OVERDUE_AT}{{{BROKER}}}": "0x260"},
    ),
)
