# Written by `python -m grafana.src`: change grafana/src instead.
groups:
  - name: backups
    interval: 15s
    rules:
      - alert: BackupTooOld
        expr: "(time() - max by (cluster, broker_name) (brokertrio_backup_timestamp_seconds) > min by (cluster, broker_name) (brokertrio_backup_max_age_seconds)) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"BackupTooOld\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "Broker {{ $labels.broker_name }} in {{ $labels.cluster }} has no recent backup"
          description: "Its newest scheduled backup is older than broker_backup_max_age_hours, or there is none."
          next: "broker-trio pair status {{ $labels.broker_name | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.site"
          dashboard: bt-backups
          panel: "Age of the newest scheduled backup"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-backups?viewPanel=686382{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook BackupTooOld
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}BackupTooOld{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: BackupBehind
        expr: "(min by (cluster, broker_name) (timestamp(brokertrio_backup_shipped_timestamp_seconds) - brokertrio_backup_shipped_timestamp_seconds) > 90) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"BackupBehind\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The bucket has no recent backup of {{ $labels.broker_name }} in {{ $labels.cluster }}"
          description: "Its newest backup there is too old, or none was seen."
          next: "broker-trio pair status {{ $labels.broker_name | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.site"
          dashboard: bt-backups
          panel: "Age of the bucket's newest backup"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-backups?viewPanel=563998{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook BackupBehind
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}BackupBehind{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: BackupUpkeepFailing
        expr: "(max by (cluster, broker_name) (brokertrio_backup_upkeep_failing) > 0) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"BackupUpkeepFailing\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 90m
        labels: {severity: ticket}
        annotations:
          summary: "Backups of {{ $labels.broker_name }} in {{ $labels.cluster }} fail their audit or do not expire"
          description: "The hourly audit or expiry in the bucket has failed, though new backups may arrive."
          next: "broker-trio pair status {{ $labels.broker_name | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.site"
          dashboard: bt-backups
          panel: "Problems of stored backups"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-backups?viewPanel=904804{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook BackupUpkeepFailing
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}BackupUpkeepFailing{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: RestoreDrillFailed
        expr: "(max by (cluster, broker_name) (brokertrio_restore_drill_failure_timestamp_seconds) > max by (cluster, broker_name) (brokertrio_restore_drill_success_timestamp_seconds)) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"RestoreDrillFailed\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "The restore drill of {{ $labels.broker_name }} in {{ $labels.cluster }} has failed"
          description: "Its newest backup could not be restored and read back."
          next: "broker-trio pair status {{ $labels.broker_name | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.backup -e pair={{ $labels.broker_name | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          dashboard: bt-backups
          panel: "Failed restore drills"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-backups?viewPanel=117055{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook RestoreDrillFailed
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}RestoreDrillFailed{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
      - alert: RestoreProofOld
        expr: "(min by (cluster, broker_name) (timestamp(brokertrio_restore_drill_success_timestamp_seconds) - brokertrio_restore_drill_success_timestamp_seconds) > min by (cluster, broker_name) (brokertrio_restore_drill_max_age_seconds > 0)) or NaN * sum without (alertname, alertstate, severity) (ALERTS{alertname=\"RestoreProofOld\",alertstate=\"firing\"}) and on (cluster) (up == 0 and idelta(up[135s]) < 0 or (count_over_time(up[135s]) <= 3) - sum_over_time(up[135s]) == 1)"
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "No restore of {{ $labels.broker_name }} in {{ $labels.cluster }} has passed lately"
          description: "Its last passed restore drill is older than broker_restore_drill_max_age_hours, or there is none."
          next: "broker-trio pair status {{ $labels.broker_name | reReplaceAll \"'\" `'\"'\"'` | reReplaceAll `(?s)^.*[^\\w@%+=:,./-].*$` \"'$0'\" }}"
          playbook: "ansible-playbook -i inventory/mine broker_trio.cluster.site"
          dashboard: bt-backups
          panel: "Time since a restore passed"
          panel_url: "{{ with $externalLabels.grafana }}{{ . }}/d/bt-backups?viewPanel=876337{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}{{ end }}"
          runbook: broker-trio runbook RestoreProofOld
          runbook_url: "{{ with $externalLabels.runbooks }}{{ . }}RestoreProofOld{{ end }}"
          symptoms: broker-trio runbook Symptoms
          symptoms_url: "{{ with $externalLabels.runbooks }}{{ . }}Symptoms{{ end }}"
