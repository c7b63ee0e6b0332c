"""Makes a replica's registration at the nameservers follow its role in the pair.

A replica that is not the master also names the master's address. A nameserver that hears only this
replica can then still lead clients to the master, although nameservers exchange no routes. The name
is withdrawn when the master is lost: clients then avoid the pair, and read from its slave.
"""

from typing import Final, final

import trio

from broker_trio.broker.pair.machine import NEVER
from broker_trio.broker.pair.replica import PairReplica
from broker_trio.broker.pair.stream.slave import Slave
from broker_trio.broker.registrar import Registrar
from broker_trio.model.addresses import HA_OFFSET, neighbour
from broker_trio.model.pair import DECLARED_LOST
from broker_trio.model.route import MASTER_ID
from broker_trio.runtime.seams import Clock

POLL_S: Final = 0.5
# A slave reconnects in each new epoch. A client that found no master in that moment would have none
# for half a minute, so the name outlasts a short gap.
GAP_S: Final = 0.75


@final
class PairRegistration:
    """Tells the registrar the replica's broker id, and where its master is."""

    def __init__(self, replica: PairReplica, slave: Slave, clock: Clock) -> None:
        self._replica = replica
        self._slave = slave
        self._clock = clock
        self._registrar: Registrar
        self._master = ""
        self._found_at = NEVER

    def attach(self, registrar: Registrar) -> None:
        """Call this once, before `run`. The registrar is built after the pair."""
        self._registrar = registrar
        self._replica.on_change.append(self._register)
        self._replica.on_taken.append(registrar.again)  # nameservers get a switchover's record late
        self._register()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Keep the master's address current, until cancelled."""
        task_status.started()
        while True:
            await trio.sleep(POLL_S)
            self._register()

    def _register(self) -> None:
        """Register as the master while this replica has that role, and else as a slave.

        A master stays registered while it makes its next epoch record. Otherwise a client that
        asked for the route in that moment would have no master for half a minute.
        """
        replica = self._replica
        machine = replica.machine
        state = machine.state
        store_id = replica.store_id
        goes_on = state.established.master == store_id == state.promised.master and not state.fenced
        is_master = replica.is_master or (goes_on and not machine.must_renew)
        self._update_master(is_master=is_master)
        broker_id = MASTER_ID if is_master and not self._master else replica.settings.replica_id
        self._registrar.withhold(DECLARED_LOST if machine.is_declared_lost else "")
        self._registrar.become(broker_id, store_id, self._master)

    def _update_master(self, *, is_master: bool) -> None:
        now = self._clock.monotonic()
        automation = self._replica.automation
        found = "" if automation is None else automation.find_other_master()
        source = self._slave.source
        # A learner may still follow a master that has been replaced.
        if not found and not is_master and source is not None and not self._replica.is_spare:
            found = self._master or neighbour(source.address, -HA_OFFSET)
        if found:
            self._master = found
            self._found_at = now
        elif is_master or now - self._found_at > GAP_S:
            self._master = ""
