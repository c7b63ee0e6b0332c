#!/bin/sh
# Gives a drill's conductor the reply to its last request, if DRILL_REPLY has one, and prints its next request.
#
#   exchange.sh DIRECTORY UNIT
set -eu

cd "$1"
if [ -n "${DRILL_REPLY:-}" ]; then
    rm .request
    printf '%s' "$DRILL_REPLY" >.reply.new
    mv .reply.new .reply
fi
pid=$(systemctl show --property=MainPID --value "$2") # 0 once it has exited
while [ ! -e .request ] && [ -d "/proc/${pid:-0}" ]; do sleep 0.1; done
if [ ! -e .request ]; then
    echo "the conductor has stopped: $(tail -n 1 "$1.log")" >&2
    exit 1
fi
cat .request
