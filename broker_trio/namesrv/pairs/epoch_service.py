"""Stores the epoch records of pairs, serves requests about them, and recovers a lost file.

The nameservers keep the newest epoch record of each pair, so that a majority of them can decide who
the master is. In settings, file names and logs, this role of a nameserver is called `witness`.

    26001 PAIR_CONFIRM   a master asks for its lease: granted if its epoch is the one on disk
    26002 PAIR_RECORD    a replica sends a new record: checked, written and fsynced
    26003 PAIR_STATUS    reports a pair's record, and what was last heard from its replicas
    26005 PAIR_ADOPT     an operator supplies the records after their loss

    witness.cbor    all records, replaced as a whole; without it the nameserver has lost them

epoch_table.py decides, by the numbered rules of docs/internals/failover-rules.md.

A lost file is read again from the other nameservers (`[witness] others`); a single nameserver needs
an operator for that. `[witness] new` is for the very first start of a cluster in an empty
directory, as `broker-trio up` does it.
"""

from collections.abc import Callable, Collection
from typing import Any, Final, final

import structlog
import trio

from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import NO_SPACE, Refused, RemoteProtocolError, StoreFailed
from broker_trio.model.pair import EpochRecord, MemberStatus, ProbeReport, is_store_id
from broker_trio.namesrv.config import WitnessSection
from broker_trio.namesrv.pairs.epoch_table import EpochTable, Known, highest
from broker_trio.namesrv.pairs.hearing import HeardMasters
from broker_trio.namesrv.pairs.probing import ReplicaProbes
from broker_trio.namesrv.pairs.sightings import Sightings
from broker_trio.namesrv.routes.table import RouteTable
from broker_trio.remoting.client import RemotingClient, Unreachable
from broker_trio.remoting.dispatch import Later, Request, Response, Route
from broker_trio.runtime.address_list import AddressList
from broker_trio.runtime.seams import Clock, Disk
from broker_trio.store import snapshot
from broker_trio.wire.access.rights import ADMINISTRATORS, CLUSTER_WORK, GET_CLUSTER, SERVERS
from broker_trio.wire.bodies import pair as bodies
from broker_trio.wire.frames.command import Command, Serialize

log = structlog.get_logger("namesrv")

FILE: Final = "witness.cbor"
ASK_S: Final = 3.0
SKEW: Final = 1.02  # A lease is assumed to last 2 % longer, for clock drift.
SAVING_MAX: Final = 256  # epoch records that wait for the file


