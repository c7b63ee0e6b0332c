"""Alerts on a broker: its master, sends, store and process."""

from grafana.src import limits
from grafana.src.alerts.alert import BROKER, BROKER_2, FIRST_ERROR, PAIR, PLAY, AlertRule
from grafana.src.scrapes import TWO_SCRAPES, last_minute

SEND = 'rocketmq_rpc_latency_milliseconds_count{request_code=~"send_message|send_message_v2|send_batch_message"'
DOCTOR = "`broker-trio doctor` names what does not answer, and the next command."
PUTS_REFUSED = last_minute('brokertrio_store_refused_total{reason=~"busy|disk_full"}')
DISK_REFUSED = last_minute('brokertrio_store_refused_total{reason="disk_full"}')
BROKERS = (
    AlertRule(
        name="BrokerMasterDown",
        severity="page",
        expr='count by (cluster, node_id) (max_over_time(brokertrio_broker_info[1h])) unless on (cluster, node_id) (brokertrio_ready == 1 and on (cluster, instance) brokertrio_broker_info{role="master"})',
        wait="15s",
        summary="Pair {{ $labels.node_id }} of {{ $labels.cluster }} has no ready master",
        description="No replica of {{ $labels.node_id }} is a ready master. Sends to its topics fail or go to other brokers.",
        dashboard="bt-ha",
        meaning="No member of this broker name is a ready master. Consumers may still read from the slave; producers of its topics use other broker names.",
        affected="Topics that live on this broker name only: every send fails. Others: less capacity.",
        steps=[
            "`broker-trio pair status broker-a` prints who answers, who is silent, and the command that helps, with the replica to promote in it. On a machine outside the cluster each command needs `-n HOST:PORT` of a nameserver.",
            "The old master's host is alive: `broker-trio doctor --host` there says whether the broker starts, and how far it is. Waiting loses nothing: unless somebody promotes the other one, it goes on as the master when it is back.",
            (
                "Its host is gone, or the process hangs, or waiting takes too long: `broker-trio promote broker-a/2 --one-copy --dry-run`, with the replica that `pair status` named, prints what could be lost; without `--dry-run` it does it. Sends go well again when it says done. "
                f"One order for both, where your inventory is: `{PLAY}failover.yml -e pair=broker-a`, which refuses where acknowledged messages may be missing."
            ),
            f"One copy counts from then on. Start the old master, or its host: it follows, and counts again some ten seconds later, by itself; `pair status` ends with ok. `{PLAY}rejoin.yml -e pair=broker-a` starts it, and waits for that.",
            "A broker that was removed on purpose is forgotten an hour after its last sample: silence it.",
        ],
        if_that_fails=f"Do not start a second master by hand. {FIRST_ERROR}",
        checked_at="2m",
        fires=[
            {
                f"brokertrio_ready{{{BROKER}}}": "1x4 stale",
                f'brokertrio_broker_info{{{BROKER},role="master"}}': "1x4 stale",
            }
        ],
        silent={
            f"brokertrio_ready{{{BROKER}}}": "1x4 stale",
            f'brokertrio_broker_info{{{BROKER},role="master"}}': "1x4 stale",
            f"brokertrio_ready{{{BROKER_2}}}": "1x12",
            f'brokertrio_broker_info{{{BROKER_2},role="slave"}}': "1x4 stale",
            f'brokertrio_broker_info{{{BROKER_2},role="master"}}': "_x4 1x8",
        },
    ),
    AlertRule(
        name="BrokerTwoMasters",
        severity="page",
        expr="sum by (cluster, node_id) (brokertrio_may_write) > 1",
        wait="30s",  # Prometheus keeps the last figures of a silent host for two scrapes.
        summary="Pair {{ $labels.node_id }} of {{ $labels.cluster }} has {{ $value }} replicas that may write",
        description="Two replicas accept writes under one name. Records and leases exclude this: it is a bug or a broken clock.",
        dashboard="bt-ha",
        meaning="Two replicas of one broker name accept writes at the same time.",
        affected="Messages acknowledged by the one that loses may have to be sent again from its divergent tail.",
        steps=[
            PAIR,
            "Stop the one with the lower epoch: `systemctl stop broker-trio-broker@INSTANCE` on its host.",
            "Keep its store: its tail is saved under `divergent/` when it follows again.",
        ],
        if_that_fails="Stop both: refusing is better than two histories.",
        checked_at=["30s", "45s"],
        fires=[
            {
                f"brokertrio_may_write{{{BROKER}}}": "1x8",
                f"brokertrio_may_write{{{BROKER_2}}}": "1x8",
            }
        ],
        silent={
            f"brokertrio_may_write{{{BROKER}}}": "1x3 stale",
            f"brokertrio_may_write{{{BROKER_2}}}": "0x1 1x8",
        },
    ),
    AlertRule(
        name="BrokerCannotWrite",
        severity="page",
        expr="max by (cluster, node_id) (brokertrio_may_write) == 0",
        wait="30s",
        summary="No replica of {{ $labels.node_id }} in {{ $labels.cluster }} may write",
        description="The owner has no lease, or nobody owns the record: every send is refused with a retriable code.",
        dashboard="bt-ha",
        meaning="Replicas answer, and none of them may append: no lease from its partner or a majority of nameservers, or it is fenced.",
        affected="Every send to this broker name.",
        steps=[
            PAIR,
            "`broker-trio cluster nameservers` tells whether a majority of nameservers answers: without the slave the lease comes from them.",
            "Slave gone for long: `broker-trio degrade broker-a/1 --dry-run`, then without `--dry-run`.",
        ],
        if_that_fails="Bring back one more nameserver or the other replica; either gives the lease.",
        checked_at="2m",
        fires=[
            {
                f"brokertrio_may_write{{{BROKER}}}": "1x2 0x8",
                f"brokertrio_may_write{{{BROKER_2}}}": "0x12",
            }
        ],
        silent={
            f"brokertrio_may_write{{{BROKER}}}": "1x2 0x8",
            f"brokertrio_may_write{{{BROKER_2}}}": "0x2 1x10",
        },
    ),
    AlertRule(
        name="BrokerNotReady",
        severity="page",
        expr='brokertrio_ready{node_type="broker"} == 0',
        wait="2m",
        summary="Broker {{ $labels.instance }} ({{ $labels.node_id }}) is up and not ready",
        description="Its process answers scrapes and does not serve: recovering, joining its pair, or stopping.",
        dashboard="bt-broker",
        meaning="The process runs and does not serve yet.",
        affected="Clients of this broker, if its partner is not the master.",
        steps=[
            PAIR,
            "`broker-trio doctor --host` on its host: why, and how far recovery is. The panel *Recovery* shows the same.",
            "The last lines of `journalctl -u broker-trio-broker@INSTANCE -n 50`, and the kernel's: `dmesg -T | tail`.",
        ],
        if_that_fails="A recovery that does not move: look at *Time of a flush* and the kernel's log for the disk.",
        checked_at="4m",
        fires=[{f"brokertrio_ready{{{BROKER}}}": "0x20"}],
        silent={f"brokertrio_ready{{{BROKER}}}": "0x6 1x20"},
    ),
    AlertRule(
        name="BrokerFlapping",
        severity="page",
        expr='changes(process_start_time_seconds{node_type="broker"}[15m]) > 3',
        summary="Broker {{ $labels.instance }} started {{ $value }} times in 15 minutes",
        description="Something ends it again and again: memory, disk, or a bad configuration.",
        dashboard="bt-broker",
        meaning="The process ends and is started again, over and over.",
        affected="Clients see short gaps; a synchronous pair refuses while its slave is away.",
        steps=[
            "`journalctl -u broker-trio-broker@INSTANCE -n 200` on its host: the last lines before each end.",
            "Exit code 74 is a failed disk: do not start it again, replace the disk.",
            "`broker-trio doctor --host` there finds limits that are too low.",
        ],
        if_that_fails="Stop the unit: a pair with one steady replica is better than a flapping one.",
        checked_at="5m",
        fires=[{f"process_start_time_seconds{{{BROKER}}}": "1x3 2x3 3x3 4x3 5x30"}],
        silent={f"process_start_time_seconds{{{BROKER}}}": "1x2 2x2 3x30"},
    ),
    AlertRule(
        name="PutsRefused",
        severity="page",
        expr=f"sum by (cluster, node_id, instance, reason) {PUTS_REFUSED} > 0",
        wait="1m",
        summary="Broker {{ $labels.instance }} refuses messages: {{ $labels.reason }}",
        description="{{ $value | humanize }} messages a second are not accepted.",
        dashboard="bt-broker",
        meaning="The store does not take messages: `busy` is a disk that does not keep up, `disk_full` no room.",
        affected="Producers; most retry at other brokers.",
        steps=[
            DOCTOR,
            "`broker-trio cluster info broker-a` shows what is behind and how full the disk is.",
        ],
        if_that_fails="Drain it while you look: `broker-trio cluster drain broker-a`, later `broker-trio cluster undrain broker-a`.",
        checked_at="3m",
        fires=[{f'brokertrio_store_refused_total{{{BROKER},reason="busy"}}': "0+5x20"}],
        silent={f'brokertrio_store_refused_total{{{BROKER},reason="too_large"}}': "0+5x20"},
    ),
    AlertRule(
        name="DiskRefusing",
        severity="page",
        expr=f"{DISK_REFUSED} > 0",
        summary="Broker {{ $labels.instance }} refuses messages because its disk is full",
        description="Reads go on; writes come back by themselves when there is room.",
        dashboard="bt-broker",
        meaning="The file system has less room than `store.disk_used_ratio_refuse` leaves.",
        affected="Producers to this broker. Consumers read on.",
        steps=[
            "`df -h /var/lib/broker-trio` on the host: is it the log, or somebody else's files?",
            "Somebody else's: delete those. Ours: shorten retention with `broker-trio cluster config broker-a` (`fileReservedTime`), or add room.",
            "It accepts again within a second or two after there is room; no restart is needed.",
        ],
        if_that_fails="Do not delete files of the store by hand.",
        checked_at="1m",
        fires=[{f'brokertrio_store_refused_total{{{BROKER},reason="disk_full"}}': "0 0 7x10"}],
        silent={f'brokertrio_store_refused_total{{{BROKER},reason="disk_full"}}': "7x10"},
    ),
    AlertRule(
        name="DiskFullSoon",
        severity="page",
        expr=f'brokertrio_store_filesystem_avail_bytes{{area="commitlog"}} / brokertrio_store_filesystem_size_bytes < {limits.DISK_FREE_RATIO} or predict_linear(brokertrio_store_filesystem_avail_bytes{{area="commitlog"}}[1h], {limits.DISK_FORECAST_S}) < 0 and deriv(brokertrio_store_filesystem_avail_bytes{{area="commitlog"}}[10m]) < 0',
        wait="10m",
        summary="The disk of broker {{ $labels.instance }} will be full soon",
        description="Less than 15 % is free, or it is full within 6 hours at the speed of the last one.",
        dashboard="bt-broker",
        meaning="Room for the log is running out.",
        affected="Nobody yet. When it is full, sends to this broker are refused.",
        steps=[
            "`df -h /var/lib/broker-trio` on the host.",
            "`broker-trio cluster config broker-a` shows how long messages are kept; shorter keeps less.",
            "Add room, or move load: new topics on other brokers.",
        ],
        checked_at=["12m", "12m", "33m"],
        fires=[
            {
                f'brokertrio_store_filesystem_avail_bytes{{{BROKER},area="commitlog"}}': "10x60",
                f'brokertrio_store_filesystem_size_bytes{{{BROKER},area="commitlog"}}': "100x60",
            },
            {
                f'brokertrio_store_filesystem_avail_bytes{{{BROKER},area="commitlog"}}': "90-0.1x60",
                f'brokertrio_store_filesystem_size_bytes{{{BROKER},area="commitlog"}}': "100x60",
            },
        ],
        # The disk was filled for twelve minutes and emptied: the slope of an hour points down for long.
        silent={
            f'brokertrio_store_filesystem_avail_bytes{{{BROKER},area="commitlog"}}': "90x60 5x48 90x40",
            f'brokertrio_store_filesystem_size_bytes{{{BROKER},area="commitlog"}}': "100x150",
        },
    ),
    AlertRule(
        name="PutLatencyHigh",
        severity="ticket",
        expr=f"histogram_quantile(0.99, sum by (cluster, node_id, instance, le) (rate(brokertrio_store_put_duration_seconds_bucket[5m]))) > {limits.PUT_P99_S}",
        wait="5m",
        summary="Sends to broker {{ $labels.instance }} are slow",
        description="p99 of sends is {{ $value | humanizeDuration }}.",
        dashboard="bt-broker",
        meaning="One in a hundred sends takes longer than half a second.",
        affected="Producers wait.",
        steps=[
            "*Time of a flush* high: the disk. *Event loop late* high: the process. Neither: the slave or the network between, see *Since a slave moved*.",
            "`broker-trio cluster info broker-a`",
        ],
        checked_at="12m",
        fires=[
            {
                f'brokertrio_store_put_duration_seconds_bucket{{{BROKER},le="0.5"}}': "0x60",
                f'brokertrio_store_put_duration_seconds_bucket{{{BROKER},le="1"}}': "0+10x60",
                f'brokertrio_store_put_duration_seconds_bucket{{{BROKER},le="+Inf"}}': "0+10x60",
            }
        ],
        silent={
            f'brokertrio_store_put_duration_seconds_bucket{{{BROKER},le="0.5"}}': "0+10x60",
            f'brokertrio_store_put_duration_seconds_bucket{{{BROKER},le="1"}}': "0+10x60",
            f'brokertrio_store_put_duration_seconds_bucket{{{BROKER},le="+Inf"}}': "0+10x60",
        },
    ),
    AlertRule(
        name="SendErrorRatio",
        severity="page",
        expr=f'sum by (cluster, node_id) (rate({SEND},response_code!="success"}}[{TWO_SCRAPES}])) / sum by (cluster, node_id) (rate({SEND}}}[{TWO_SCRAPES}])) > {limits.SEND_ERROR_RATIO}',
        wait="2m15s",
        summary="Sends to {{ $labels.node_id }} of {{ $labels.cluster }} fail",
        description="{{ $value | humanizePercentage }} of sends are not answered with success.",
        dashboard="bt-broker",
        meaning="More than one send in a hundred is answered with something else than success.",
        affected="Producers: most retry, some give up.",
        steps=[
            "The panel *Answers by code* names the code; `docs/compatibility.md` says what it means.",
            DOCTOR,
        ],
        checked_at="6m",
        fires=[
            {
                f'rocketmq_rpc_latency_milliseconds_count{{{BROKER},request_code="send_message_v2",response_code="success"}}': "0+90x60",
                f'rocketmq_rpc_latency_milliseconds_count{{{BROKER},request_code="send_message_v2",response_code="flush_slave_timeout"}}': "0+10x60",
            }
        ],
        silent={
            f'rocketmq_rpc_latency_milliseconds_count{{{BROKER},request_code="send_message_v2",response_code="success"}}': "0+9990x60",
            f'rocketmq_rpc_latency_milliseconds_count{{{BROKER},request_code="send_message_v2",response_code="flush_slave_timeout"}}': "0+10x60",
        },
    ),
    AlertRule(
        name="FlushBehind",
        severity="ticket",
        expr=f"rocketmq_storage_flush_behind_bytes > {limits.BEHIND_BYTES}",
        wait="2m",
        summary="Broker {{ $labels.instance }} does not get its log to disk",
        description="{{ $value | humanize1024 }}B are written and not on disk.",
        dashboard="bt-broker",
        meaning="The disk takes less than producers send.",
        affected="With ASYNC_FLUSH a power cut would lose that much of one copy; past the limit sends are refused.",
        steps=[
            "`vmstat 1` on the host: how much is written (`bo`), how many wait for it (`b`); `ps -eo stat,pid,unit,comm | grep ^D` names who waits: is it somebody else?",
            "`broker-trio cluster info broker-a`",
        ],
        checked_at="4m",
        fires=[{f"rocketmq_storage_flush_behind_bytes{{{BROKER}}}": "80000000x20"}],
        silent={f"rocketmq_storage_flush_behind_bytes{{{BROKER}}}": "1000x20"},
    ),
    AlertRule(
        name="DispatchBehind",
        severity="ticket",
        expr=f"rocketmq_storage_dispatch_behind_bytes > {limits.BEHIND_BYTES}",
        wait="2m",
        summary="Consumers of broker {{ $labels.instance }} do not see what is stored",
        description="{{ $value | humanize1024 }}B are stored and not in the consume queues.",
        dashboard="bt-broker",
        meaning="Messages are in the log and not in the queues yet.",
        affected="Consumers: they see messages late.",
        steps=[
            "In a synchronous pair this is the slave: consumers see what is confirmed. Look at *Replication lag*.",
            PAIR,
        ],
        checked_at="4m",
        fires=[{f"rocketmq_storage_dispatch_behind_bytes{{{BROKER}}}": "80000000x20"}],
        silent={f"rocketmq_storage_dispatch_behind_bytes{{{BROKER}}}": "1000x20"},
    ),
    AlertRule(
        name="StoreCorruption",
        severity="page",
        expr="brokertrio_store_corrupt_records_total > 0",
        summary="Broker {{ $labels.instance }} met {{ $value }} corrupt records",
        description="A checksum did not match: this disk or its controller returns wrong data.",
        dashboard="bt-broker",
        meaning="Bytes came back from the disk other than they were written.",
        affected="Consumers of those messages; the other replica has them whole.",
        steps=[
            "`journalctl -u broker-trio-broker@INSTANCE -g corrupt` on its host names the position.",
            f"Hand over to the other replica: `broker-trio switchover broker-a/1 broker-a/2 --dry-run`, then without `--dry-run`; or `{PLAY}switchover.yml -e pair=broker-a`.",
            f"Replace the disk, and let an empty store copy everything: `{PLAY}rejoin.yml -e pair=broker-a -e rebuild=broker-a/1`.",
        ],
        if_that_fails="Do not start it with `accept_damage` before a copy of the store is safe.",
        checked_at="30s",
        fires=[{f"brokertrio_store_corrupt_records_total{{{BROKER}}}": "1x8"}],
        silent={f"brokertrio_store_corrupt_records_total{{{BROKER}}}": "0x8"},
    ),
    AlertRule(
        name="EventLoopLag",
        severity="ticket",
        expr=f"histogram_quantile(0.99, sum by (cluster, node_id, instance, le) (rate(brokertrio_event_loop_lag_seconds_bucket[{TWO_SCRAPES}]))) > {limits.LOOP_LAG_P99_S}",
        wait="2m15s",
        summary="The event loop of {{ $labels.instance }} is late",
        description="p99 of timers is {{ $value | humanizeDuration }} late.",
        dashboard="bt-broker",
        meaning="Something holds the one loop of the process: everything waits for it.",
        affected="All clients of this process; leases run out at seconds.",
        steps=[
            "*CPU* at one core: too much load for one broker; add a broker name.",
            "*Longest step* names the task that held the loop, if one did.",
            "CPU low: the host is overcommitted or swaps, look at `vmstat 1`.",
        ],
        checked_at="6m",
        fires=[
            {
                f'brokertrio_event_loop_lag_seconds_bucket{{{BROKER},le="0.25"}}': "0x60",
                f'brokertrio_event_loop_lag_seconds_bucket{{{BROKER},le="0.5"}}': "0+10x60",
                f'brokertrio_event_loop_lag_seconds_bucket{{{BROKER},le="+Inf"}}': "0+10x60",
            }
        ],
        silent={
            f'brokertrio_event_loop_lag_seconds_bucket{{{BROKER},le="0.25"}}': "0+10x60",
            f'brokertrio_event_loop_lag_seconds_bucket{{{BROKER},le="0.5"}}': "0+10x60",
            f'brokertrio_event_loop_lag_seconds_bucket{{{BROKER},le="+Inf"}}': "0+10x60",
        },
    ),
    AlertRule(
        name="FdsNearLimit",
        severity="ticket",
        expr=f"process_open_fds / process_max_fds > {limits.FD_RATIO}",
        wait="5m",
        summary="{{ $labels.instance }} is running out of file descriptors",
        description="{{ $value | humanizePercentage }} of them are in use.",
        dashboard="bt-broker",
        meaning="Each connection and each open segment needs one.",
        affected="Nobody yet; then new connections are refused.",
        steps=[
            "`broker-trio doctor` says of each process how many of how many it has open.",
            "*Connections* high: `ss -Htn 'sport = :10911' | sort -k 5` on its host shows whose they are; `broker-trio client list` shows which of them are clients that say so.",
            "Raise `LimitNOFILE` of the unit, and start it again.",
        ],
        checked_at="8m",
        fires=[
            {
                f"process_open_fds{{{BROKER}}}": "90x60",
                f"process_max_fds{{{BROKER}}}": "100x60",
            }
        ],
        silent={
            f"process_open_fds{{{BROKER}}}": "50x60",
            f"process_max_fds{{{BROKER}}}": "100x60",
        },
    ),
    AlertRule(
        name="SeriesDropped",
        severity="ticket",
        expr="increase(brokertrio_metrics_dropped_series_total[10m]) > 0",
        wait="5m",
        summary="{{ $labels.instance }} leaves series out of its metrics",
        description="It has more label sets than http.series_max; the newest are not shown.",
        dashboard="bt-broker",
        meaning="Topics times groups are more than the cap holds.",
        affected="Dashboards and alerts of the newest topics and groups are blind.",
        steps=[
            "`broker-trio topic list` and `broker-trio group list`: is a client making names up?",
            "Delete what nobody uses, or raise `http.series_max`.",
        ],
        checked_at="8m",
        fires=[{f"brokertrio_metrics_dropped_series_total{{{BROKER}}}": "0+9x60"}],
        silent={f"brokertrio_metrics_dropped_series_total{{{BROKER}}}": "9x60"},
    ),
    AlertRule(
        name="VersionSkew",
        severity="ticket",
        expr="count by (cluster) (count by (cluster, version) (brokertrio_build_info)) > 1",
        wait="2h",
        summary="Cluster {{ $labels.cluster }} runs {{ $value }} versions",
        description="An upgrade has not come to its end for two hours.",
        meaning="Some hosts were upgraded, some not.",
        affected="Nobody: neighbouring versions work together.",
        steps=[
            "`broker-trio cluster list` shows who runs what.",
            f"Run the upgrade again, it goes on where it was: `{PLAY}upgrade.yml`.",
        ],
        checked_at="2h5m",
        fires=[
            {
                f'brokertrio_build_info{{{BROKER},version="1"}}': "1x600",
                f'brokertrio_build_info{{{BROKER_2},version="2"}}': "1x600",
            }
        ],
        silent={
            f'brokertrio_build_info{{{BROKER},version="1"}}': "1x600",
            f'brokertrio_build_info{{{BROKER_2},version="1"}}': "1x600",
        },
    ),
    AlertRule(
        name="InsecureListen",
        severity="info",
        expr="brokertrio_insecure == 1",
        wait="1h",
        summary="{{ $labels.instance }} lets everybody in",
        description="allow_insecure_listen is on: accounts or TLS may be missing.",
        meaning="Somebody set `allow_insecure_listen`.",
        affected="Nobody, while the network is trusted.",
        steps=[
            "`grep allow_insecure_listen /etc/broker-trio/*.toml` on its host: in which file?",
            "Is the network closed to others? `broker-trio client list` shows who is connected: a stranger among them?",
            "`docs/operating/security.md` leads a running cluster to accounts and TLS; its last step takes the line out.",
        ],
        checked_at="1h5m",
        fires=[{f"brokertrio_insecure{{{BROKER}}}": "1x300"}],
        silent={f"brokertrio_insecure{{{BROKER}}}": "0x300"},
    ),
)
