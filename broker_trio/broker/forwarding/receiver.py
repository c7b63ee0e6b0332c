"""Receives at the master the rounds of requests that the other replica forwards.

After a change of master, the former one relays what clients with an old route still send to it.
PAIR_PASS (26006) carries sends, and PAIR_PASS_CONSUMERS (26007) the offset and lock requests of
consumers. The requests go through the ordinary handlers, and their responses return together.

A round is handled as a whole or refused as a whole, so that no send overtakes a refused one. Its
sender names the clients' addresses, and must therefore prove that it has the pair's key, the secret
that master and slave share. The proof is an HMAC of a challenge that is unique to the connection.
The response to a round does not wait for its one-way requests.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final, final

from broker_trio.broker.forwarding.distant import DistantSession
from broker_trio.broker.forwarding.replay import SendReplay
from broker_trio.broker.pair.stream.keys import PairKeys
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.remoting.connection import encode_response
from broker_trio.remoting.dispatch import PARKED, Parked, Request, Response, Route
from broker_trio.runtime.seams import Entropy
from broker_trio.wire.access.rights import SERVERS
from broker_trio.wire.frames.command import Command
from broker_trio.wire.replication import is_equal
from broker_trio.wire.sends.forwarded import CHALLENGE, PROOF, decode_round, proof_of

FORWARDED: Final = {
    RequestCode.PAIR_PASS: "ours: forwarded sends",
    RequestCode.PAIR_PASS_CONSUMERS: "ours: forwarded offsets and queue locks",
}


@final
class _RoundResponses:
    """Collects the responses to the requests of one round, and sends them together."""

    def __init__(self, round_request: Request, commands: list[Command]) -> None:
        self._round_request = round_request
        self._commands = commands
        self._frames: dict[int, list[bytes]] = {}  # The key is the request's index in the round.

    def deliver(self, index: int, _request: Request, response: Response) -> None:
        """Take a handler's response, as a connection does for its own requests."""
        self.add(index, response)

    def add(self, index: int, response: Response) -> None:
        if index in self._frames:
            return  # This one-way request got its placeholder before its handler was done.
        command = self._commands[index]
        if response.frame is not None:
            self._frames[index] = response.frame(command)
        else:
            self._frames[index] = encode_response(command, response).parts
        if len(self._frames) == len(self._commands):
            body = [part for each in sorted(self._frames) for part in self._frames[each]]
            self._round_request.respond(Response(body=body))


@final
class ForwardingReceiver:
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
        self._code = code
        self._replay = replay
        self._is_open = is_open
        self._keys = keys
        self._name = broker_name
        self._nonce = f"{entropy.getrandbits(128):032x}"

    def routes(self) -> tuple[Route[Any], ...]:
        route: Route[None] = Route(
            self._code,
            None,
            self._handle_round,
            SERVERS,
            "local",
            note=FORWARDED[self._code],
            processor="pair",
        )
        return (route,)

    def _handle_round(self, request: Request, _header: object) -> Response | Parked:
        self._check_proof(request)
        request.session.share.mark_as_relay()
        if not self._is_open():
            raise Refused(ResponseCode.SERVICE_NOT_AVAILABLE, "it stores no sends now")
        commands = decode_round(request.command.body)
        if not commands:
            return Response()
        responses = _RoundResponses(request, commands)
        requests = []
        for index, command in enumerate(commands):
            session = DistantSession(command.remark or "")  # The remark has the client's address.
            deliver = partial(responses.deliver, index)
            requests.append(Request(session, command, request.received, deliver))
        self._replay.replay_requests(requests)
        for index, command in enumerate(commands):
            if command.is_oneway:
                responses.add(index, Response())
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
