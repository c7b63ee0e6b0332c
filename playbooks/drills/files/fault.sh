#!/bin/sh
# Does a drill's faults to this host. `heal` undoes all of them, and may run repeatedly.
#
#   fault.sh kill UNIT | stall UNIT | start UNIT | restart UNIT | isolate SSH_PORT | cut ADDRESS
#            fill DIR | slow UNIT DIR | forget UNIT DIR | key UNIT FILE | poweroff
#            block PEER_ADDRESS PORTS | shut PORTS | mute PORTS | readonly UNIT DIR
#            hang UNIT DIR | corrupt PYTHON DIR POSITION | nothing | arm SECONDS | disarm | heal
#
# Faults are noted below /run, which a reboot clears together with them; faults that outlive a reboot
# (a full disk, another key, a directory moved aside) are noted below /var/lib. The last line of
# stdout is the time of the fault, in milliseconds since 1970; that of `heal` is `undone` if there
# was a fault.
# `arm` heals what an earlier drill left, and starts a timer on this host that heals after SECONDS, even
# if the controller is dead. `nothing` runs on the other hosts, so that a drilled person cannot see in
# the output which host is hit.
#
# Always run it as `sh fault.sh`: it is copied to /run, which most hosts mount with noexec.
set -eu
umask 022 # sudo keeps the umask of the ssh user

state=${DRILL_NOTES:-/run}/broker-trio-drill # tests have directories of their own
lasting=${DRILL_LASTING:-/var/lib}/broker-trio-drill
units=${DRILL_UNITS:-/run/systemd/system}
revert=broker-trio-drill-revert
slow=broker-trio-drill-slow
table="inet broker_trio_drill"
mkdir -p "$state" "$lasting"

# The date of uutils, which Ubuntu has, ignores a width for the nanoseconds.
now() { echo $(($(date +%s%N) / 1000000)); }

note() { echo "$2" >>"$state/$1"; }

keep() { echo "$2" >>"$lasting/$1"; }

noted() { cat "$state/$1" "$lasting/$1" 2>/dev/null | sort -u; }

# keeps systemd from starting a unit again
hold() {
    mkdir -p "$units/$1.d"
    printf '[Service]\nRestart=no\n' >"$units/$1.d/90-drill.conf"
    note held "$1"
    systemctl daemon-reload
}

# Keeps systemd from killing a stalled unit after 20 s. All watchdogs rest, because a running unit keeps
# the WatchdogSec of its start, whatever a drop-in says now.
be_patient() {
    if [ "$(systemctl service-watchdogs)" = yes ]; then
        note patient yes
        systemctl service-watchdogs no
    fi
}

let_go() {
    for unit in $(noted held); do
        rm -f "$units/$unit.d/90-drill.conf"
        rmdir "$units/$unit.d" 2>/dev/null || true
    done
    systemctl daemon-reload
    for unit in $(noted held); do
        systemctl kill --signal=SIGCONT "$unit" 2>/dev/null || true
        systemctl reset-failed "$unit" 2>/dev/null || true
        systemctl start "$unit"
    done
    if [ -e "$state/patient" ]; then systemctl service-watchdogs yes; fi
    rm -f "$state/held" "$state/patient"
}

drop() {
    nft -f - <<RULES
table $table {
    chain input { type filter hook input priority -300; iifname "lo" accept; $1; }
    chain output { type filter hook output priority -300; oifname "lo" accept; $2; }
}
RULES
    now
}

# limits a unit's writes, where the kernel has an io controller of control groups 2
limited() {
    systemctl set-property --runtime "$1" "IOWriteBandwidthMax=$2 256K"
    note slowed "$1"
    group=/sys/fs/cgroup$(systemctl show --property=ControlGroup --value "$1")
    grep -q wbps= "$group/io.max" 2>/dev/null
}

# refuses the root file system: `heal` needs room there, and a disk that responds
not_root() { # WHERE WHAT
    if [ "$1" = / ]; then
        echo "/ cannot be $2: this drill takes a volume of the broker's own" >&2
        exit 1
    fi
}

# without such a controller, freezes the file system four fifths of the time
pulsed() {
    not_root "$1" "slowed without an io controller of control groups 2"
    note pulsed "$1"
    systemd-run --quiet --collect --unit="$slow" /bin/sh -c \
        'while fsfreeze --freeze "$1"; do sleep 0.2; fsfreeze --unfreeze "$1"; sleep 0.05; done' \
        slow "$1"
}

count_mounts() { findmnt --noheadings --mountpoint "$1" | wc -l; }

# A person may have removed our mount already, and the volume below it must stay.
make_writable() {
    read -r mounts directory <"$state/readonly"
    if [ "$(count_mounts "$directory")" -gt "$mounts" ]; then umount --lazy "$directory"; fi
    rm -f "$state/readonly"
}

heal() {
    if find "$state" "$lasting" -type f | grep -q . || nft list table $table >/dev/null 2>&1; then
        undo
        echo undone
    fi
}

