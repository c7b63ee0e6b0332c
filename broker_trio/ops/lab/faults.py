"""Injects faults into the test hosts of `broker-trio lab`, and heals them.

The subcommands in cli/lab/harm.py call `Faults`. The table gives each fault's method, where it
acts, and what it simulates:

    cut, lose, limit   on the bridge        a broken or slow network, both ways or one way
    stall              control group        a machine that is reachable and does nothing
    kill               in the host          a process that dies at once
    fill               on a volume          a full disk, to the byte
    clock              in the host          a wrong clock, for programs that start from then on

Power is in machines.py: a host that is off is not healed but switched on.

`Lab.leader` is the pid of a host's process 1, and 0 while the host is off. `Lab.holder` is the pid
of the process that has the bridge in its namespace. A *way* is one direction between two addresses.
Units here are systemd's, in a host.
"""

import os
import re
import shlex
from pathlib import Path
from typing import Final, NamedTuple, final

from broker_trio.model.parse.quantities import Quantity
from broker_trio.model.parse.times import refuse_ambiguity
from broker_trio.ops.lab import network
from broker_trio.ops.lab.machines import Lab
from broker_trio.ops.lab.plan import Host, LabError, size_as_option
from broker_trio.ops.lab.processes import run, wait_until

FILL_FILE: Final = ".lab-fill"
STALLED_FILE: Final = "/run/lab-stalled"  # in a host: its stalled units, one a line
SET_CLOCK: Final = """
units=/run/systemd/system
mkdir -p $units/service.d $units/ssh.service.d
echo "$1" > /etc/faketimerc
{
  echo "LD_PRELOAD=$(ls /usr/lib/*/faketime/libfaketime.so.1)"
  echo FAKETIME_DONT_FAKE_MONOTONIC=1
  echo FAKETIME_CACHE_DURATION=1
} > /etc/environment
{ echo [Service]; sed s/^/Environment=/ /etc/environment; } > $units/service.d/lab-clock.conf
printf '[Service]\nUnsetEnvironment=LD_PRELOAD\n' > $units/ssh.service.d/lab-clock.conf
systemctl daemon-reload
"""
"""Preloads libfaketime, except into sshd, whose sandbox forbids it. Its sessions do get it."""
UNSET_CLOCK: Final = """
rm -f /etc/faketimerc /etc/environment /run/systemd/system/*.service.d/lab-clock.conf
rm -f /run/systemd/system/service.d/lab-clock.conf
systemctl daemon-reload
"""
SHIFT: Final = re.compile(r"[+-]\d{1,9}(\.\d{1,6})?")
STALL_S: Final = 10.0


def write_shift(text: str) -> str:
    """Convert a signed duration such as `-1h` to seconds for libfaketime. Raises LabError."""
    problem = LabError(f"{text!r} is not a clock offset: write +30 (seconds) or -1h")
    try:
        refuse_ambiguity(text[1:])
        shift = f"{text[:1]}{round(Quantity.SECONDS.read(text[1:]), 6)}"
    except ValueError:
        raise problem from None
    if not SHIFT.fullmatch(shift):
        raise problem
    return shift


class State(NamedTuple):
    """A host and its faults, as the kernel shows them now."""

    host: Host
    power: str  # on, off
    memory: int  # bytes of its control group, 0 where that is not counted
    faults: list[str]


