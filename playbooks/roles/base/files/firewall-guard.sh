#!/bin/sh
# Written by broker-trio's playbooks. Keeps the table that closes our ports where the kernel has it:
# whoever loads another ruleset flushes ours with theirs (a restart of nftables, a firewall's script).
#
#   firewall-guard.sh RULES [SECONDS]
#
# When the table was last seen is a figure for the node exporter, whose directory there may not be.
set -u

rules=$1 pause=${2:-10}
figures=${FIREWALL_FIGURES:-/var/lib/prometheus/node-exporter}
name=brokertrio_firewall_seen_timestamp_seconds

stands() { nft list table inet broker_trio >/dev/null 2>&1; }

tell() {
    page=$figures/broker-trio-firewall.prom
    {
        echo "# HELP $name When the kernel last had the table that closes our ports."
        echo "# TYPE $name gauge"
        echo "$name $(date +%s)"
    } >"$page.part" && mv "$page.part" "$page"
}

while :; do
    if ! stands; then
        echo "somebody took the table away that closes our ports: it is loaded again"
        nft --file "$rules"
    fi
    if stands && [ -d "$figures" ]; then tell; fi
    sleep "$pause"
done
