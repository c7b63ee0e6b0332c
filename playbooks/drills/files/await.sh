#!/bin/sh
# Waits until the ledger's process of a drill has seen a replica give itself an order since the fault.
#
#   await.sh MARKS NAME/ID SECONDS
set -eu

marks=$1 who=$2 seconds=$3
end=$(($(date +%s) + seconds))

# the time of the fault by the clock of the host that it hit
if [ -n "${HIT:-}" ]; then
    printf '{"at_ms":%s,"name":"hit","by_host_ms":%s}\n' "$(date +%s%3N)" "$HIT" >>"$marks"
fi
until sed -n '/"name":"fault"/,$p' "$marks" | grep -qF "\"who\":\"$who\""; do
    if [ "$(date +%s)" -ge "$end" ]; then
        printf '{"at_ms":%s,"name":"not_decided"}\n' "$(date +%s%3N)" >>"$marks"
        echo "$who took no automatic action within $seconds s" >&2
        exit 1
    fi
    sleep 0.2
done