@final
class EpochService:
    """Serves epoch records. Calls `on_master` with a broker name whose master changed."""

    def __init__(
        self,
        clock: Clock,
        disk: Disk,
        config: WitnessSection,
        routes: RouteTable | None = None,
        probes: ReplicaProbes | None = None,
    ) -> None:
        self._probes = probes
        self._sightings = None if probes is None else Sightings(probes)
        self._routes = routes
        self._clock = clock
        self._disk = disk
        self._config = config
        self.others = AddressList(config.others)  # in force; the file may change them
        self.epoch_table = EpochTable(None, others=len(config.others), wait_until=float("inf"))
        self.heard = HeardMasters(clock.monotonic())
        self.taken = 0
        self.refused = 0
        self.on_master: list[Callable[[str], None]] = []
        self._saving = trio.Lock()

    def take_others(self, others: Collection[str]) -> str:
        """Put a new list of the other nameservers in force. Return why it must wait, or ""."""
        # Rule 24: the one that leaves may be the only other that has a record which this one lost.
        if self.epoch_table.forgot and not set(others) >= set(self.others.addresses):
            return (
                "this nameserver must first recover its epoch records from the present list, or "
                "get them by broker-trio pair adopt"
            )
        self.others.replace(others)
        self.epoch_table.others = len(self.others.addresses)
        return ""

    def load(self) -> None:
        """Read the file at startup.

        - It is readable: its records are in force.
        - It is missing, and `new` is set: begin with no records. `run` writes the first file.
        - It is damaged, or missing without `new`: this nameserver has lost its records (`forgot`).
          It may take those of the others only after any lease that it granted has expired.
        """
        config = self._config
        known = snapshot.load(self._disk, FILE, Known)
        if known is None and config.new and not self._disk.exists(FILE):
            known = Known({})
        wait_s = (config.lease_ms * SKEW + config.heartbeat_ms) / 1_000
        until = self._clock.monotonic() + wait_s
        self.epoch_table = EpochTable(None, others=len(config.others), wait_until=until)
        if known is not None:
            self.epoch_table.state = known
            # `kept` is what is on disk. While it differs from `state`, a save is due.
            self.epoch_table.kept = known if self._disk.exists(FILE) else None
        else:
            # A lone nameserver may serve no pair at all, so its missing file is no cause for a
            # warning.
            say = log.warning if config.others else log.info
            say("witness.forgot", others=len(config.others), needed=self.epoch_table.needed)

    async def run(self, client: RemotingClient) -> None:
        """Write a first file, or recover a lost one; return when it is on disk.

        While the records are lost, ask the other nameservers for theirs at every heartbeat. Without
        others, only an operator can supply them. A full disk is only logged.

        Raises `StoreFailed`. A cancel leaves the file as it was.
        """
        while True:
            if self.epoch_table.forgot and self.others.addresses:
                await self._relearn(client)
            try:
                await self._save()
            except Refused as refusal:
                log.warning("witness.unsaved", reason=refusal.remark)
            if not self.epoch_table.forgot:
                return
            await trio.sleep(self._config.heartbeat_ms / 1_000)

    # -- requests --------------------------------------------------------------------------------

    def routes(self) -> tuple[Route[Any], ...]:
        """The requests of replicas and operators, which Apache's nameservers do not have."""
        note = "ours: the master of a pair"
        return (
            Route(RequestCode.PAIR_CONFIRM, None, self.confirm, SERVERS, "local", note=note),
            Route(RequestCode.PAIR_RECORD, None, self.record, SERVERS, "local", note=note),
            Route(RequestCode.PAIR_STATUS, None, self.status, GET_CLUSTER, "reads", note=note),
            Route(RequestCode.PAIR_ADOPT, None, self.adopt, ADMINISTRATORS, "configures",
                  note=note),
        )  # fmt: skip

    def confirm(self, request: Request, _header: object) -> Response:
        """PAIR_CONFIRM: whether an epoch is that of the epoch record on disk (rule 13)."""
        asked = bodies.decode(request.command.body, bodies.ConfirmRequest)
        name = asked.broker_name
        master = asked.epoch.master
        # Even a refused request shows that its master is alive, which a slave checks before a
        # failover. Unknown pairs are ignored, unless all are unknown because the records are lost.
        if (self.epoch_table.forgot or self.epoch_table.record(name)) and is_store_id(master):
            self.heard.asked(
                name, master, asked.vitals, request.session.id, self._clock.monotonic()
            )
        yes = self.epoch_table.confirms(name, asked.epoch)
        # A confirmed master may ask this nameserver to test the ports of both replicas (`probe`).
        if yes and asked.probe is not None and self._probes is not None:
            self._probes.asked(name, master, asked.probe)
        return self._respond_with_verdict(name, yes=yes)

    def record(self, request: Request, _header: object) -> Later | Response:
        """PAIR_RECORD: accept an epoch record by rule 1, and respond once it is on disk."""
        body = bodies.decode(request.command.body, bodies.Announcement)
        name = body.broker_name
        record = body.record
        if self._saving.statistics().tasks_waiting >= SAVING_MAX:
            text = f"{SAVING_MAX} records wait for {FILE}, limit {SAVING_MAX} (SAVING_MAX)"
            raise Refused(ResponseCode.SYSTEM_BUSY, text)
        before = self.epoch_table.master_of(name)
        why = self.epoch_table.take(name, record)
        if why:
            self.refused += 1
            log.warning("witness.refused", broker=name, epoch=str(record.epoch), reason=why)
            return self._respond_with_verdict(name, yes=False, why=why)
        if before != record.master:
            for master_changed in self.on_master:
                master_changed(name)

        async def later() -> Response:
            await self._save()
            held = self.epoch_table.record(name)
            if held is None or held.epoch < record.epoch:
                return self._respond_with_verdict(name, yes=False, why="it could not be written")
            return self._respond_with_verdict(name, yes=True)

        return later

    def _respond_with_verdict(self, name: str, *, yes: bool, why: str = "") -> Response:
        if not why and self.epoch_table.forgot:
            why = "this nameserver lost its epoch records"
        record = self.epoch_table.record(name)
        verdict = bodies.EpochRecordResponse(yes=yes, why=why, record=record)
        return Response(body=bodies.encode(verdict))

    def status(self, request: Request, _header: object) -> Response:
        """PAIR_STATUS: report one pair.

        With `table`, return all epoch records on disk, for a nameserver that has lost its own.
        """
        asked = bodies.decode(request.command.body, bodies.Naming)
        if asked.table:
            kept = self.epoch_table.kept
            known = bodies.Table(forgot=kept is None, records=kept.records if kept else {})
            return Response(body=bodies.encode(known))
        name = asked.broker_name
        if asked.report is not None:
            request.require(CLUSTER_WORK)  # A report starts probes, and can cause a failover.
            if self._sightings is not None and self.epoch_table.record(name):
                self._sightings.note(name, asked.report, self._clock.monotonic())
        elif self._probes is not None:
            self._probes.hurry(name)
        return Response(body=bodies.encode(self._describe_status(name)))

    def report_probes(self, name: str) -> ProbeReport | None:
        """Return a pair's probe results; None unless its current master has requested probes."""
        if self._probes is None:
            return None
        return self._probes.report(name, self.epoch_table.master_of(name))

    def _describe_status(self, name: str) -> MemberStatus:
        epoch_table = self.epoch_table
        routes = self._routes
        now = self._clock.monotonic()
        return MemberStatus(
            broker_name=name,
            is_nameserver=True,
            forgot=epoch_table.forgot,
            record=epoch_table.record(name),
            is_drained=routes is not None and name in routes.wiped,
            lacks_master=routes is not None and not routes.has_master(name),
            hearing=self.heard.report(name, now),
            probes=self.report_probes(name),
            sightings={} if self._sightings is None else self._sightings.describe(name, now),
        )

    def adopt(self, request: Request, _header: object) -> Later:
        """PAIR_ADOPT: take an operator's epoch records in place of lost ones."""
        body = bodies.decode(
            request.command.body, bodies.Adoption, bytes_max=bodies.TABLE_BYTES_MAX
        )
        why = self.epoch_table.adopt(body.records)
        if why:
            raise Refused(ResponseCode.ILLEGAL_OPERATION, why)
        log.warning("witness.adopted", peer=request.session.peer_address, names=len(body.records))

        async def later() -> Response:
            await self._save()
            return Response(body=bodies.encode(self._describe_status("")))

        return later

    # -- the file --------------------------------------------------------------------------------

    async def _save(self) -> None:
        """Return once every epoch record accepted before is on disk."""
        async with self._saving:
            while (state := self.epoch_table.unsaved) is not None:
                with trio.CancelScope(shield=True):
                    await self._write(state)
                self.epoch_table.saved(state)
                self.taken += 1
                log.info("witness.saved", names=len(state.records))

    async def _write(self, state: Known) -> None:
        path = f"{self._disk.root}/{FILE}"
        try:
            await snapshot.save(self._disk, FILE, state)
        except OSError as error:
            if error.errno in NO_SPACE:
                self.epoch_table.revert()
                text = f"no space for {path}"
                raise Refused(ResponseCode.SYSTEM_ERROR, text) from error
            raise StoreFailed(f"{path}: {error}") from error

    # -- after a loss ----------------------------------------------------------------------------

    async def _relearn(self, client: RemotingClient) -> None:
        tables: list[dict[str, EpochRecord]] = []

        async def ask(address: str) -> None:
            table = await fetch_table(client, address)
            if table is not None:
                tables.append(table)

        async with trio.open_nursery() as nursery:
            for address in self.others.addresses:
                nursery.start_soon(ask, address)
        why = self.epoch_table.relearn(tables, self._clock.monotonic())
        if why:
            log.debug("witness.silent", reason=why)
            return
        log.warning("witness.relearnt", read=len(tables))
        for name in highest(tables):
            for master_changed in self.on_master:
                master_changed(name)


async def fetch_table(client: RemotingClient, address: str) -> dict[str, EpochRecord] | None:
    """The records that another nameserver has on disk; None if it is silent or lost them too."""
    body = bodies.encode(bodies.Naming(broker_name="", table=True))
    command = Command(RequestCode.PAIR_STATUS, body=body, serialize=Serialize.CBOR)
    with trio.move_on_after(ASK_S):
        try:
            response = await client.call(address, command)
            if response.code == ResponseCode.SUCCESS:
                most = bodies.TABLE_BYTES_MAX
                table = bodies.decode(response.body, bodies.Table, bytes_max=most)
                return None if table.forgot else table.records
        except (Unreachable, RemoteProtocolError) as error:
            log.debug("witness.unanswered", address=address, problem=str(error))
    return None
