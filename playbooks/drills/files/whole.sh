#!/bin/sh
# Asks the ledger's process of a drill whether the pair is whole again, and waits for its answer.
#
#   whole.sh MARKS
set -eu

marks=$1
end=$(($(date +%s) + 200)) # it answers `not_whole` after 180

printf '{"at_ms":%s,"name":"awaited"}\n' "$(date +%s%3N)" >>"$marks"
while [ "$(date +%s)" -lt "$end" ]; do
    case $(grep -E '"name":"(awaited|whole|not_whole)"' "$marks" | tail -n 1) in
    *'"name":"whole"'*) exit 0 ;;
    *'"name":"not_whole"'*)
        sed -n 's/.*"name":"not_whole","text":"\([^"]*\)".*/\1/p' "$marks" | tail -n 1 >&2
        exit 1
        ;;
    esac
    sleep 0.2
done
echo "the ledger has stopped" >&2
exit 1
