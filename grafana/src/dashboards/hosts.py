"""Builds the dashboard of hosts: CPUs, memory, disks, network, clocks and server processes.

The `node_*` metrics come from each host's node exporter, which the job `node` scrapes.

`python -m grafana.src` saves the result as Grafana's JSON. Each call such as `board.graph` adds a
panel. `q(expr, legend)` makes a query, in which `[c]` becomes the label matcher of the chosen
cluster; `OF` adds the chosen hosts. `steps` gives colours by threshold, `states` a word and a
colour for a value, and `or_none` a line at 0 while there is no series. In a table, "Value #A" is
the column of the first query, and so on.
"""

from grafana.src import limits
from grafana.src.dashboards.builder import (
    CLUSTER_VARIABLE,
    GREEN,
    RATE,
    RED,
    Dashboard,
    Variable,
    or_none,
    q,
    states,
    steps,
)
from grafana.src.dashboards.monitoring import add_monitoring
from grafana.src.scrapes import ON_DISKS

HOST = Variable("host", "host", 'up{[c],job="node"}')
OF = '[c],host=~"$host"'
# These two leave out virtual devices, whose traffic is not real or would be counted twice.
DISK = 'device!~"(loop|ram|zram|dm-).*"'
NET = 'device!~"lo|veth.*|ifb.*"'
SPARE = f"node_memory_MemAvailable_bytes{{{OF}}} / node_memory_MemTotal_bytes{{{OF}}}"
BOOTS = ("Boots", "changes(node_boot_time_seconds{[c]}[1m]) > 0", "{{host}} booted")


def dashboard() -> Dashboard:
    board = Dashboard(
        "bt-hosts",
        "Broker Trio / Hosts",
        "CPU, memory, disks, network and clocks of the cluster's hosts, their servers, and the monitoring itself.",
        variables=(CLUSTER_VARIABLE, HOST),
        annotations=(BOOTS,),
    )
    _add_current_stats(board)
    _work(board)
    _disks(board)
    _clocks(board)
    _servers(board)
    add_monitoring(board)
    return board


def _add_current_stats(board: Dashboard) -> None:
    board.row("Status")
    board.table(
        "Hosts",
        "Status, CPU, memory and disk usage, and boot time of each host.",
        q(f'max by (host) (up{{{OF},job="node"}})'),
        q(f'1 - avg by (host) (rate(node_cpu_seconds_total{{{OF},mode="idle"}}{RATE}))'),
        q(f"1 - max by (host) ({SPARE})"),
        q(f"1 - min by (host) (node_filesystem_avail_bytes{{{OF},{ON_DISKS}}} / node_filesystem_size_bytes{{{OF},{ON_DISKS}}})"),
        q(f"max by (host) (1000 * node_boot_time_seconds{{{OF}}})"),
        width=16, join="host",
        names={"host": "Host", "Value #A": "Up", "Value #B": "CPU", "Value #C": "Memory used", "Value #D": "Fullest disk", "Value #E": "Booted"},
        words={"Up": states(no=(0, RED), yes=(1, GREEN))},
        units={"CPU": "percentunit", "Memory used": "percentunit", "Fullest disk": "percentunit", "Booted": "dateTimeFromNow"},
    )  # fmt: skip
    board.stat(
        "Hosts up",
        "Share of node exporters that Prometheus can scrape.",
        q(f'avg(up{{{OF},job="node"}})'),
        unit="percentunit", height=8, thresholds=steps(RED, (1, GREEN)),
    )  # fmt: skip
    board.stat(
        "Largest clock error",
        "The kernel's estimate of its clock's maximum error. Store times and message ages may be wrong by as much.",
        q(f"max(node_timex_maxerror_seconds{{{OF}}})"),
        unit="s", height=8, thresholds=steps(GREEN, (limits.CLOCK_ERROR_S, RED)),
    )  # fmt: skip


def _work(board: Dashboard) -> None:
    board.row("CPU and memory")
    board.graph(
        "CPU usage",
        "Busy share of all cores. A broker uses one core, so on two cores 50% may be its limit.",
        q(f'1 - avg by (host) (rate(node_cpu_seconds_total{{{OF},mode="idle"}}{RATE}))', "{{host}}"),
        unit="percentunit",
    )  # fmt: skip
    board.graph(
        "Load",
        "Load average per core. Above 1, processes wait.",
        q(f'max by (host) (node_load1{{{OF}}}) / count by (host) (node_cpu_seconds_total{{{OF},mode="idle"}})', "{{host}}"),
        thresholds=steps(GREEN, (2, RED)),
    )  # fmt: skip
    board.graph(
        "Memory used",
        "Share of memory that is neither free nor reclaimable cache.",
        q(f"1 - {SPARE}", "{{host}}"),
        unit="percentunit", thresholds=steps(GREEN, (limits.MEMORY_RATIO, RED)),
    )  # fmt: skip


