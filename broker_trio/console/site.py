"""Routes the console's URLs to its pages, checks sessions, and turns errors into pages."""

from collections.abc import Awaitable, Callable
from hmac import compare_digest
from importlib.resources import files
from typing import Final

import msgspec
import structlog
import trio
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, RedirectResponse, Response
from starlette.routing import Route

from broker_trio.client.admin.partial import allow_partial
from broker_trio.client.admin.problems import NoSuchGroup
from broker_trio.client.errors import AccessRefused, InvalidArgument, NoRoute, NotSignedIn
from broker_trio.console.front import FORM_BYTES_MAX, FORM_S_MAX, Front
from broker_trio.console.pages import (
    actions,
    cluster,
    drills,
    events,
    groups,
    lists,
    lite,
    messages,
    runbooks,
    sign_in,
    topics,
)
from broker_trio.console.render import link
from broker_trio.console.visit import BadRequest, Console, Forbidden, FormTooLarge, NotFound, Visit
from broker_trio.model.addresses import host_of, is_loopback
from broker_trio.model.parse.addresses import join_address
from broker_trio.ops.connection.advice import failure_of, next_command
from broker_trio.ops.errors import Failure, NobodyReached, sole_error
from broker_trio.runtime.network import resolve
from broker_trio.runtime.tls.seam import NO_TLS

PageHandler = Callable[[Visit], Awaitable[Response]]

PAGE_S_MAX: Final = 30.0
NO_TLS_ADVICE: Final = (
    "turn on TLS in the cluster, or add its network to tls.plaintext_from in the console's settings"
)
PAGES: Final[dict[str, PageHandler]] = {
    "GET /": cluster.picture,
    "GET /search": lists.search,
    "GET /topics": topics.topic_list,
    "GET /topics/{name}": topics.topic,
    "GET /topics/{name}/messages": messages.browse,
    "GET /topics/{name}/lite": lite.lite_topics,
    "GET /message": messages.story,
    "GET /message/body": messages.download,
    "GET /groups": groups.group_list,
    "GET /groups/{name}": groups.group,
    "GET /dead-letters": groups.dead_letter_list,
    "GET /dead-letters/{name}": groups.dead_letters,
    "GET /dead-letters/{name}/export": groups.export_dead_letters,
    "GET /events": events.show_events,
    "GET /timers": lists.timers,
    "GET /transactions": lists.transactions,
    "GET /clients": lists.clients,
    "GET /accounts": lists.accounts,
    "GET /drills": drills.drill_list,
    "GET /drills/{name}": drills.report,
    "GET /actions/{name}": actions.form,
    "POST /actions/{name}": actions.plan,
    "GET /changes/{name}": actions.change,
    "POST /changes/{name}": actions.decide,
}
WITHOUT_SESSION: Final[dict[str, PageHandler]] = {
    "GET /sign-in": sign_in.form,
    "POST /sign-in": sign_in.sign_in,
    "POST /sign-out": sign_in.sign_out,
    "GET /runbooks": runbooks.runbook_list,
    "GET /runbooks/": runbooks.runbook_list,
    "GET /runbooks/{name}": runbooks.runbook,
    "GET /runbooks/{name}/": runbooks.runbook,
    "GET /{name:path}": lists.unknown,
}
# The templates whose block `form` an error page shows again, with what was typed.
FORMS: Final = {
    "GET /topics": "topics",
    "GET /topics/{name}/messages": "messages",
    "GET /topics/{name}/lite": "lite_topics",
    "GET /message": "find_message",
    "GET /groups": "groups",
    "GET /dead-letters": "dead_letter_list",
    "GET /events": "events",
    "GET /timers": "timers",
    "GET /transactions": "transactions",
    "GET /clients": "clients",
    "GET /accounts": "accounts",
}
STATIC: Final = {
    "charts.css": "text/css",
    "console.css": "text/css",
    "console.js": "text/javascript",
    "icon.svg": "image/svg+xml",
}
STATUSES: Final[tuple[tuple[int, tuple[type[Exception], ...]], ...]] = (
    (400, (BadRequest, InvalidArgument)),
    (403, (Forbidden, AccessRefused)),
    (404, (NotFound, NoRoute, NoSuchGroup)),
    (413, (FormTooLarge,)),
)

log = structlog.get_logger("console")


def application(console: Console) -> Front:
    """All routes, behind the checks of each request."""
    fixed = {
        "/livez": PlainTextResponse("alive\n"),
        "/readyz": JSONResponse({"ready": True, "reasons": [], "progress": {}}),
    }
    for name, kind in STATIC.items():
        content = (files(__package__) / "static" / name).read_bytes()
        headers = {"cache-control": "max-age=3600"}
        fixed[f"/static/{name}"] = Response(content, headers=headers, media_type=kind)
    routes = [Route(path, response, methods=["GET"]) for path, response in fixed.items()]
    routes.append(_route_configz(console))
    routes += [_route(console, key, _require_sign_in(page)) for key, page in PAGES.items()]
    routes += [_route(console, key, page) for key, page in WITHOUT_SESSION.items()]
    hosts = [host_of(console.config.listen), *console.config.hosts]
    return Front(Starlette(routes=routes), hosts, console.config.forwarded_from)


