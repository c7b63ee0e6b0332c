"""Builds the dashboard of a broker name: sends, store, requests, process and clients."""

from grafana.src import limits
from grafana.src.dashboards.builder import (
    AMBER,
    EPOCHS,
    GREEN,
    RATE,
    RED,
    RESTARTS,
    Dashboard,
    q,
    steps,
)
from grafana.src.dashboards.transactions import add_transactions

NOBODY = 'label_replace(vector(0), "language", "none", "", "")'


def dashboard() -> Dashboard:
    board = Dashboard(
        "bt-broker",
        "Broker Trio / Broker",
        "What a broker does, what it refuses, and what holds it up.",
        annotations=(EPOCHS, RESTARTS),
    )
    _puts(board)
    _store(board)
    _timers(board)
    _requests(board)
    _process(board)
    add_transactions(board)
    return board


def _puts(board: Dashboard) -> None:
    board.row("Sends")
    board.graph(
        "Stored by topic",
        "The ten busiest topics.",
        q(f'topk(10, sum by (topic) (rate(rocketmq_messages_in_total{{[n],is_system="false"}}{RATE})))', "{{topic}}"),
        unit="mps", width=6,
    )  # fmt: skip
    board.heatmap(
        "Time of sends",
        "How many sends took how long, waiting for disk and slave included.",
        q(f"sum by (le) (rate(brokertrio_store_put_duration_seconds_bucket{{[n]}}{RATE}))", "{{le}}"),
        width=6,
    )  # fmt: skip
    board.graph(
        "Receipts by durability",
        "What answers promised. flush_timeout, slave_not_available and slave_timeout are not SEND_OK.",
        q(f"sum by (durability) (rate(brokertrio_receipts_total{{[n]}}{RATE}))", "{{durability}}"),
        unit="mps", width=6, stack=True,
    )  # fmt: skip
    board.graph(
        "Refused, by cause",
        "Messages not accepted: by the store, and by the pair's rules before the append.",
        q(f"sum by (reason) (rate(brokertrio_store_refused_total{{[n]}}{RATE}))", "store: {{reason}}"),
        q(f"sum by (reason) (rate(brokertrio_replication_sends_refused_total{{[n]}}{RATE})) or sum by (reason) (0 * brokertrio_store_refused_total{{[n]}})", "pair: {{reason}}"),
        unit="mps", width=6,
    )  # fmt: skip


def _store(board: Dashboard) -> None:
    board.row("Store")
    board.graph(
        "Time of a flush",
        "p99 of flushes of the commit log. A slow disk shows here first.",
        q(f"histogram_quantile(0.99, sum by (le, instance) (rate(brokertrio_store_flush_duration_seconds_bucket{{[n]}}{RATE})))", "{{instance}}"),
        unit="s", width=6,
    )  # fmt: skip
    board.graph(
        "Behind",
        "Bytes that are not on disk yet, and that consumers cannot see yet.",
        q("rocketmq_storage_flush_behind_bytes{[n]}", "{{instance}} to flush"),
        q("rocketmq_storage_dispatch_behind_bytes{[n]}", "{{instance}} to dispatch"),
        unit="bytes", width=6, thresholds=steps(GREEN, (limits.BEHIND_BYTES, RED)),
    )  # fmt: skip
    board.graph(
        "Log kept",
        "Bytes between the first and the last position of the commit log.",
        q('max by (instance) (brokertrio_commitlog_offset_bytes{[n],end="max"}) - max by (instance) (brokertrio_commitlog_offset_bytes{[n],end="min"})', "{{instance}}"),
        unit="bytes", width=6,
    )  # fmt: skip
    board.graph(
        "Free on the store's disk",
        "Share that is free. The broker refuses below its own limit and recovers by itself.",
        q('brokertrio_store_filesystem_avail_bytes{[n],area="commitlog"} / brokertrio_store_filesystem_size_bytes{[n],area="commitlog"}', "{{instance}}"),
        unit="percentunit", width=6, thresholds=steps(RED, (limits.DISK_FREE_RATIO, GREEN)),
    )  # fmt: skip
    board.stat(
        "Recovery",
        "Share of the running phase of the start's recovery; 1 when done.",
        q("min by (instance, phase) (brokertrio_store_recovery_ratio{[n]})", "{{instance}} {{phase}}"),
        unit="percentunit", width=6, thresholds=steps(AMBER, (1, GREEN)),
    )  # fmt: skip
    board.stat(
        "Last recovery took",
        "Time of the last start's recovery.",
        q("brokertrio_store_recovery_seconds{[n]}", "{{instance}}"),
        unit="s", width=6,
    )  # fmt: skip
    board.stat(
        "Corrupt records",
        "Records met with a bad checksum since the start. Any is a page.",
        q("sum(brokertrio_store_corrupt_records_total{[n]})"),
        width=6, thresholds=steps(GREEN, (1, RED)),
    )  # fmt: skip
    board.stat(
        "Segments deleted in the last hour",
        "By age, or because the disk was short of space.",
        q("sum by (cause) (increase(brokertrio_store_expired_files_total{[n]}[1h]))", "{{cause}}"),
        width=6,
    )  # fmt: skip


