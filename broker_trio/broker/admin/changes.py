"""Provides two helpers that the admin requests about topics and about groups share.

One checks the names of a batch deletion. The other delays a response until the nameservers have
the change.
"""

from typing import Final

import trio

from broker_trio.broker.registrar import Registrar
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused

REGISTRATION_WAIT_S: Final = 5.0  # longest wait for the nameservers
DELETIONS_MAX: Final = 1_000  # topics or groups in one request


def names_to_delete(kind: str, names: list[str]) -> list[str]:
    """The topics or groups of a batch deletion, each once. Raises `Refused` 29."""
    if not names or not all(name.strip() for name in names):
        raise Refused(ResponseCode.INVALID_PARAMETER, f"the list of {kind} is empty or has a blank")
    if len(names) > DELETIONS_MAX:
        raise Refused(
            ResponseCode.INVALID_PARAMETER,
            f"{len(names)} {kind} in one request, at most {DELETIONS_MAX} are allowed",
        )
    return list(dict.fromkeys(names))


async def wait_for_registration(registrar: Registrar) -> None:
    """Wait until each nameserver has the topics or has failed: tools ask for a route next."""
    with trio.move_on_after(REGISTRATION_WAIT_S):
        await registrar.synced()
