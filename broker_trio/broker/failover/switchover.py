"""Makes the slave the master without losing a message, when the master stops or cannot serve.

autopilot.py calls this on the master, under the rules T3, T8 and T12 of automatic failover. The
master pauses its writes, waits until the slave has everything, and sends the slave the command
"handover", which is the name of a switchover on the wire.
"""

from typing import Final

import structlog
import trio

from broker_trio.broker.failover.survey import ask
from broker_trio.broker.pair.replica import PairLog, PairReplica
from broker_trio.broker.pair.stream.streams import Replication
from broker_trio.model.codes import RequestCode
from broker_trio.model.errors import Refused, RemoteProtocolError
from broker_trio.model.pair import Cause, PairState
from broker_trio.remoting.client import RemotingClient, Unreachable
from broker_trio.wire.bodies import pair as bodies

SWITCHOVER_S: Final = 3.0
POLL_S: Final = 0.01

log = structlog.get_logger()


async def switch_over(
    replica: PairReplica,
    replication: Replication,
    commit_log: PairLog,
    client: RemotingClient,
    now: float,
    cause: Cause,
) -> None:
    """Pause writes, and make the slave the master. After a failure, resume writing here."""
    name = replica.settings.broker_name
    peer = replica.peer
    acks = replication.acks
    try:
        with trio.fail_after(SWITCHOVER_S):
            replica.pause(now)
            if acks.waiting_count:  # a master that has handed over could only fail these sends
                await acks.confirmed(commit_log.max_offset)
            await replication.markers.drain()
            action = bodies.PairAction(
                broker_name=name,
                kind="handover",
                end=commit_log.max_offset,
                automatic=True,
                for_space=cause == "master_full",
                is_cut_off=cause == "master_cut_off",
            )
            status = await ask(client, peer, RequestCode.PAIR_ORDER, action)
            while status.state != PairState.MASTER:
                await trio.sleep(POLL_S)
                naming = bodies.Naming(broker_name=name)
                status = await ask(client, peer, RequestCode.PAIR_STATUS, naming)
    except (Refused, Unreachable, RemoteProtocolError, trio.TooSlowError) as error:
        log.warning("pair.not_handed_over", reason=str(error) or f"not within {SWITCHOVER_S:g} s")
        replica.machine.resume()
    else:
        log.info("pair.handed_over", to=peer)