@final
class Faults:
    """Faults of one lab that is up."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab

    # -- network ---------------------------------------------------------------------------------

    def cut(
        self, name: str, *others: str, one_way: bool = False, controller: bool = False
    ) -> list[str]:
        """Cut a host from others, or from all hosts; returns the present cuts, by names.

        `one_way`: packets from the host vanish, packets to it arrive. `controller`: ssh from this
        machine is cut as well.
        """
        plan = self.lab.plan
        gone = network.ways(plan, name, others, one_way=one_way, controller=controller)
        self._rules(network.cut_command(gone))
        return network.name_ways(plan, self.cuts())

    def lose(self, name: str, *others: str, percent: int, one_way: bool = False) -> None:
        """Drop `percent` of the packets between a host and the others, at random."""
        lossy = network.ways(self.lab.plan, name, others, one_way=one_way, controller=False)
        self._rules(network.loss_command(lossy, percent))

    def limit(self, name: str, rate: str) -> None:
        """Limit a host's link in both directions: `10mbit`, or `none` for no limit."""
        host = self.lab.plan.host(name)
        leader = self.lab.leader(host)
        if not leader:
            raise LabError(f"{name} is off", f"broker-trio lab poweron {shlex.quote(name)}")
        ends = ((host.link, self.lab.holder), ("host0", leader))
        for device, process in ends:
            for command in network.limit_commands(device, rate):
                # a limit that does not exist cannot be removed
                enter = ["nsenter", f"--target={process}", "--net", "--", *command]
                run(enter, check=rate != "none")

    def cuts(self) -> list[network.Way]:
        """The present cuts, read from the kernel."""
        listing = self.lab.inside("nft", "--json", "list", "set", *network.TABLE.split(), "cuts")
        return network.cuts_in(listing.stdout)

    def losses(self) -> list[tuple[network.Way, int]]:
        """The links that lose packets now, with the percentage."""
        listing = self.lab.inside("nft", "list", "chain", *network.TABLE.split(), "losses")
        return network.losses_in(listing.stdout)

    def _rules(self, text: str) -> None:
        if text:
            self.lab.inside("nft", "-f", "-", text=text)

    # -- processes -------------------------------------------------------------------------------

    def stall(self, name: str, unit: str = "") -> None:
        """Stop a host, or the processes of one of its units, in the middle of their work."""
        if unit:
            self._watch(name, on=False)  # or systemd's watchdog would kill it
            self._signal(name, unit, "STOP")
            self._note_stalled_units(name, {*self._list_stalled_units(name), unit})
            return
        self._freeze(self._require_running_host(name), frozen=True)

    def resume(self, name: str, unit: str = "") -> None:
        """Resume a stalled host, or one of its units."""
        if unit:
            self._signal(name, unit, "CONT")
            self._note_stalled_units(name, self._list_stalled_units(name) - {unit})
            return
        self._freeze(self._require_running_host(name), frozen=False)

    def kill(self, name: str, unit: str) -> None:
        """Send SIGKILL to all processes of a unit; systemd then does what the unit's file says."""
        self._signal(name, unit, "KILL")

    def _signal(self, name: str, unit: str, number: str, *, check: bool = True) -> None:
        whom = ("--kill-whom=all", f"--signal={number}")
        self.lab.execute(name, "systemctl", "kill", *whom, "--", unit, check=check)

    def _list_stalled_units(self, name: str) -> set[str]:
        # The file is missing until a unit is stalled.
        return set(self.lab.execute(name, "cat", STALLED_FILE, check=False).stdout.splitlines())

    def _note_stalled_units(self, name: str, units: set[str]) -> None:
        """Record which units are stalled now. The watchdogs run again when none is left."""
        self.lab.execute(name, "tee", STALLED_FILE, text="".join(f"{unit}\n" for unit in units))
        self._watch(name, on=not units)

    def _watch(self, name: str, *, on: bool) -> None:
        """Switch the watchdogs of the host's systemd services on or off."""
        self.lab.execute(name, "systemctl", "service-watchdogs", "yes" if on else "no")

    def _require_running_host(self, name: str) -> Host:
        host = self.lab.plan.host(name)
        if not self.lab.leader(host):
            raise LabError(f"{name} is off", f"broker-trio lab poweron {shlex.quote(name)}")
        return host

    def _freeze(self, host: Host, *, frozen: bool) -> None:
        switch = self.lab.frozen_file(host)
        switch.write_text(str(int(frozen)))
        state = f"frozen {int(frozen)}"
        events = switch.with_name("cgroup.events")
        wait_until(lambda: state in events.read_text(), f"{host.name} to be {state}", STALL_S)

    def is_stalled(self, host: Host) -> bool:
        switch = self.lab.frozen_file(host)
        return switch.exists() and switch.read_text().strip() == "1"

    # -- disk and clock --------------------------------------------------------------------------

    def fill(self, name: str, volume: str = "/", leave: int = 0) -> int:
        """Fill a volume but for `leave` bytes; returns how many bytes that took."""
        path = self.lab.volume_path(self._require_running_host(name), volume)
        taken = free_bytes(path) - leave
        if taken <= 0:
            raise LabError(f"{volume} of {name} has only {size_as_option(taken + leave)} left")
        file = path / FILL_FILE
        earlier = file.stat().st_size if file.exists() else 0
        run(["fallocate", f"--offset={earlier}", f"--length={taken}", str(file)])
        return taken

    def clock(self, name: str, shift: str) -> None:
        """Set the clock off by `+30` seconds or `-1h` for processes that start from now on.

        The hosts share this machine's clock, so that the shift is a library in each new process:
        ssh sessions have it at once, a service after its restart. Monotonic time stays as it is.
        """
        self.lab.execute(name, "sh", "-e", "-s", "--", write_shift(shift), text=SET_CLOCK)

    # -- healing ---------------------------------------------------------------------------------

    def heal(self, *names: str) -> None:
        """Undo cuts, losses, limits, stalls, full disks and wrong clocks: of these hosts, or all.

        Losses are forgotten for all hosts at once. Hosts that are off stay off.
        """
        plan = self.lab.plan
        hosts = [plan.host(name) for name in names] or list(plan.hosts)
        if names:
            addresses = {host.address for host in hosts}
            fixed = [way for way in self.cuts() if addresses & {way.source, way.target}]
            self._rules(network.heal_command(fixed))
            self._rules(f"flush chain {network.TABLE} losses\n")
        else:
            self._rules(network.heal_command(None))
        for host in hosts:
            if self.lab.leader(host):
                self._heal_host(host)

    def _heal_host(self, host: Host) -> None:
        if self.is_stalled(host):
            self._freeze(host, frozen=False)
        if units := self._list_stalled_units(host.name):
            for unit in units:
                # The unit may have been stopped since.
                self._signal(host.name, unit, "CONT", check=False)
            self._note_stalled_units(host.name, set())
        self.limit(host.name, "none")
        for filled in self._fill_files(host):
            filled.unlink()
        if self._clock_shift(host):
            self.lab.execute(host.name, "sh", "-e", "-s", text=UNSET_CLOCK)

    def _fill_files(self, host: Host) -> list[Path]:
        paths = ["/", *(volume.path for volume in host.volumes)]
        files = [self.lab.volume_path(host, path) / FILL_FILE for path in paths]
        return [file for file in files if file.exists()]

    def _clock_shift(self, host: Host) -> str:
        file = self.lab.host_file(host, "etc/faketimerc")
        return file.read_text().strip() if file.exists() else ""

    # -- state ----------------------------------------------------------------------------------

    def states(self) -> list[State]:
        """Each host with its power and its faults."""
        plan = self.lab.plan
        network_faults = [f"cut {way}" for way in network.name_ways(plan, self.cuts())]
        losses = self.losses()
        for percent in sorted({percent for _, percent in losses}):
            lossy = [way for way, of in losses if of == percent]
            network_faults += [f"lose {percent}% {way}" for way in network.name_ways(plan, lossy)]
        states = []
        for host in plan.hosts:
            on = self.lab.leader(host) > 0
            found = [fault for fault in network_faults if host.name in fault.split()]
            found += self._list_host_faults(host) if on else []
            states.append(State(host, "on" if on else "off", self._memory(host), found))
        return states

    def _list_host_faults(self, host: Host) -> list[str]:
        found = ["stalled"] if self.is_stalled(host) else []
        narrow = self.lab.inside("tc", "qdisc", "show", "dev", host.link).stdout
        rate = re.search(r"rate (\S+)", narrow)
        found += [f"limit {rate[1]}"] if rate else []
        found += [f"full {size_as_option(file.stat().st_size)}" for file in self._fill_files(host)]
        shift = self._clock_shift(host)
        return [*found, f"clock {shift} s"] if shift else found

    def _memory(self, host: Host) -> int:
        for group in self.lab.groups(host):
            for name in ("memory.current", "memory.usage_in_bytes"):
                if (group / name).exists():
                    return int((group / name).read_text())
        return 0


def free_bytes(path: Path) -> int:
    """The bytes that an ordinary user of that file system can still write."""
    usage = os.statvfs(path)
    return usage.f_bavail * usage.f_frsize