def _timers(board: Dashboard) -> None:
    board.row("Timers")
    board.graph(
        "Pending timers",
        "Messages that wait for their time, by topic.",
        q('sum by (topic) (rocketmq_timing_messages{[n]}) or on () label_replace(vector(0), "topic", "none", "", "")', "{{topic}}"),
        width=6,
    )  # fmt: skip
    board.graph(
        "Timers a second",
        "Stored, delivered, recalled, moved to the end of the commit log, and skipped as damaged.",
        q(f"sum(rate(rocketmq_timer_enqueue_total{{[n]}}{RATE})) or vector(0)", "stored"),
        q(f"sum(rate(rocketmq_timer_dequeue_total{{[n]}}{RATE})) or vector(0)", "delivered"),
        q(f"sum by (event) (rate(brokertrio_timer_events_total{{[n]}}{RATE}))", "{{event}}"),
        width=6,
    )  # fmt: skip
    board.graph(
        "Timers late",
        "How long ago the first pending timer was due.",
        q("max by (node_id) (rocketmq_timer_dequeue_latency_milliseconds{[n]}) / 1000", "{{node_id}}"),
        unit="s", width=6, thresholds=steps(GREEN, (limits.TIMERS_LATE_S, RED)),
    )  # fmt: skip
    board.graph(
        "Timer limit",
        "The used share of timers.pending_max. At 1 sends with a timer are refused.",
        q("max by (node_id) (brokertrio_timers_used_ratio{[n]})", "{{node_id}}"),
        unit="percentunit", width=6, thresholds=steps(GREEN, (limits.TIMERS_USED_RATIO, RED)),
    )  # fmt: skip


def _requests(board: Dashboard) -> None:
    board.row("Requests")
    board.graph(
        "Requests by kind",
        "Answers per second.",
        q(f"topk(10, sum by (request_code) (rate(rocketmq_rpc_latency_milliseconds_count{{[n]}}{RATE})))", "{{request_code}}"),
        unit="reqps", width=6,
    )  # fmt: skip
    board.graph(
        "Time of requests",
        "p99 by kind, held pulls apart.",
        q(f'histogram_quantile(0.99, sum by (le, request_code) (rate(rocketmq_rpc_latency_milliseconds_bucket{{[n],is_long_polling="false"}}{RATE})))', "{{request_code}}"),
        unit="ms", width=6,
    )  # fmt: skip
    board.graph(
        "Answers by code",
        "All but successes are refusals, or things not found.",
        q(f"sum by (response_code) (rate(rocketmq_rpc_latency_milliseconds_count{{[n]}}{RATE}))", "{{response_code}}"),
        unit="reqps", width=6,
    )  # fmt: skip
    board.graph(
        "Waiting",
        "Requests that wait for a processor, and pulls held until a message arrives.",
        q("sum by (processor) (rocketmq_processor_watermark{[n]})", "{{processor}}"),
        q("sum(brokertrio_long_polls{[n]})", "held pulls"),
        width=6,
    )  # fmt: skip
    board.graph(
        "Replies",
        "Per second. A requester is missing when it has ended, or knows only other brokers.",
        q(f"sum by (result) (rate(brokertrio_replies_total{{[n]}}{RATE}))", "{{result}}"),
        width=12,
    )  # fmt: skip
    board.graph(
        "SQL filters",
        "Messages tested per second. The broker reads a skipped message as it reads a matched one.",
        q(f"sum by (result) (rate(brokertrio_sql_messages_total{{[n]}}{RATE}))", "{{result}}"),
        width=12,
    )  # fmt: skip


def _process(board: Dashboard) -> None:
    board.row("Process and clients")
    board.graph(
        "Event loop late",
        "p99 of how late timers fire: whatever blocks the loop delays everything.",
        q(f'histogram_quantile(0.99, sum by (le, instance) (rate(brokertrio_event_loop_lag_seconds_bucket{{[n],node_type="broker"}}{RATE})))', "{{instance}}"),
        unit="s", width=6, thresholds=steps(GREEN, (limits.LOOP_LAG_P99_S, RED)),
    )  # fmt: skip
    board.graph(
        "CPU",
        "Cores used. One loop uses one core at most.",
        q(f'rate(process_cpu_seconds_total{{[n],node_type="broker"}}{RATE})', "{{instance}}"),
        unit="none", width=6, thresholds=steps(GREEN, (0.9, RED)),
    )  # fmt: skip
    board.graph(
        "Memory",
        "Resident memory.",
        q('process_resident_memory_bytes{[n],node_type="broker"}', "{{instance}}"),
        unit="bytes", width=4,
    )  # fmt: skip
    board.graph(
        "Open files",
        "Share of the file descriptors that the process may open. At 1 it takes no connection.",
        q('process_open_fds{[n],node_type="broker"} / process_max_fds{[n],node_type="broker"}', "{{instance}}"),
        unit="percentunit", width=4, thresholds=steps(GREEN, (limits.FD_RATIO, RED)),
    )  # fmt: skip
    board.graph(
        "Connections",
        "Open connections, and producers and consumers by language.",
        q('sum by (instance) (brokertrio_connections{[n],node_type="broker"})', "{{instance}}"),
        *[
            q(f"sum by (language) (rocketmq_{who}_connections{{[n]}}) or on () {NOBODY}", f"{who}s, {{{{language}}}}")
            for who in ("producer", "consumer")
        ],
        width=4,
    )  # fmt: skip
    board.graph(
        "Longest step",
        "Processor time for which one task held the event loop: the longest of the last minute or two.",
        q('max by (task) (brokertrio_event_loop_longest_step_seconds{[n],node_type="broker"})', "{{task}}"),
        unit="s", width=16,
    )  # fmt: skip
    board.graph(
        "Connections refused",
        "Connections a second beyond a limit of the section remoting.",
        q(f'sum by (reason) (rate(brokertrio_connections_refused_total{{[n],node_type="broker"}}{RATE}))', "{{reason}}"),
        width=8,
    )  # fmt: skip
