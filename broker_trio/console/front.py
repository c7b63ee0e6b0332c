"""Checks each HTTP request before it is routed, and adds the security headers to each response.

It refuses an unknown Host (DNS rebinding) and a form from another site. It
reads what a reverse proxy says about the browser, and hands the request to Starlette by ASGI.
"""

from collections.abc import Iterable
from contextlib import AsyncExitStack
from ipaddress import ip_address, ip_network
from typing import Final, final
from urllib.parse import parse_qsl

import trio
from starlette.datastructures import Headers, MutableHeaders
from starlette.responses import PlainTextResponse, Response
from starlette.types import ASGIApp, Message, Scope

from broker_trio.model.addresses import host_of, is_loopback
from broker_trio.remoting.http.connection import HttpHeaders, HttpRequest, HttpResponse, Respond

FORM_BYTES_MAX: Final = 128 << 10
FORM_S_MAX: Final = 10.0
PROBES: Final = ("/livez", "/readyz")  # load balancers send any Host
HEADERS: Final = {
    "content-security-policy": (
        "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; "
        "connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'; "
        "require-trusted-types-for 'script'"
    ),
    "x-content-type-options": "nosniff",
    "referrer-policy": "same-origin",
    "cross-origin-resource-policy": "same-origin",
    "cache-control": "no-store",
}


@final
class Front:
    """Runs an ASGI application for the HTTP server.

    The request's state gets two members: `form` has the parsed form, or None if it was too large or
    too slow. `held` is an exit stack that is closed after the response has been sent.
    """

    def __init__(self, app: ASGIApp, hosts: Iterable[str], forwarded_from: Iterable[str]) -> None:
        self._app = app
        self._forwarders = [ip_network(network) for network in forwarded_from]
        self._hosts = {host.strip("[]").lower() for host in hosts} - {"0.0.0.0", "::"}  # noqa: S104

    async def handle(self, request: HttpRequest, respond: Respond) -> None:
        """Run the application for one request, or respond with a refusal. Implements `HttpHandler`.

        `receive` and `send` are ASGI's callbacks. The first hands over the whole body at once, and
        the second collects the response, which is sent when its last piece has come.
        """
        scope = self._scope_of(request)
        is_forwarded_https = request.header("x-forwarded-proto") == "https"
        unread = [request.body or b""]
        start: Message = {}
        pieces: list[bytes] = []

        async def receive() -> Message:
            if not unread:
                await trio.sleep_forever()  # the server cancels the page when its browser leaves
            return {"type": "http.request", "body": unread.pop()}

        async def send(message: Message) -> None:
            if message["type"] == "http.response.start":
                start.update(message)
                return
            pieces.append(message.get("body", b""))
            if not message.get("more_body"):
                headers = _secure_headers(start["headers"], is_forwarded_https=is_forwarded_https)
                await respond(HttpResponse(start["status"], headers, pieces))

        form = None
        if request.body is not None:
            form = dict(parse_qsl(request.body.decode(errors="replace")))
        async with AsyncExitStack() as held:
            scope["state"] = {"form": form, "held": held}
            await (self._refusal(scope) or self._app)(scope, receive, send)

    def _scope_of(self, request: HttpRequest) -> Scope:
        raw_path, _, query = request.target.partition(b"?")
        headers = list(request.headers)
        peer = host_of(request.peer.address).strip("[]")
        return {
            "type": "http",
            "asgi": {"version": "3.0", "spec_version": "2.4"},
            "http_version": "1.1",
            "method": request.method,
            "scheme": "https" if request.peer.is_tls else "http",
            "path": request.path,
            "raw_path": raw_path,
            "query_string": query,
            "headers": headers,
            "client": (self._find_browser(peer, Headers(raw=headers)), 0),
        }

    def _refusal(self, scope: Scope) -> Response | None:
        headers = Headers(scope=scope)
        if scope["path"] not in PROBES and not self._is_known(headers.get("host", "")):
            text = "this console does not serve that host name: add it to `hosts` in its settings\n"
            return PlainTextResponse(text, 421)
        if scope["method"] not in {"GET", "HEAD"} and _is_from_another_site(headers):
            return PlainTextResponse(_explain_refused_form(headers), 403)
        return None

    def _find_browser(self, peer: str, headers: Headers) -> str:
        """Return the browser's address: the last hop that is not a trusted proxy.

        Earlier entries of X-Forwarded-For may be forged.
        """
        hops = ",".join(headers.getlist("x-forwarded-for")).split(",")
        try:
            address = ip_address(peer)
            while hops and any(address in network for network in self._forwarders):
                address = ip_address(hops.pop().strip())
                peer = str(address)
        except ValueError:  # a trusted proxy has named nobody, so it stands for the visitor
            return peer
        return peer

    def _is_known(self, header: str) -> bool:
        """Whether the Host header names this console. Its port is ignored, so tunnels work."""
        host = _strip_port(header.lower())
        return host.strip("[]") in self._hosts or is_loopback(f"{host}:1")


def _is_from_another_site(headers: Headers) -> bool:
    """Whether a form comes from another site, by its Sec-Fetch-Site or Origin header.

    Browsers send at least one of them. Scripts send neither, and are allowed.
    """
    if site := headers.get("sec-fetch-site"):
        return site not in {"same-origin", "none"}
    origin = headers.get("origin")
    if origin is None:
        return False
    authority = origin.lower().partition("://")[2]
    # nginx's `$host` has no port. A page of another site cannot set either header in a form.
    spellings = {authority, _strip_port(authority)} - {""}
    hosts = {headers.get(name, "").lower() for name in ("host", "x-forwarded-host")}
    return spellings.isdisjoint(hosts)


def _explain_refused_form(headers: Headers) -> str:
    text = "forms from other sites are refused\n"
    if "sec-fetch-site" in headers:
        return text
    return text + (
        f"This one came from {headers['origin']!r:.200} and asks for {headers.get('host')!r:.200}. "
        "A reverse proxy must pass the browser's Host header on; in nginx: "
        "proxy_set_header Host $http_host;\n"
    )


def _strip_port(authority: str) -> str:
    name, colon, port = authority.rpartition(":")
    return name if colon and port.isdecimal() else authority


def _secure_headers(own: HttpHeaders, *, is_forwarded_https: bool) -> HttpHeaders:
    """The headers of a response, with the security headers that it has not set itself."""
    headers = MutableHeaders(raw=list(own))
    for name, value in HEADERS.items():
        headers.setdefault(name, value)
    if is_forwarded_https:
        _mark_cookie_secure(headers)
    return headers.raw


def _mark_cookie_secure(headers: MutableHeaders) -> None:
    """Add `Secure` to the cookie, for a console behind a reverse proxy that terminates TLS."""
    cookie = headers.get("set-cookie")
    if cookie is not None and "; Secure" not in cookie:
        headers["set-cookie"] = f"{cookie}; Secure"
