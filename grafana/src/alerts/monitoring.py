"""Alerts on hosts, and on the monitoring itself."""

from grafana.src import limits
from grafana.src.alerts.alert import BROKER_2, NAMESERVER, PAIR, PLAY, AlertRule
from grafana.src.scrapes import INTERVAL_MAX_S

HOST = 'cluster="c",host="h",instance="h:9100",job="node"'
PROMETHEUS = 'instance="m",job="monitors"'
SCRAPES = 'up{node_type=~"broker|nameserver"}[10m]'
MONITORING = (
    AlertRule(
        name="HostDown",
        severity="ticket",
        expr='up{job="node"} == 0',
        wait="30s",
        summary="Host {{ $labels.host }} of {{ $labels.cluster }} does not answer",
        description="Its node exporter cannot be scraped: what else is on it is silent for the same reason.",
        dashboard="bt-hosts",
        meaning="The host is off, cut off from the monitor, or its node exporter has ended.",
        affected="Clients of a master on that host, until its slave is promoted. It mutes `TargetMissing` and `NameserverDown` of the same host.",
        steps=[
            "`ping -c 3 HOST` and its console: off, or cut off?",
            "`broker-trio doctor` says what else does not answer.",
            PAIR,
        ],
        checked_at="2m",
        fires=[{f"up{{{HOST}}}": "1x2 0x20"}],
        silent={f"up{{{HOST}}}": "1x2 0 1x20"},
    ),
    AlertRule(
        name="MemoryNearLimit",
        severity="ticket",
        expr=f"1 - node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes > {limits.MEMORY_RATIO}",
        wait="5m",
        summary="Host {{ $labels.host }} of {{ $labels.cluster }} runs out of memory",
        description="{{ $value | humanizePercentage }} of it are in use, caches not counted.",
        dashboard="bt-hosts",
        meaning="Little memory is left: the page cache that readers of old messages live on is gone first.",
        affected="Nobody yet. When it is used up the kernel ends a process, and a broker that is swapped out misses its lease.",
        steps=[
            "`ps -eo rss,comm --sort -rss | head` on the host: who has it?",
            "A broker: *Memory* on its dashboard. It grows with connections, topics and groups; `broker-trio client list` shows who is new.",
        ],
        checked_at="8m",
        fires=[
            {
                f"node_memory_MemAvailable_bytes{{{HOST}}}": "10x60",
                f"node_memory_MemTotal_bytes{{{HOST}}}": "100x60",
            }
        ],
        silent={
            f"node_memory_MemAvailable_bytes{{{HOST}}}": "30x60",
            f"node_memory_MemTotal_bytes{{{HOST}}}": "100x60",
        },
    ),
    AlertRule(
        name="TargetMissing",
        severity="ticket",
        expr="up == 0",
        wait="1m",
        summary="{{ $labels.job }} at {{ $labels.instance }} does not answer its scrape",
        description="What it would tell is not known.",
        meaning="A process, a host or the way to it is gone.",
        affected="You: its figures are missing.",
        steps=[
            "`broker-trio doctor`",
            "`broker-trio doctor --host` on its host: does the program answer there? Then it is the way.",
        ],
        checked_at="3m",
        fires=[{f'up{{{BROKER_2},job="broker-trio"}}': "0x20"}],
        silent={f'up{{{BROKER_2},job="broker-trio"}}': "1x20"},
    ),
    AlertRule(
        name="ScrapeIntervalTooLong",
        severity="ticket",
        # A new target has few samples too, but none in the ten minutes before.
        expr=f"max by (cluster, job) (count_over_time({SCRAPES}) and count_over_time({SCRAPES} offset 10m)) < {600 // INTERVAL_MAX_S}",
        wait="15m",
        summary="Job {{ $labels.job }} scrapes {{ $labels.cluster }} less than once a minute",
        description="{{ $value }} scrapes in ten minutes are too few: alerts on refused and failed sends cannot fire.",
        meaning="The job's `scrape_interval` is longer than a minute, so the ranges of alerts do not always hold the two samples that a rate needs.",
        affected="You: producers can be refused without a page.",
        steps=[
            "`grep -n -e job_name -e scrape_interval /etc/prometheus/prometheus.yml` on the monitor shows the intervals; a job without its own has the global one.",
            f"Set it to `1m` or less and reload Prometheus. Where the playbooks wrote the file, set `prometheus_scrape_interval` in the inventory and run `{PLAY}site.yml`.",
        ],
        checked_at="28m",
        fires=[{f'up{{{BROKER_2},job="broker-trio"}}': " ".join(["1 _x7"] * 16)}],
        silent={f'up{{{BROKER_2},job="broker-trio"}}': " ".join(["1 _x3"] * 32)},
    ),
    AlertRule(
        name="ConfigReloadFailed",
        severity="ticket",
        expr="prometheus_config_last_reload_successful == 0",
        wait="5m",
        summary="Prometheus {{ $labels.instance }} runs with old rules",
        description="Its last reload of the configuration failed.",
        meaning="The files on its host do not parse.",
        affected="You: new rules are not in force.",
        steps=[
            "`promtool check config /etc/prometheus/prometheus.yml` on its host names the file and the line.",
            "Mend it, and reload: `systemctl reload prometheus`.",
        ],
        checked_at="8m",
        fires=[{f"prometheus_config_last_reload_successful{{{PROMETHEUS}}}": "0x60"}],
        silent={f"prometheus_config_last_reload_successful{{{PROMETHEUS}}}": "1x60"},
    ),
    AlertRule(
        name="RuleEvalFailing",
        severity="ticket",
        expr="increase(prometheus_rule_evaluation_failures_total[5m]) > 0",
        wait="5m",
        summary="Prometheus {{ $labels.instance }} cannot evaluate a rule",
        description="Group {{ $labels.rule_group }} failed {{ $value | humanize }} times: its alerts are blind.",
        meaning="An expression fails at run time, mostly a many-to-many match.",
        affected="You: those alerts cannot fire.",
        steps=[
            "`promtool query instant http://MONITOR:9090 'increase(prometheus_rule_evaluation_failures_total[10m]) > 0'` on its host names the group, `journalctl -u prometheus -g 'rule failed'` the rule and why.",
            "Mend that rule, or take it out, and reload: `systemctl reload prometheus`.",
        ],
        checked_at="12m",
        fires=[
            {f'prometheus_rule_evaluation_failures_total{{{PROMETHEUS},rule_group="g"}}': "0+1x60"}
        ],
        silent={
            f'prometheus_rule_evaluation_failures_total{{{PROMETHEUS},rule_group="g"}}': "4x60"
        },
    ),
    AlertRule(
        name="AlertmanagerUnreachable",
        severity="ticket",
        expr="prometheus_notifications_alertmanagers_discovered < 1 or rate(prometheus_notifications_errors_total[5m]) > 0",
        wait="5m",
        summary="Prometheus {{ $labels.instance }} does not reach an Alertmanager",
        description="Alerts fire and reach nobody.",
        meaning="No Alertmanager is configured, or one of them does not take alerts.",
        affected="Everybody who would be paged.",
        steps=[
            "`amtool cluster show --alertmanager.url=http://MONITOR:9093` on its host: does it answer? `systemctl status prometheus-alertmanager` says why not.",
            "`grep -A 4 alertmanagers /etc/prometheus/prometheus.yml` on the monitor: where does it send?",
        ],
        checked_at=["8m", "12m", "8m"],
        fires=[
            {f"prometheus_notifications_alertmanagers_discovered{{{PROMETHEUS}}}": "0x60"},
            {
                f"prometheus_notifications_alertmanagers_discovered{{{PROMETHEUS}}}": "1x60",
                f'prometheus_notifications_errors_total{{{PROMETHEUS},alertmanager="x"}}': "0+1x60",
            },
        ],
        silent={f"prometheus_notifications_alertmanagers_discovered{{{PROMETHEUS}}}": "1x60"},
    ),
    AlertRule(
        name="FirewallGone",
        severity="ticket",
        expr=f"time() - brokertrio_firewall_seen_timestamp_seconds > {limits.FIREWALL_AGE_S}",
        wait="1m",
        summary="The ports of host {{ $labels.host }} of {{ $labels.cluster }} are open to everybody",
        description="For {{ $value | humanizeDuration }} nobody has seen the table that closes them.",
        dashboard="bt-hosts",
        meaning="Another ruleset flushed the table, and what loads it again within seconds does not run, or is refused by the kernel.",
        affected="Nobody yet. Without accounts and TLS everybody who reaches the host may read, write and delete.",
        steps=[
            f"`systemctl status broker-trio-firewall` there says why not; starting that unit again loads the table, as `{PLAY}hosts.yml` does, and touches no other rule.",
            "`broker-trio client list` shows who is connected: a stranger among them?",
            "It is not wanted there: `base_firewall: false` in the inventory, then `hosts.yml`.",
        ],
        checked_at="4m",
        fires=[{f"brokertrio_firewall_seen_timestamp_seconds{{{HOST}}}": "0x60"}],
        silent={f"brokertrio_firewall_seen_timestamp_seconds{{{HOST}}}": "0+15x60"},
    ),
    AlertRule(
        name="ClockSkew",
        severity="ticket",
        # node_timex_offset_seconds never shows it: the kernel keeps that within half a second.
        expr=f"node_timex_maxerror_seconds > {limits.CLOCK_ERROR_S} or abs(node_time_seconds - timestamp(node_time_seconds)) > {limits.CLOCK_S}",
        wait="5m",
        summary="The clock of {{ $labels.instance }} may be {{ $value | humanizeDuration }} off",
        description="Nobody sets it any more, or it differs from the monitor's. Store times, delays and ages are wrong by as much; leases are not: they use the monotonic clock.",
        meaning="The host has no time daemon that works: the kernel counts how far off the clock may be since it was last set, up to 16 s. Or it is set to another time than the monitor's; all hosts at once: then look at the monitor's.",
        affected="Delayed messages, searches by time, ages.",
        steps=[
            "`broker-trio doctor --host` there: does anybody keep its clock right?",
            "`timedatectl status` there: the time, and is it synchronized? Without a time daemon: start one (systemd-timesyncd, chrony).",
        ],
        checked_at="8m",
        fires=[
            {f"node_timex_maxerror_seconds{{{HOST}}}": "16x60"},
            {f"node_time_seconds{{{HOST}}}": "0.7+15x60"},
        ],
        silent={
            f"node_timex_maxerror_seconds{{{HOST}}}": "1.1x60",
            f"node_time_seconds{{{HOST}}}": "0.2+15x60",
        },
    ),
    AlertRule(
        name="Watchdog",
        severity="info",
        expr="vector(1)",
        summary="Monitoring works",
        description="Always fires: when it stops, alerts do not reach you.",
        meaning="Nothing is wrong. An external dead man's switch should miss it.",
        affected="Nobody.",
        steps=[
            "Nothing to do. `amtool alert query alertname=Watchdog --alertmanager.url=http://MONITOR:9093` on the monitor says whether it gets as far as the Alertmanager.",
        ],
        checked_at="30s",
        fires=[{f'up{{{NAMESERVER},job="broker-trio"}}': "1x4"}],
        silent=None,
    ),
)
