"""Defines the alerts on backups that fall behind, and on backups that no restore has proven.

A broker has up to two kinds of backup. A timer writes scheduled backups into a directory, and the
unit `broker-trio-ship@` keeps uploading the commit log to an S3 bucket. Its hourly *upkeep*
audits the bucket and deletes expired backups. A restore drill is a third job. The hosts of both
replicas may report these jobs, so the rules take the best of the two, except for failures.

Each `AlertRule` becomes a Prometheus rule, a runbook, and promtool tests with the series `fires`
and `silent`. Their clock starts at 0 and ticks every 15 s, so the timestamp "0x300" keeps aging,
while "0+15x300" stays fresh.
"""

from typing import Final

from grafana.src.alerts.alert import PLAY, AlertRule

HOST = 'cluster="c",host="h",instance="h:9100",job="node",broker_name="a"'
OTHER_HOST = 'cluster="c",host="g",instance="g:9100",job="node",broker_name="a"'
BACKUP = f'{HOST},replica="2"'
OTHER_BACKUP = f'{OTHER_HOST},replica="1"'

SHIPPED = "brokertrio_backup_shipped_timestamp_seconds"
PASSED = "brokertrio_restore_drill_success_timestamp_seconds"
FAILED = "brokertrio_restore_drill_failure_timestamp_seconds"
PROOF_AGE_MAX = "brokertrio_restore_drill_max_age_seconds"
UPKEEP = "brokertrio_backup_upkeep_failing"
BUCKET_AGE_S: Final = 90