undo() {
    for place in $(noted frozen); do fsfreeze --unfreeze "$place" 2>/dev/null || true; done
    rm -f "$state/frozen"
    nft delete table $table 2>/dev/null || true
    for file in $(noted filled); do rm -f "$file" "$file.rest"; done
    rm -f "$lasting/filled"
    for file in $(noted keys); do
        if [ -e "$file.drill" ]; then mv "$file.drill" "$file"; fi
    done
    for unit in $(noted keyed); do systemctl restart --no-block "$unit"; done
    rm -f "$lasting/keys" "$lasting/keyed"
    for unit in $(noted slowed); do
        systemctl set-property --runtime "$unit" IOWriteBandwidthMax= IOReadBandwidthMax=
    done
    rm -f "$state/slowed"
    if [ -e "$state/pulsed" ]; then systemctl stop "$slow" 2>/dev/null || true; fi
    for place in $(noted pulsed); do fsfreeze --unfreeze "$place" 2>/dev/null || true; done
    rm -f "$state/pulsed"
    if [ -e "$state/readonly" ]; then make_writable; fi
    if [ -e "$state/held" ]; then let_go; fi
    for directory in $(noted forgotten); do rm -rf "$directory.drill"; done
    rm -f "$lasting/forgotten"
    for python in $(noted corrupted); do
        "$python" -I -m broker_trio.ops.drill.corruption "$lasting/flipped"
    done
    rm -f "$lasting/corrupted"
}

verb=$1
shift
case $verb in
kill)
    hold "$1"
    now
    systemctl kill --signal=SIGKILL "$1"
    ;;
stall)
    hold "$1"
    be_patient
    systemctl kill --signal=SIGSTOP "$1"
    now
    ;;
start)
    systemctl kill --signal=SIGCONT "$1" 2>/dev/null || true
    systemctl start "$1"
    now
    ;;
restart)
    now
    systemctl restart "$1"
    ;;
isolate)
    drop "tcp dport $1 accept; drop" "tcp sport $1 accept; drop"
    ;;
cut)
    case $1 in *:*) family=ip6 ;; *) family=ip ;; esac
    drop "$family saddr $1 drop" "$family daddr $1 drop"
    ;;
block)
    case $1 in *:*) family=ip6 ;; *) family=ip ;; esac
    # Only requests are dropped, whose last packets have PSH. If the nameservers' probes failed too,
    # the master would hand over.
    drop "$family saddr $1 accept; tcp dport { $2 } tcp flags & psh == psh drop" accept
    ;;
shut)
    drop "tcp dport { $1 } drop" accept
    ;;
mute)
    drop accept "tcp dport { $1 } drop"
    ;;
readonly)
    # Only a real error makes a file system read-only under open files. So the broker is ended, as
    # its next write would end it, and finds the read-only store when it starts again.
    hold "$1"
    note readonly "$(count_mounts "$2") $2"
    mount --bind -o ro "$2" "$2"
    now
    systemctl kill --signal=SIGKILL "$1"
    systemctl restart --no-block "$1"
    ;;
fill)
    not_root "$(findmnt --noheadings --output TARGET --target "$1")" filled
    file=$1/.drill-fill
    keep filled "$file"
    room=$(df --output=avail --block-size=1M "$1" | tail -n 1)
    for less in 1 16 64; do # the broker takes some room meanwhile; the rest is filled byte by byte
        fallocate --length "$((room - less))M" "$file" 2>/dev/null && break
    done
    cat /dev/zero >"$file.rest" 2>/dev/null || true
    now
    ;;
slow)
    if ! limited "$1" "$(findmnt --noheadings --output SOURCE --target "$2")"; then
        pulsed "$(findmnt --noheadings --output TARGET --target "$2")"
    fi
    now
    ;;
hang)
    place=$(findmnt --noheadings --output TARGET --target "$2")
    not_root "$place" frozen
    if [ "$place" = "$(findmnt --noheadings --output TARGET --target "$lasting")" ]; then
        echo "$place cannot be frozen, because healing writes to $lasting: this drill takes a volume of the broker's own" >&2
        exit 1
    fi
    hold "$1"
    be_patient
    note frozen "$place"
    now
    fsfreeze --freeze "$place"
    ;;
corrupt)
    keep corrupted "$1"
    "$1" -I -m broker_trio.ops.drill.corruption "$lasting/flipped" "$2" "$3"
    now
    ;;
forget)
    hold "$1"
    keep forgotten "$2"
    now
    systemctl kill --signal=SIGKILL "$1"
    while systemctl is-active --quiet "$1"; do sleep 0.1; done
    rm -rf "$2.drill"
    mv "$2" "$2.drill"
    mkdir "$2"
    chown --reference="$2.drill" "$2"
    chmod --reference="$2.drill" "$2"
    let_go
    ;;
key)
    keep keys "$2"
    keep keyed "$1"
    cp --archive "$2" "$2.drill"
    head -c 32 /dev/urandom | base64 >"$2"
    now
    systemctl restart --no-block "$1"
    ;;
poweroff)
    # A background process would be killed when sudo's terminal or the login session closes.
    systemd-run --quiet --collect --on-active=300ms --timer-property=AccuracySec=1ms \
        systemctl poweroff --force --force
    now
    ;;
nothing)
    now
    ;;
arm)
    heal
    systemctl stop "$revert.timer" 2>/dev/null || true
    systemd-run --quiet --collect --unit="$revert" --on-active="$1" \
        --timer-property=AccuracySec=1s /bin/sh "$0" heal
    ;;
disarm)
    systemctl stop "$revert.timer" 2>/dev/null || true # a host that was off has no timer
    ;;
heal)
    heal
    ;;
*)
    echo "fault.sh: no fault $verb" >&2
    exit 2
    ;;
esac
