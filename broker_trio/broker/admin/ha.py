"""Reports the state of replication to `mqadmin haStatus`: a master's slaves, or a slave's master.

The response has one form for a pair, a master with an Apache slave and a slave of an Apache master.
Speeds are measured while the tool waits. Offsets are commit-log offsets, in bytes.
"""

from typing import Any, Final, final

import msgspec
import trio

from broker_trio.broker.apache.follower import ApacheFollower
from broker_trio.broker.apache.master import ClassicMaster
from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.pairing import Pairing
from broker_trio.model.codes import RequestCode
from broker_trio.remoting.dispatch import Later, Request, Response, Route
from broker_trio.runtime.seams import Clock
from broker_trio.store.store import Store
from broker_trio.wire.access.rights import GET_CLUSTER
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.bodies.stats import HAClientInfo, HAConnectionInfo, HARuntimeInfo

MEASURED_S: Final = 0.5


@final
class HaAdmin:
    """Handles GET_BROKER_HA_STATUS, for whichever kind of replication the broker has attached.

    `pairing` is set in a pair, `classic` on the slave of an Apache master, and `serving` on a
    master that accepts Apache slaves.
    """

    def __init__(self, store: Store, clock: Clock, config: BrokerConfig) -> None:
        self._store = store
        self._clock = clock
        self._config = config
        self.pairing: Pairing | None = None
        self.classic: ApacheFollower | None = None
        self.serving: ClassicMaster | None = None

    def attach_pair(self, pairing: Pairing) -> None:
        self.pairing = pairing

    def attach_apache_master(self, classic: ApacheFollower) -> None:
        self.classic = classic

    def attach_apache_slaves(self, serving: ClassicMaster) -> None:
        self.serving = serving

    def routes(self) -> tuple[Route[Any], ...]:
        return (Route(RequestCode.GET_BROKER_HA_STATUS, None, self.status, GET_CLUSTER, "reads"),)

    def status(self, request: Request, _header: None) -> Later:
        """GET_BROKER_HA_STATUS (907): the offsets and speeds of replication."""
        serialize = request.command.serialize

        async def later() -> Response:
            begun = self._clock.monotonic()
            end = self._store.log.max_offset
            sent = {slave.addr: slave.transfer_from_where for slave in self._slaves()}
            await trio.sleep(MEASURED_S)
            seconds = self._clock.monotonic() - begun
            slaves = [
                msgspec.structs.replace(
                    slave,
                    transferred_byte_in_second=int(
                        (slave.transfer_from_where - sent.get(slave.addr, 0)) / seconds
                    ),
                )
                for slave in self._slaves()
                if slave.addr in sent
            ]
            speed = int((self._store.log.max_offset - end) / seconds)
            return Response(body=encode_body(self._describe_replication(slaves, speed), serialize))

        return later

    def _describe_replication(self, slaves: list[HAConnectionInfo], speed: int) -> HARuntimeInfo:
        replica = self.pairing or self.classic
        if replica is not None and not replica.service.is_master:
            return HARuntimeInfo(master=False, ha_client_runtime_info=self._master(speed))
        return HARuntimeInfo(
            master=True,
            master_commit_log_max_offset=self._store.log.max_offset,
            in_sync_slave_nums=sum(slave.in_sync for slave in slaves),
            ha_connection_info=slaves,
        )

    def _slaves(self) -> list[HAConnectionInfo]:
        """The attached slaves, without their speeds."""
        end = self._store.log.max_offset
        if self.serving is not None:
            gap = self._config.replication.gap_bytes_max
            return [
                _slave(line.address, end, line.reported, line.sent, end - line.reported <= gap)
                for line in self.serving.slaves
                if line.reported >= 0
            ]
        if self.pairing is None:
            return []
        followers = self.pairing.replication.followers
        now = self._clock.monotonic()
        return [
            _slave(one.address, end, one.written, one.sent_offset, followers.in_sync(one, end, now))
            for one in followers.table.values()
        ]

    def _master(self, speed: int) -> HAClientInfo:
        """The master that this slave follows; the address is empty if it follows none."""
        end = self._store.log.max_offset
        if self.classic is not None:
            watch = self.classic.slave.watch
            if not watch.following:
                return HAClientInfo(max_offset=end)
            master = self._config.classic.follow
            heard = watch.asked_at
            flushed = 0
        else:
            assert self.pairing is not None, "a lone broker is a master"
            source = self.pairing.replication.slave.source
            if source is None:
                return HAClientInfo(max_offset=end)
            master = source.address
            heard = source.caught_up_at
            flushed = source.confirm
        at = self._clock.wall_ms() - int((self._clock.monotonic() - heard) * 1_000)
        return HAClientInfo(master, speed, end, at, at, flushed)


def _slave(address: str, end: int, acked: int, sent: int, in_sync: bool) -> HAConnectionInfo:
    return HAConnectionInfo(address, acked, end - acked, in_sync, transfer_from_where=sent)
