"""Receives at the master the requests that the other replica forwards (26006, 26007).

A round is handled as a whole or refused as a whole, so that no send overtakes a refused one. Its
sender names the clients' addresses, and must therefore prove that it has the pair's key.
The round's answer does not wait for its one-way requests.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final, final

import trio

from broker_trio.broker.pair.stream.keys import PairKeys
from broker_trio.broker.passing.replay import SendReplay
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import LocalProtocolError, Refused, RemoteProtocolError
from broker_trio.model.hosts import encode_host
from broker_trio.remoting.connection import encode_answer
from broker_trio.remoting.dispatch import PARKED, Parked, Request, Response, Route
from broker_trio.runtime.seams import Entropy
from broker_trio.wire.access.rights import SERVERS
from broker_trio.wire.frames.command import Command
from broker_trio.wire.replication import is_equal
from broker_trio.wire.sends.passed import CHALLENGE, PROOF, decode_round, proof_of

FORWARDED: Final = {
    RequestCode.PAIR_PASS: "ours: forwarded sends",
    RequestCode.PAIR_PASS_CONSUMERS: "ours: forwarded offsets and queue locks",
}


@final
class DistantSession:
    """Implements `Session` for a client of the other replica, to which no connection leads."""

    id = 0  # connections count from 1
    closed = True
    parked_full = False
    is_tls = False
    user = ""

    def __init__(self, peer_address: str) -> None:
        """Raises `RemoteProtocolError` for an address that no record can hold."""
        try:
            encode_host(peer_address)
        except LocalProtocolError as error:
            raise RemoteProtocolError(str(error)) from error
        self.peer_address = peer_address

    def send_oneway(self, command: Command) -> bool:
        del command
        return False

    async def call(self, command: Command) -> Command:
        raise trio.ClosedResourceError(f"request {command.code} cannot reach {self.peer_address}")

    def give_up(self) -> None:
        """Do nothing, because it counts as closed already."""


@final
class PassReceiver:
    """Handles one code of `FORWARDED`. `is_open` says whether it would accept requests now."""

    def __init__(
        self,
        code: RequestCode,
        replay: SendReplay,
        is_open: Callable[[], bool],
        keys: PairKeys,
        broker_name: str,
        entropy: Entropy,
    ) -> None:
        self._replay, self._is_open, self._keys, self._name = replay, is_open, keys, broker_name
        self._code = code
        self._nonce = f"{entropy.getrandbits(128):032x}"

    def routes(self) -> tuple[Route[Any], ...]:
        code, note = self._code, FORWARDED[self._code]
        return (Route(code, None, self._handle, SERVERS, "local", note=note, processor="pair"),)

    def _handle(self, request: Request, _header: object) -> Response | Parked:
        self._check_proof(request)
        if not self._is_open():
            raise Refused(ResponseCode.SERVICE_NOT_AVAILABLE, "it stores no sends now")
        sends = decode_round(request.command.body)
        if not sends:
            return Response()
        senders = [DistantSession(send.remark or "") for send in sends]
        answers: dict[int, list[bytes]] = {}

        def answered(index: int, _send: object, response: Response) -> None:
            if index in answers:
                return
            frame, command = response.frame, sends[index]
            answers[index] = frame(command) if frame else encode_answer(command, response)[1]
            if len(answers) == len(sends):
                body = [part for place in sorted(answers) for part in answers[place]]
                request.answer(Response(body=body))

        self._replay.handle(
            Request(senders[index], send, request.received, partial(answered, index))
            for index, send in enumerate(sends)
        )
        for index, send in enumerate(sends):
            if send.is_oneway:
                answered(index, send, Response())
        return PARKED

    def _check_proof(self, request: Request) -> None:
        challenge = f"{self._nonce}/{request.session.id}"
        given = str(request.command.ext.get(PROOF, "")).encode(errors="replace")
        proofs = (proof_of(key, self._name, challenge).encode() for key in self._keys.all)
        if not any(is_equal(given, proof) for proof in proofs):
            text = (
                f"only a replica with the key of {self._name} may forward sends "
                "(replication.key_file)"
            )
            raise Refused(ResponseCode.NO_PERMISSION, text, {CHALLENGE: challenge})
