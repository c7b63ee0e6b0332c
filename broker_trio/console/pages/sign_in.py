"""The console's pages for signing in with an account of the cluster, and for signing out."""

import structlog
import trio
from starlette.responses import RedirectResponse, Response

from broker_trio.client.errors import NotSignedIn
from broker_trio.console.sessions import ATTEMPTS_S, ConsoleSession
from broker_trio.console.visit import Visit
from broker_trio.model.access.account import NAME_CHARS_MAX, check_account_name
from broker_trio.model.access.secret import Secret, check_secret

log = structlog.get_logger("audit")


async def form(visit: Visit) -> Response:
    return visit.render("sign_in", problem="")


async def sign_in(visit: Visit) -> Response:
    console = visit.console
    now = trio.current_time()
    user = visit.text("user")[: NAME_CHARS_MAX + 1]
    secret = Secret(visit.text("secret"))
    if not console.attempts.admit(visit.peer, user, now):
        response = visit.render("sign_in", 429, problem="Too many attempts. Try again in a minute.")
        response.headers["retry-after"] = f"{ATTEMPTS_S:g}"
        return response
    if problem := await _problem(visit, user, secret):
        log.warning("audit.sign_in_refused", peer=visit.peer)  # the name may be a swapped secret
        return visit.render("sign_in", 401, problem=problem)
    console.attempts.succeeded(visit.peer, user, now)
    console.sessions.end(visit.session)
    session = console.sessions.begin(user, secret, now)
    log.info("audit.signed_in", user=user, peer=visit.peer)
    back = visit.text("next")
    is_local = back.startswith("/") and back[1:2].isalpha()  # "//" and "/\" begin another host
    redirect = RedirectResponse(back if is_local else "/", 303)
    redirect.set_cookie(console.cookie, session.id, secure=console.config.tls.is_on, httponly=True)
    return redirect


async def _problem(visit: Visit, user: str, secret: Secret) -> str:
    """Why the cluster does not accept this account; empty if it does."""
    wrong = "The cluster does not know this account or this secret."
    try:
        check_account_name(user)  # which also keeps the cluster secret out of browsers
        check_secret(secret)
        async with visit.console.open(ConsoleSession(user, secret)) as cluster:
            try:
                me = await cluster.admin.accounts.whoami()
            except NotSignedIn:
                return wrong
    except ValueError:
        return wrong
    if me.mode == "disabled":
        return 'The cluster has no accounts. Set auth.mode = "disabled" for the console too.'
    return "" if me.user == user else wrong


async def sign_out(visit: Visit) -> Response:
    """End the cookie's session, also from a tab whose token is that of an earlier session.

    Another site cannot sign a visitor out, because `Front` refuses its forms.
    """
    visit.console.sessions.end(visit.session)
    redirect = RedirectResponse("/sign-in", 303)
    redirect.delete_cookie(visit.console.cookie, secure=visit.console.config.tls.is_on)
    return redirect
