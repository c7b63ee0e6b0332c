"""Forwards clients' requests from a replica to its master, in rounds.

After a change of master, clients with an old route still send to the former one. Its forwarder.py
and consumers.py use a link to relay their requests to receiver.py at the new master. Only one round
is under way at a time, which keeps the requests in order.

Each round carries a proof that its sender has the pair's key: an HMAC of the *challenge* that the
master has chosen for this connection. The master sends the challenge when it refuses a round
without a valid proof.
"""

from enum import Enum, auto
from typing import Final, final

import trio

from broker_trio.broker.forwarding.held import HOLD_S
from broker_trio.broker.pair.role import PairRole
from broker_trio.broker.pair.stream.keys import PairKeys
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.remoting.client import RemotingClient, Unreachable
from broker_trio.wire.frames.command import Command, Serialize
from broker_trio.wire.sends.forwarded import CHALLENGE, PROOF, decode_round, proof_of

TRUST_S: Final = 1.0  # A round within this time of the last success needs no probe first.
ROUND_S: Final = 10.0  # longer than the master's own timeouts for its disk and its slave
DEPOSED_S: Final = 0.5  # how long a new master still waits for the former master's response
# With these codes the master refuses a round before it handles any of its requests: the proof is
# wrong, it may not write now, or it has manual failover, and so takes no forwarded sends.
NOTHING_STORED: Final = frozenset(
    {
        ResponseCode.NO_PERMISSION,
        ResponseCode.SERVICE_NOT_AVAILABLE,
        ResponseCode.REQUEST_CODE_NOT_SUPPORTED,
    }
)


class RoundFailure(Enum):
    """Says what became of a round that brought no responses."""

    NOT_STORED = auto()  # none of its requests was handled, so it may be sent again
    UNKNOWN = auto()  # the master may have handled it


@final
class ForwardingLink:
    """Sends rounds to the peer. `problem` says why the last one failed, if it did."""

    def __init__(
        self,
        client: RemotingClient,
        role: PairRole,
        keys: PairKeys,
        broker_name: str,
        code: RequestCode = RequestCode.PAIR_PASS,
        round_s: float = ROUND_S,
    ) -> None:
        """`client` must not be shared with the lease, which drops a connection that times out."""
        self.client = client
        self._role = role
        self._peer = role.peer  # of the current or last round
        self._keys = keys
        self._broker_name = broker_name
        self._code = code
        self._round_s = round_s
        self.problem = ""
        self._challenge = ""
        self._trusted_until = float("-inf")
        self._scope = trio.CancelScope()
        self._grace_s = 0.0

    async def is_open(self) -> bool:
        """Return whether the peer accepts sends. An empty round probes that without a risk."""
        if trio.current_time() < self._trusted_until:
            return True
        return not isinstance(await self.send_round([]), RoundFailure)

    def follow_role(self) -> None:
        """End the current round soon if this replica or a third one has become the master."""
        if self._role.is_master or self._role.peer != self._peer:
            self._scope.deadline = min(self._scope.deadline, trio.current_time() + self._grace_s)

    async def send_round(self, frames: list[bytes]) -> list[Command] | RoundFailure:
        """Return the master's response to each frame."""
        self._peer = self._role.peer
        is_probe = not frames
        within_s = HOLD_S if is_probe else self._round_s
        self._grace_s = 0.0 if is_probe else DEPOSED_S
        self._trusted_until = float("-inf")
        command = Command(
            self._code,
            ext={PROOF: proof_of(self._keys.in_use, self._broker_name, self._challenge)},
            body=b"".join(frames),
            serialize=Serialize.CBOR,
        )
        self._scope = trio.move_on_at(trio.current_time() + within_s)
        try:
            with self._scope:
                response = await self.client.call(self._peer, command)
                return self._unpack_round(response, len(frames))
        except Unreachable as error:
            self.problem = str(error)
            return RoundFailure.UNKNOWN if error.sent else RoundFailure.NOT_STORED
        except RemoteProtocolError as error:
            self.problem = f"{self._peer}: {error}"
        else:
            self.problem = f"{self._peer} did not respond in time"
        await self.client.drop(self._peer)
        return RoundFailure.UNKNOWN

    def _unpack_round(self, response: Command, count: int) -> list[Command] | RoundFailure:
        if CHALLENGE in response.ext:
            self._challenge = str(response.ext[CHALLENGE])
        if response.code != ResponseCode.SUCCESS:
            self.problem = f"{self._peer}: {response.remark}"
            is_known = response.code in NOTHING_STORED
            return RoundFailure.NOT_STORED if is_known else RoundFailure.UNKNOWN
        responses = decode_round(response.body)
        if len(responses) != count:
            raise RemoteProtocolError(f"{len(responses)} responses to {count} sends")
        self.problem = ""
        self._trusted_until = trio.current_time() + TRUST_S
        return responses
