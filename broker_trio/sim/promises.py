"""Notes which cells of the table of durability guarantees a simulated run reaches.

That table, in docs/operating/promises.md, says what each mode guarantees under each fault. The
cells in a run's result show which of these guarantees it has exercised.

The world calls `Cells.struck` just before each fault, and the watcher of a pair calls `Cells.poll`
many times a second. Each finds some kinds of fault:

    struck ─▶ the master and its row right before the fault  ─▶ kill −9, power loss, disk failure,
                                                                slave loss, clock step
    poll   ─▶ the master's cut links, and since when         ─▶ the three cuts

A *cell* is one durability mode (its row) under one kind of fault, such as mode D under a power
loss. The row is the master's mode when the fault strikes. For a pair it is a letter, A to D. It is
`degraded` for a synchronous pair that acknowledges with one copy, and the flush mode for a single
broker.

The three cuts part the master from its slave, from most nameservers, or from both. A pair's cut
counts only once it has outlasted the slave's timeout or the master's lease. This module only
observes; it never changes a run.
"""

from typing import Final, NamedTuple, Protocol, final

import trio

from broker_trio.sim.network import SimNetwork

KILL: Final = "kill −9"
POWER: Final = "power loss"
DISK: Final = "disk failure"
SLAVE: Final = "slave loss"
BETWEEN: Final = "cut between the two"
NAMESERVERS: Final = "cut from the nameservers"
BOTH: Final = "both cuts"
CLOCK: Final = "clock step"
FAULTS: Final = (KILL, POWER, DISK, SLAVE, BETWEEN, NAMESERVERS, BOTH, CLOCK)

LASTS_S: Final = {BETWEEN: 3.2, NAMESERVERS: 6.2, BOTH: 6.2}
"""Seconds until a cut reaches its cell: just above `slave_timeout_ms` and `lease_ms`."""
# The faults that end a process: from the world's text for each to its column of the table.
ENDS: Final = {"kill -9": KILL, "power off": POWER, "ended by StoreFailed": DISK}


class Reached(NamedTuple):
    """A cell, and the virtual time at which a run reached it first."""

    row: str
    fault: str
    at_s: float


class PromisingCluster(Protocol):
    """The cluster that faults strike, with the rows in which its brokers acknowledge."""

    broker_names: list[str]
    nameserver_names: list[str]

    def row(self, name: str) -> str:
        """The row in which this broker acknowledges now; "" if it does not."""
        ...

    def partner(self, name: str) -> str:
        """The other broker of its pair; "" if it has none."""
        ...

    def follows(self, name: str) -> bool:
        """Whether it is the slave of its partner."""
        ...


class _Cut(NamedTuple):
    """A master with some links cut."""

    fault: str
    row: str
    since: float


@final
class Cells:
    """The cells that a run has reached; `reached` has the time of each."""

    def __init__(self, cluster: PromisingCluster, network: SimNetwork) -> None:
        self.reached: dict[tuple[str, str], float] = {}
        self._cluster = cluster
        self._network = network
        self._died: dict[str, str] = {}  # broker name to the row in which it ended as a master
        self._cuts: dict[str, _Cut] = {}

    def all(self) -> tuple[Reached, ...]:
        """All reached cells, in the order of time."""
        cells = [Reached(row, fault, at) for (row, fault), at in self.reached.items()]
        return tuple(sorted(cells, key=lambda one: one.at_s))

    def struck(self, what: str, where: str) -> None:
        """Note the cell of a fault. Must be called before the fault changes the cluster.

        `what` and `where` are the texts of `World.strike`, such as "cut" and "b0 – ns1".
        """
        hosts = where.replace(" – ", " ").replace(" → ", " ").replace(",", "").split()
        for name in hosts:
            if name not in self._cluster.broker_names:
                continue
            if what in ENDS:
                self._ends(name, ENDS[what])
            elif what == "disk emptied":
                # The broker is down and has no row, so use the one in which it ended as a master.
                self._note(self._died.get(name, ""), DISK)
            elif what.startswith("clock") and "drift" not in what:
                self._note(self._cluster.row(name), CLOCK)
            elif what.startswith("cut") and self._is_alone_without(name, hosts):
                # A single broker's cut from a nameserver counts at once. `poll` counts a pair's.
                self._note(self._cluster.row(name), NAMESERVERS)

    def _is_alone_without(self, name: str, hosts: list[str]) -> bool:
        """Whether the cut is between a broker without a pair and a nameserver."""
        cluster = self._cluster
        return not cluster.partner(name) and bool({*hosts} & {*cluster.nameserver_names})

    def _ends(self, name: str, fault: str) -> None:
        row = self._cluster.row(name)
        if row:
            self._died[name] = row
            self._note(row, fault)
        elif self._cluster.follows(name):
            self._note(self._cluster.row(self._cluster.partner(name)), SLAVE)

    def _note(self, row: str, fault: str) -> None:
        if row:
            self.reached.setdefault((row, fault), round(trio.current_time(), 6))

    # ---- cuts

    def poll(self) -> None:
        """Look at the links of a pair's master; to be called many times a second."""
        now = trio.current_time()
        for name in self._cluster.broker_names:
            fault = self._cut_of(name)
            cut = self._cuts.get(name)
            if not fault:
                self._cuts.pop(name, None)
            elif cut is None or cut.fault != fault:
                if row := self._cluster.row(name):
                    self._cuts[name] = _Cut(fault, row, now)
                else:
                    self._cuts.pop(name, None)
            elif now - cut.since >= LASTS_S[fault]:
                self._note(cut.row, fault)

    def _cut_of(self, name: str) -> str:
        """Classify a broker's cut links as `BETWEEN`, `NAMESERVERS` or `BOTH`; otherwise ""."""
        cluster = self._cluster
        lost = sum(self._network.is_cut(name, other) for other in cluster.nameserver_names)
        from_them = 2 * lost > len(cluster.nameserver_names)
        if self._network.is_cut(name, cluster.partner(name)):
            return BOTH if from_them else BETWEEN
        return NAMESERVERS if from_them else ""
