"""Lists the gRPC proxies that send heartbeats, for `doctor`, the console and drills.

Routes do not depend on this list. A proxy that shuts down cleanly is removed at once. One whose
heartbeats just stop stays listed for an hour, so that operators can see that it is missing, or
until `cluster forget-proxy` removes it.
"""

from typing import Any, Final, final

from msgspec.structs import replace

from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.remoting.dispatch import Request, Response, Route
from broker_trio.runtime.seams import Clock
from broker_trio.wire.access.rights import SERVERS
from broker_trio.wire.bodies.facts import ProxyView
from broker_trio.wire.headers.route import ProxyHeartbeatRequestHeader as Heartbeat

PROXIES_MAX: Final = 1_000
KEPT_S: Final = 3_600.0
CHARS_MAX: Final = 300
KEYS_CHARS_MAX: Final = 1_000  # enough for all settings of a proxy
EVERY_ADDRESS: Final = ("0.0.0.0", "[::]")  # noqa: S104 -- compared, not bound


@final
class ProxyList:
    """Handles PROXY_HEARTBEAT (26420, ours)."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._heard: dict[tuple[str, str], tuple[float, ProxyView]] = {}

    def routes(self) -> tuple[Route[Any], ...]:
        code = RequestCode.PROXY_HEARTBEAT
        note = "ours: the list of proxies, for `doctor`"
        return (Route(code, Heartbeat, self._heartbeat, SERVERS, "local", note=note),)

    def views(self) -> list[ProxyView]:
        now = self._forget_silent()
        return [
            replace(view, silent_ms=int((now - at) * 1_000)) for at, view in self._heard.values()
        ]

    def _forget_silent(self) -> float:
        now = self._clock.monotonic()
        self._heard = {key: one for key, one in self._heard.items() if now - one[0] < KEPT_S}
        return now

    def _heartbeat(self, request: Request, header: Heartbeat) -> Response:
        host, colon, port = header.address[:CHARS_MAX].rpartition(":")
        if host in EVERY_ADDRESS:
            host = request.session.peer_address.rpartition(":")[0]
        name, address = key = header.name[:CHARS_MAX], host + colon + port
        _, before = self._heard.pop(key, (0.0, ProxyView(name, address)))
        if header.stopping:
            return Response()
        now = self._forget_silent()
        if len(self._heard) >= PROXIES_MAX:
            text = f"{len(self._heard)} proxies are listed, limit {PROXIES_MAX}"
            raise Refused(ResponseCode.SYSTEM_BUSY, text)
        reported = {"server": header.server_expiry_s, "ca": header.ca_expiry_s}
        expiries = {role: seconds for role, seconds in reported.items() if seconds is not None}
        view = ProxyView(
            name,
            address,
            header.version[:CHARS_MAX],
            tls_expiries_s=expiries,
            # Each worker sends heartbeats, but only the first serves HTTP and reports on the file.
            http_address=(header.http_address or before.http_address)[:CHARS_MAX],
            pending_restart=(
                before.pending_restart
                if header.pending_restart is None
                else header.pending_restart[:KEYS_CHARS_MAX].split()
            ),
            waiting=before.waiting if header.waiting is None else header.waiting[:CHARS_MAX],
        )
        self._heard[key] = now, view
        return Response()