def _route_configz(console: Console) -> Route:
    """The page /configz. Where accounts are enforced, it is only for the console's own host.

    A sign-in would need the nameservers, and this page must work while they are replaced.
    """
    own_ip = host_of(resolve(console.config.listen)).strip("[]")

    async def endpoint(request: Request) -> Response:
        ip = request.client.host if request.client else ""
        is_forwarded = any(name in request.headers for name in ("forwarded", "x-forwarded-for"))
        is_own_host = (ip == own_ip or is_loopback(join_address(ip, 1))) and not is_forwarded
        if console.config.auth.mode == "enforcing" and not is_own_host:
            return PlainTextResponse("only the console's own host may read this page\n", 403)
        return JSONResponse(msgspec.to_builtins(console.follower.report()))

    return Route("/configz", endpoint, methods=["GET"])


def _route(console: Console, key: str, page: PageHandler) -> Route:
    method, path = key.split()

    async def endpoint(request: Request) -> Response:
        with allow_partial() as omissions:
            return await respond(Visit(console, request, omissions))

    async def respond(visit: Visit) -> Response:
        if visit.request.state.form is None:
            text = f"a form may have {FORM_BYTES_MAX} bytes once encoded, and take {FORM_S_MAX:g} s"
            too_large = FormTooLarge(text, "the command line takes larger messages")
            return _render_failure(visit, key, too_large)
        try:
            with trio.move_on_after(PAGE_S_MAX):
                return await page(visit)
        except Exception as error:  # noqa: BLE001 -- shown, and logged if it is a defect
            cause = sole_error(error) if isinstance(error, ExceptionGroup) else error
            return _render_failure(visit, key, cause)
        advice = visit.command("broker-trio doctor")
        return _render_failure(
            visit, key, NobodyReached(f"no result within {PAGE_S_MAX:g} s", advice)
        )

    return Route(path, endpoint, methods=[method])


def _require_sign_in(page: PageHandler) -> PageHandler:
    """Wrap a page so that it needs a session and, for a form, the session's token.

    The cluster confirms the account for each page, so a session ends with its account.
    """

    async def checked(visit: Visit) -> Response:
        console = visit.console
        session = visit.session
        if not visit.is_in:
            return _to_sign_in(visit)
        is_form = visit.request.method == "POST"
        if is_form and not compare_digest(visit.raw("token").encode(), session.token.encode()):
            raise Forbidden("this form is from an earlier session", "check it, and send it again")
        # `console.pages` limits how many pages ask the cluster at once.
        async with console.pages, console.open(session) as connected:
            if await visit.enter(connected):
                return await page(visit)
        console.sessions.end(session)
        return _to_sign_in(visit)

    return checked


def _to_sign_in(visit: Visit) -> Response:
    back = visit.here() if visit.request.method == "GET" else "/"
    return RedirectResponse(link("sign-in", next=None if back == "/" else back), 303)


def _render_failure(visit: Visit, key: str, error: BaseException) -> Response:
    """Turn a page's error into an error page, or into a redirect to the sign-in form."""
    # The cluster demands an account, and the visitor has not signed in.
    if isinstance(error, NotSignedIn) and not visit.session.user:
        return _to_sign_in(visit)
    failure = failure_of(error, visit.target, changes=False)
    if not isinstance(failure, Failure):  # `failure_of` returns an unexpected error unchanged
        log.error("console.page_failed", path=visit.request.scope["path"], exc_info=error)
        failure = Failure("the console has a defect", "its log has the traceback")
        return _render_with_form(visit, key, 500, failure)
    if not visit.cluster_name and isinstance(failure, NobodyReached):
        # The cluster did not respond even to the page's first requests, which find its name. The
        # usual advice for that is about a command's options, which a visitor cannot change.
        failure.advice = next_command("broker-trio doctor", visit.target)
    # A server speaks no TLS. The usual text advises on a client's URL, not the console's settings.
    if NO_TLS in failure.message:
        text = failure.message.replace(NO_TLS, "it speaks no TLS, which the console demands")
        failure = Failure(text, NO_TLS_ADVICE)
    status = next((code for code, kinds in STATUSES if isinstance(error, kinds)), 502)
    return _render_with_form(visit, key, status, failure)


def _render_with_form(visit: Visit, key: str, status: int, failure: Failure) -> Response:
    """Show a failure above the form that has led to it, if the route `key` has one."""
    if key == "POST /actions/{name}" and visit.name in actions.ACTIONS:
        return visit.render("action", status, action=actions.ACTIONS[visit.name], failure=failure)
    if key == "POST /sign-in":
        return visit.render("sign_in", status, problem=failure.message)
    return visit.render("failure", status, failure=failure, status=status, form=FORMS.get(key))
