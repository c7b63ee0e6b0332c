"""Holds the thresholds that a panel and an alert share: the panel is red when the alert fires."""

from typing import Final

from broker_trio.wire.bodies.facts import SATURATED_RATIO

LAG_AGE_S: Final = 300.0
LAG_MESSAGES: Final = 1_000_000
PUT_P99_S: Final = 0.5
PROXY_WORKER_CPU_RATIO: Final = 0.9
SATURATION_RATIO: Final = SATURATED_RATIO  # `doctor` warns at the same value.
DISK_FREE_RATIO: Final = 0.15  # By default, a broker deletes unread messages below it.
HEADROOM_RATIO: Final = 0.05
HEADROOM_RELIEVED_RATIO: Final = 0.08
HOST_FREE_RATIO: Final = 0.10
DISK_FORECAST_S: Final = 6 * 3600
REPLICATION_LAG_BYTES: Final = 64 << 20
ACK_AGE_S: Final = 30.0
BEHIND_BYTES: Final = 64 << 20
LOOP_LAG_P99_S: Final = 0.25
CERTIFICATE_TICKET_DAYS: Final = 30
CERTIFICATE_PAGE_DAYS: Final = 3
REFUSED_PER_S: Final = 1
FD_RATIO: Final = 0.8
MEMORY_RATIO: Final = 0.8
FIREWALL_AGE_S: Final = 60.0
CLOCK_S: Final = 0.5
CLOCK_ERROR_S: Final = 2  # a daemon that asks every 34 minutes lets the kernel's count come to 1
NOT_FOUND_RATIO: Final = 0.05
TIMERS_LATE_S: Final = 60
TIMERS_USED_RATIO: Final = 0.8
LEASES_USED_RATIO: Final = 0.8
SEND_ERROR_RATIO: Final = 0.01
PROXY_ERROR_RATIO: Final = 0.05
REGISTERED_AGE_S: Final = 65  # a broker registers at least once a minute
HEARTBEAT_AGE_S: Final = 90.0
DRILL_AGE_DAYS: Final = 90
CANARY_FAILING_S: Final = 25  # longer than an automatic failover, and a page within a minute
