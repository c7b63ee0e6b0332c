"""Encodes PAIR_PASS (26006), in which a replica forwards a round of sends to its master.

    request   ext: proof       body: the clients' frames, each with its sender's address as remark
    SUCCESS                    body: the frames of their responses, in the same order
    NO_PERMISSION              ext: the challenge of this connection, which the proof did not fit
    SERVICE_NOT_AVAILABLE      this broker stores nothing now

The proof is an HMAC, with the pair's key, of a challenge that the master gives each connection.
After the two refusals nothing was stored. An empty round asks whether sends would be accepted.
The response to a one-way request is SUCCESS, whatever becomes of it.

PAIR_PASS_CONSUMERS (26007) carries the offset and lock requests of consumers in the same way.
"""

import hmac
from typing import Final

import msgspec

from broker_trio.model.errors import RemoteProtocolError
from broker_trio.wire.frames.command import Command
from broker_trio.wire.frames.frame import FrameBuffer
from broker_trio.wire.frames.serialize import FRAME_SIZE_MAX, encode

PROOF: Final = "proof"
CHALLENGE: Final = "challenge"
FORWARDED: Final = "passedOn"  # in a response, it tells the client that its route is outdated
ROUND_SENDS_MAX: Final = 1_024


def proof_of(key: bytes, broker_name: str, challenge: str) -> str:
    """Return the proof that the sender is a replica of this pair, valid on one connection."""
    text = f"pass {broker_name} {challenge}".encode(errors="replace")
    return hmac.digest(key, text, "sha256").hex()


def encode_send(command: Command, sender: str) -> bytes:
    """Return a client's request as a part of a round. Raises `LocalProtocolError`."""
    return encode(msgspec.structs.replace(command, remark=sender))


def decode_round(body: bytes) -> list[Command]:
    """Return the sends or the responses of a round. Raises `RemoteProtocolError`."""
    # The response to a batch lists all its ids.
    frames = FrameBuffer(header_size_max=FRAME_SIZE_MAX)
    frames.receive_data(body)
    commands: list[Command] = []
    while len(commands) < ROUND_SENDS_MAX and (command := frames.next_command()) is not None:
        commands.append(command)
    if frames.buffered:
        raise RemoteProtocolError(
            f"{frames.buffered} bytes follow {len(commands)} frames, limit {ROUND_SENDS_MAX} frames"
        )
    return commands