def _disks(board: Dashboard) -> None:
    board.row("Disks and network")
    writes = f"rate(node_disk_writes_completed_total{{{OF},{DISK}}}{RATE})"
    board.graph(
        "Disk utilization",
        "Share of time in which the device was busy.",
        q(f"max by (host, device) (rate(node_disk_io_time_seconds_total{{{OF},{DISK}}}{RATE}))", "{{host}} {{device}}"),
        unit="percentunit", width=6,
    )  # fmt: skip
    board.graph(
        "Disk write latency",
        "Mean write latency of each device, including queueing; 0 without writes.",
        q(f"rate(node_disk_write_time_seconds_total{{{OF},{DISK}}}{RATE}) / ({writes} > 0) or 0 * {writes}", "{{host}} {{device}}"),
        unit="s", width=6,
    )  # fmt: skip
    board.graph(
        "Free disk space",
        "Free share of each file system. A broker refuses sends when its store has too little.",
        q(f"node_filesystem_avail_bytes{{{OF},{ON_DISKS}}} / node_filesystem_size_bytes{{{OF},{ON_DISKS}}}", "{{host}} {{mountpoint}}"),
        unit="percentunit", width=6, thresholds=steps(RED, (limits.HOST_FREE_RATIO, GREEN)),
    )  # fmt: skip
    board.graph(
        "Network",
        "Bytes received and sent per second, on all interfaces except loopback.",
        q(f"sum by (host) (rate(node_network_receive_bytes_total{{{OF},{NET}}}{RATE}))", "{{host}} in"),
        q(f"- sum by (host) (rate(node_network_transmit_bytes_total{{{OF},{NET}}}{RATE}))", "{{host}} out"),
        unit="Bps", width=6,
    )  # fmt: skip
    board.graph(
        "Free inodes",
        "Free share of each file system's inodes. One without a limit counts as free.",
        q(f"node_filesystem_files_free{{{OF},{ON_DISKS}}} / (node_filesystem_files{{{OF}}} > 0) or 1 + 0 * node_filesystem_files{{{OF},{ON_DISKS}}}", "{{host}} {{mountpoint}}"),
        unit="percentunit", width=12, thresholds=steps(RED, (limits.HOST_FREE_RATIO, GREEN)),
    )  # fmt: skip
    board.timeline(
        "Read-only file systems",
        "A file system that turns read-only has usually had a disk error.",
        q(f"node_filesystem_readonly{{{OF},{ON_DISKS}}}", "{{host}} {{mountpoint}}"),
        mappings=states(writable=(0, GREEN), read_only=(1, RED)), height=8,
    )  # fmt: skip


def _clocks(board: Dashboard) -> None:
    board.row("Clocks and firewalls")
    clock = f"node_time_seconds{{{OF}}}"
    board.graph(
        "Clock error",
        "The kernel's estimate of its maximum error, and the distance from the monitor's clock.",
        q(f"node_timex_maxerror_seconds{{{OF}}}", "{{host}} estimate"),
        q(f"abs({clock} - timestamp({clock}))", "{{host}} from the monitor"),
        unit="s",
    )
    board.graph(
        "Clock steps",
        "Steps of a broker's wall clock by 5 s or more, in 15 minutes.",
        q(f"increase(brokertrio_clock_steps_total{{{OF}}}[15m]) > 0" + or_none("direction"), "{{instance}} {{direction}}"),
    )  # fmt: skip
    seen_at = f"brokertrio_firewall_seen_timestamp_seconds{{{OF}}}"
    board.graph(
        "Firewall last seen",
        "Time since each host last found its nftables table in the kernel.",
        q(f"timestamp({seen_at}) - {seen_at}" + or_none("host", "no firewall"), "{{host}}"),
        unit="s", thresholds=steps(GREEN, (limits.FIREWALL_AGE_S, RED)),
    )  # fmt: skip


def _servers(board: Dashboard) -> None:
    board.row("Servers")
    started_at = f'process_start_time_seconds{{{OF},node_type!=""}}'
    board.graph(
        "Uptime",
        "Time since each server started. Each drop is a restart.",
        q(f"timestamp({started_at}) - {started_at}", "{{node_type}} {{instance}}"),
        unit="s", width=6,
    )  # fmt: skip
    board.graph(
        "Event loop lag of all servers",
        "p99 of how late each event loop's timers fire. If all servers of a host lag, the host is overloaded.",
        q(f"histogram_quantile(0.99, sum by (le, node_type, instance) (rate(brokertrio_event_loop_lag_seconds_bucket{{{OF}}}{RATE})))", "{{node_type}} {{instance}}"),
        unit="s", width=6, thresholds=steps(GREEN, (limits.LOOP_LAG_P99_S, RED)),
    )  # fmt: skip
    board.graph(
        "Open files of all servers",
        "Used share of each process's file descriptor limit.",
        q(f"process_open_fds{{{OF}}} / process_max_fds{{{OF}}}", "{{instance}}"),
        unit="percentunit", width=6, thresholds=steps(GREEN, (limits.FD_RATIO, RED)),
    )  # fmt: skip
    board.table(
        "Versions",
        "The release that each server runs.",
        q(f"max by (node_type, instance, version) (brokertrio_build_info{{{OF}}})"),
        width=6, hide=("Value",), sort=("Version", "Server"),
        names={"node_type": "Server", "instance": "Instance", "version": "Version"},
    )  # fmt: skip
