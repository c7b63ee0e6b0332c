#!/bin/sh
# Written by broker-trio's playbooks. Keeps the table that closes our ports where the kernel has it:
# whoever loads another ruleset flushes ours with theirs (a restart of nftables, a firewall's script).
#
#   firewall-guard.sh RULES [SECONDS]
#
# It also admits the present addresses of the hosts that RULES names in lines `# follows NAME`.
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

names() { sed -n 's/^[[:space:]]*# follows //p' "$rules"; }

# Prints NAME ADDRESS for each address of each name. One that does not resolve now keeps those of KNOWN.
resolve() { # KNOWN
    for host in $(names); do
        found=$(getent ahosts "$host" | awk -v host="$host" '$2 == "STREAM" && $1 !~ /^127\.|^::1$|%/ { print host, $1 }')
        if [ -n "$found" ]; then echo "$found"; else echo "$1" | awk -v host="$host" '$1 == host'; fi
    done
}

# One transaction, so that no packet meets an empty set.
admit() { # KNOWN
    echo "$1" | awk '
        BEGIN { print "flush set inet broker_trio hosts4\nflush set inet broker_trio hosts6" }
        $2 && !seen[$2]++ { print "add element inet broker_trio " ($2 ~ /:/ ? "hosts6" : "hosts4") " { " $2 " }" }
    ' | nft -f -
}

# It runs beside the loop below, which a resolver that hangs must not hold up.
follow() {
    known=
    while kill -0 $$ 2>/dev/null; do
        known=$(resolve "$known")
        if stands; then admit "$known"; fi
        sleep "$pause"
    done
}

if [ -n "$(names)" ]; then follow & fi

while :; do
    if ! stands; then
        echo "somebody took the table away that closes our ports: it is loaded again"
        nft --file "$rules"
    fi
    if stands && [ -d "$figures" ]; then tell; fi
    sleep "$pause"
done
