"""Handles the requests of `verify`, which report this store's damage or start a check of it.

The command `broker-trio verify` sends them. VERIFY starts a background pass that reads the store
and repairs what it can. With `gives_up`, damage that cannot be repaired is declared lost. Both
requests respond with the report: the progress of that pass, and the repairs and losses so far.
"""

from typing import Any, final

from broker_trio.model.codes import RequestCode
from broker_trio.remoting.dispatch import Request, Response, Route
from broker_trio.store.integrity.service import StoreIntegrity
from broker_trio.wire.access.rights import ADMINISTRATORS, GET_CLUSTER
from broker_trio.wire.integrity import VerifyRequest, decode_integrity, encode_integrity


@final
class IntegrityRequests:
    """Handles INTEGRITY and VERIFY, on masters and slaves alike."""

    def __init__(self, integrity: StoreIntegrity) -> None:
        self._integrity = integrity

    def routes(self) -> tuple[Route[Any], ...]:
        note = "ours: damage in the store"
        return (
            Route(RequestCode.INTEGRITY, None, self.report, GET_CLUSTER, "reads", note=note),
            Route(RequestCode.VERIFY, None, self.verify, ADMINISTRATORS, "configures", note=note),
        )

    def report(self, _request: Request, _header: object) -> Response:
        return Response(body=encode_integrity(self._integrity.report()))

    def verify(self, request: Request, header: object) -> Response:
        asked = decode_integrity(request.command.body, VerifyRequest)
        request.notes.action = "give up damaged messages" if asked.gives_up else "verify the store"
        self._integrity.verify(asked)
        return self.report(request, header)
