"""Queries the running replica that is being backed up to a directory.

The backup asks it how far its log is confirmed, which is where the copy ends, and has it verify and
repair what the copy cannot prove to be intact.
"""

import shlex
from typing import Final, NamedTuple, final

import msgspec

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.pairs.view import kept_of
from broker_trio.ops.backup.cluster_state import AskCluster, ask_log_range
from broker_trio.ops.backup.copying import ConfirmedEnd
from broker_trio.ops.errors import NobodyReached
from broker_trio.ops.integrity.running import ReplicaResult, fetch_reports, verify_replicas
from broker_trio.wire.integrity import VerifyRequest

VERIFY_BYTES_PER_S: Final = 64 << 20  # limited, because the replica also serves clients


@final
class CopiedReplica(NamedTuple):
    """A running broker. Its pair may be unhealthy, if an operator has chosen it."""

    ask: AskCluster
    broker: str
    address: str
    is_paired: bool

    def ask_end(self) -> ConfirmedEnd:
        return self.ask(self._fetch_end)

    async def _fetch_end(self, cluster: Cluster) -> ConfirmedEnd:
        if not self.is_paired:
            return ConfirmedEnd((await ask_log_range(cluster, self.address)).stop)
        view = await cluster.admin.pairs.look(self.broker, (self.address,))
        own = view.replicas.get(self.address)
        if own is None:
            raise NobodyReached(
                f"{self.broker} at {self.address} does not respond: {view.silent}",
                f"broker-trio pair status {shlex.quote(self.broker)}",
            )
        end = own.durable_end
        if view.master is not None:
            end = min(end, view.master.confirm_offset)
        kept = kept_of(own)
        status = msgspec.to_builtins({"replicas": view.replicas, "witnesses": view.nameservers})
        return ConfirmedEnd(end, kept.store_id, tuple(kept.established.epoch), status)

    def fetch_report(self) -> ReplicaResult:
        """Return what the replica has found and repaired so far."""
        return self.ask(self._fetch_report)

    async def _fetch_report(self, cluster: Cluster) -> ReplicaResult:
        replicas = await fetch_reports(cluster, self.broker, (self.address,))
        (own,) = (one for one in replicas if one.address == self.address)
        return own

    def verify(self, offset: int) -> ReplicaResult:
        """Have the log verified and repaired from this offset on."""

        async def run_pass(cluster: Cluster) -> ReplicaResult:
            own = await self._fetch_report(cluster)
            request = VerifyRequest(bytes_per_s=VERIFY_BYTES_PER_S, from_offset=offset)
            (result,) = await verify_replicas(cluster, [own], request)
            return result

        return self.ask(run_pass)
