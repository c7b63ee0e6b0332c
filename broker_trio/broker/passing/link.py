"""Passes rounds of sends on to the master, one round at a time, which keeps their order."""

from enum import Enum, auto
from typing import Final, final

import trio

from broker_trio.broker.pair.stream.keys import PairKeys
from broker_trio.broker.passing.held import HOLD_S
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.remoting.client import RemotingClient, Unreachable
from broker_trio.wire.frames.command import Command, Serialize
from broker_trio.wire.sends.passed import CHALLENGE, PROOF, decode_round, proof_of

TRUST_S: Final = 1.0  # for so long after an answer, the next round needs no question before it
ROUND_S: Final = 10.0  # a master answers sooner, by its own timeouts for disk and slave
DEPOSED_S: Final = 0.5  # how long a former master's answer may hold up the sends of the new one
NOTHING_STORED: Final = frozenset(
    {
        ResponseCode.NO_PERMISSION,
        ResponseCode.SERVICE_NOT_AVAILABLE,
        ResponseCode.REQUEST_CODE_NOT_SUPPORTED,
    }
)


class RoundFailure(Enum):
    """Says what became of a round that brought no answers."""

    NOT_STORED = auto()
    UNKNOWN = auto()


@final
class PassLink:
    """Sends rounds to the other replica. `problem` says why the last one failed, if it did."""

    def __init__(
        self,
        client: RemotingClient,
        peer: str,
        keys: PairKeys,
        broker_name: str,
        code: RequestCode = RequestCode.PAIR_PASS,
        round_s: float = ROUND_S,
    ) -> None:
        """`client` must be its own: a lease that times out drops the connection that it uses."""
        self.client, self._peer, self._keys, self._name = client, peer, keys, broker_name
        self._code, self._round_s = code, round_s
        self.problem = ""
        self.is_supported = True  # by the peer's release, as far as its last answer shows
        self._challenge = ""
        self._trusted_until = float("-inf")
        self._scope = trio.CancelScope()
        self._grace_s = 0.0

    async def is_open(self) -> bool:
        """Return whether the peer accepts sends. Asking first risks no send on a dead line."""
        return trio.current_time() < self._trusted_until or await self.carry([]) == []

    def cut_short(self) -> None:
        """End the current round soon, because this replica has become the master."""
        self._scope.deadline = min(self._scope.deadline, trio.current_time() + self._grace_s)

    async def carry(self, frames: list[bytes]) -> list[Command] | RoundFailure:
        """Return the master's answer to each frame."""
        within_s, self._grace_s = (self._round_s, DEPOSED_S) if frames else (HOLD_S, 0.0)
        self._trusted_until = float("-inf")
        command = Command(
            self._code,
            ext={PROOF: proof_of(self._keys.in_use, self._name, self._challenge)},
            body=b"".join(frames),
            serialize=Serialize.CBOR,
        )
        self._scope = trio.move_on_at(trio.current_time() + within_s)
        try:
            with self._scope:
                return self._read(await self.client.call(self._peer, command), len(frames))
        except Unreachable as error:
            self.problem = str(error)
            return RoundFailure.UNKNOWN if error.sent else RoundFailure.NOT_STORED
        except RemoteProtocolError as error:
            self.problem = f"{self._peer}: {error}"
        else:
            self.problem = f"{self._peer} did not respond in time"
        await self.client.drop(self._peer)
        return RoundFailure.UNKNOWN

    def _read(self, answer: Command, count: int) -> list[Command] | RoundFailure:
        self.is_supported = answer.code != ResponseCode.REQUEST_CODE_NOT_SUPPORTED
        if CHALLENGE in answer.ext:
            self._challenge = str(answer.ext[CHALLENGE])
        if answer.code != ResponseCode.SUCCESS:
            self.problem = f"{self._peer}: {answer.remark}"
            is_known = answer.code in NOTHING_STORED
            return RoundFailure.NOT_STORED if is_known else RoundFailure.UNKNOWN
        answers = decode_round(answer.body)
        if len(answers) != count:
            raise RemoteProtocolError(f"{len(answers)} responses to {count} sends")
        self.problem, self._trusted_until = "", trio.current_time() + TRUST_S
        return answers