BACKUPS: Final = (
    AlertRule(
        name="BackupTooOld",
        severity="ticket",
        # Either replica may have taken the newest backup.
        expr="time() - max by (cluster, broker_name) (brokertrio_backup_timestamp_seconds) > min by (cluster, broker_name) (brokertrio_backup_max_age_seconds)",
        wait="1h",  # The host with the newest backup may be rebooting, or the first one may be running.
        summary="Broker {{ $labels.broker_name }} in {{ $labels.cluster }} has no recent backup",
        description="Its newest scheduled backup is older than broker_backup_max_age_hours, or there is none.",
        dashboard="bt-backups",
        panel="Age of the newest scheduled backup",
        meaning="Scheduled backups fail or do not start, or the host that has the newest one is down. The alert also fires if `broker_backup_schedule` is less frequent than `broker_backup_max_age_hours`.",
        affected="None yet. If both stores are lost, so is everything since the last backup.",
        steps=[
            "`journalctl -u broker-trio-backup@INSTANCE -n 20` on the host of each replica shows the error.",
            "`broker-trio pair status broker-a` names the slave, which takes the backup. The master does while no slave is in sync.",
            f"If the journal has no recent run, `{PLAY}site` starts the timer again.",
        ],
        remedy="Fix the cause, usually a full or missing volume. A failed backup is retried every five minutes.",
        if_that_fails=f"Take a backup to your Ansible host with `{PLAY}backup`. That does not resolve the alert.",
        checked_at="70m",
        fires=[
            {
                f"brokertrio_backup_timestamp_seconds{{{BACKUP}}}": "0x300",
                f"brokertrio_backup_max_age_seconds{{{BACKUP}}}": "300x300",
            }
        ],
        silent={
            f"brokertrio_backup_timestamp_seconds{{{BACKUP}}}": "0x300",
            f"brokertrio_backup_timestamp_seconds{{{OTHER_BACKUP}}}": "0+15x300",
            f"brokertrio_backup_max_age_seconds{{{BACKUP}}}": "300x300",
        },
    ),
    AlertRule(
        name="BackupBehind",
        severity="ticket",
        expr=f"min by (cluster, broker_name) (timestamp({SHIPPED}) - {SHIPPED}) > {BUCKET_AGE_S}",
        wait="5m",
        summary="The bucket has no recent backup of {{ $labels.broker_name }} in {{ $labels.cluster }}",
        description="Its newest backup there is too old, or none was seen.",
        dashboard="bt-backups",
        panel="Age of the bucket's newest backup",
        meaning="The newest backup is over 90 s old, because uploads fail or are slower than the producers. The first upload of a large store raises this alert too.",
        affected="None yet. If the site is lost, so is everything since the newest backup.",
        steps=[
            "`broker-trio pair status broker-a` shows whether the pair runs, and on which hosts.",
            "On both hosts, the journal of the unit `broker-trio-ship@INSTANCE` says why each upload failed.",
            "If none fails, compare the panels *Log not in the bucket* and *Uploads*.",
        ],
        remedy=f"Fix the cause, such as the bucket's quota or the network. Correct a wrong access key in the inventory, and run `{PLAY}site`, which also starts a stopped unit.",
        checked_at="8m",
        fires=[{f"{SHIPPED}{{{BACKUP}}}": "0x60"}],
        silent={f"{SHIPPED}{{{BACKUP}}}": "0x60", f"{SHIPPED}{{{OTHER_BACKUP}}}": "-80+15x60"},
    ),
    AlertRule(
        name="BackupUpkeepFailing",
        severity="ticket",
        expr=f"max by (cluster, broker_name) ({UPKEEP}) > 0",
        wait="90m",  # The upkeep runs hourly, so it has failed twice.
        summary="Backups of {{ $labels.broker_name }} in {{ $labels.cluster }} fail their audit or do not expire",
        description="The hourly audit or expiry in the bucket has failed, though new backups may arrive.",
        dashboard="bt-backups",
        panel="Problems of stored backups",
        meaning="The bucket refuses to delete or to read objects, or it has lost a piece of the log that this replica cannot upload again.",
        affected="None yet. The bucket grows without limit, or a recovery would lose the messages of that piece.",
        steps=[
            "`broker-trio pair status broker-a` names the slave. On its host, the journal of the unit `broker-trio-ship@INSTANCE` has the cause.",
            f"`{PLAY}site` tries the bucket, and names any missing permission.",
        ],
        remedy="Add that permission to the access key. If a piece is lost, set a new `prefix`, to which the whole log is uploaded. The next hourly audit resolves the alert.",
        checked_at="100m",
        fires=[{f"{UPKEEP}{{{BACKUP}}}": "1x420", f"{UPKEEP}{{{OTHER_BACKUP}}}": "0x420"}],
        silent={f"{UPKEEP}{{{BACKUP}}}": "1x240 0x180"},
    ),
    AlertRule(
        name="RestoreDrillFailed",
        severity="ticket",
        # A later pass on the other replica's host ends it.
        expr=f"max by (cluster, broker_name) ({FAILED}) > max by (cluster, broker_name) ({PASSED})",
        wait="15m",  # That host may be rebooting.
        summary="The restore drill of {{ $labels.broker_name }} in {{ $labels.cluster }} has failed",
        description="Its newest backup could not be restored and read back.",
        dashboard="bt-backups",
        panel="Failed restore drills",
        meaning="The backup is damaged, missing or out of reach, or the drill had too little disk space or time.",
        affected="None yet. A real restore may fail in the same way.",
        steps=[
            "`broker-trio pair status broker-a` names the slave. On its host, the journal of the unit `broker-trio-restore-drill@INSTANCE` has the report of a scheduled drill.",
            "If space was short, set `broker_restore_drill_dir` to a larger disk.",
            f"If the backup is damaged, first take a good one with `{PLAY}backup -e pair=broker-a`. Later backups may share the damaged file, so give them a new directory, or a new prefix in the bucket.",
        ],
        remedy=f"Fix the cause, and run `{PLAY}restore_drill -e pair=broker-a`.",
        checked_at="20m",
        fires=[{f"{FAILED}{{{HOST}}}": "20x90", f"{PASSED}{{{HOST}}}": "10x90"}],
        silent={
            f"{FAILED}{{{HOST}}}": "20x90",
            f"{PASSED}{{{HOST}}}": "10x90",
            f"{PASSED}{{{OTHER_HOST}}}": "30x90",
        },
    ),
    AlertRule(
        name="RestoreProofOld",
        severity="ticket",
        expr=f"min by (cluster, broker_name) (timestamp({PASSED}) - {PASSED}) > min by (cluster, broker_name) ({PROOF_AGE_MAX} > 0)",
        wait="1h",  # The first drill may still be running.
        summary="No restore of {{ $labels.broker_name }} in {{ $labels.cluster }} has passed lately",
        description="Its last passed restore drill is older than broker_restore_drill_max_age_hours, or there is none.",
        dashboard="bt-backups",
        panel="Time since a restore passed",
        meaning="Scheduled restore drills fail, are killed or do not start, or `broker_restore_drill_schedule` is less frequent than `broker_restore_drill_max_age_hours`.",
        affected="None yet, but nothing shows that today's backups can be restored.",
        steps=[
            "`broker-trio pair status broker-a` shows whether the pair has a slave. A master's host runs no scheduled drill.",
            f"`{PLAY}site` starts a stopped timer again.",
        ],
        remedy=f"Run `{PLAY}restore_drill -e pair=broker-a`, and fix what it reports.",
        checked_at="70m",
        fires=[{f"{PASSED}{{{HOST}}}": "0x300", f"{PROOF_AGE_MAX}{{{HOST}}}": "300x300"}],
        silent={f"{PASSED}{{{HOST}}}": "0x300", f"{PROOF_AGE_MAX}{{{HOST}}}": "0x300"},
    ),
)
