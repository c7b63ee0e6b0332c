"""Keeps the sessions of signed-in people in memory, and limits attempts to sign in. Does no I/O."""

from collections import deque
from dataclasses import dataclass, field
from secrets import token_urlsafe
from typing import Final, final

from broker_trio.console.config import ConsoleAuth
from broker_trio.model.access.secret import Secret

SESSIONS_MAX: Final = 1_000
SESSIONS_OF_ACCOUNT_MAX: Final = 50
ATTEMPTS_S: Final = 60.0
ATTEMPTS_OF_ADDRESS_MAX: Final = 5
ATTEMPTS_OF_ACCOUNT_MAX: Final = 20  # more, so that one address cannot lock an account out
ATTEMPTS_MAX: Final = 1_000


@dataclass(slots=True, eq=False)
class ConsoleSession:
    """One sign-in. `user` is empty for visitors without one, who all share a session.

    The secret is kept because each request to the cluster is signed with it. `id` is the cookie,
    and `token` goes into forms.
    """

    user: str = ""
    secret: Secret | None = None
    began: float = 0.0
    used: float = 0.0
    id: str = field(default_factory=token_urlsafe, repr=False)
    token: str = field(default_factory=token_urlsafe, repr=False)


@final
class ConsoleSessions:
    """The open sessions. Beyond a limit, the one that was used longest ago ends."""

    def __init__(self, auth: ConsoleAuth) -> None:
        self._auth = auth
        self._open: dict[str, ConsoleSession] = {}

    def begin(self, user: str, secret: Secret, now: float) -> ConsoleSession:
        own = [one for one in self._open.values() if one.user == user]
        if len(own) >= SESSIONS_OF_ACCOUNT_MAX:
            self.end(min(own, key=lambda one: one.used))
        elif len(self._open) >= SESSIONS_MAX:
            self.end(min(self._open.values(), key=lambda one: one.used))
        session = ConsoleSession(user, secret, now, now)
        self._open[session.id] = session
        return session

    def use(self, cookie: str, now: float) -> ConsoleSession | None:
        """The session of this cookie, unless it has ended."""
        session = self._open.get(cookie)
        if session is None or self._is_over(session, now):
            return None
        session.used = now
        return session

    def end(self, session: ConsoleSession) -> None:
        self._open.pop(session.id, None)

    def expire(self, now: float) -> None:
        """Forget the sessions that have ended, and their secrets."""
        self._open = {key: one for key, one in self._open.items() if not self._is_over(one, now)}

    def _is_over(self, session: ConsoleSession, now: float) -> bool:
        auth = self._auth
        return now - session.used >= auth.idle_s or now - session.began >= auth.session_s


@final
class SignInAttempts:
    """Limits sign-in attempts per minute. Attempts that are still running count too."""

    def __init__(self) -> None:
        self._recent: deque[tuple[float, str, str]] = deque()

    def admit(self, address: str, user: str, now: float) -> bool:
        """Count an attempt, unless there have been too many."""
        recent = self._recent
        while recent and now - recent[0][0] >= ATTEMPTS_S:
            recent.popleft()
        if (
            len(recent) >= ATTEMPTS_MAX
            or sum(one[1] == address for one in recent) >= ATTEMPTS_OF_ADDRESS_MAX
            or sum(one[2] == user for one in recent) >= ATTEMPTS_OF_ACCOUNT_MAX
        ):
            return False
        recent.append((now, address, user))
        return True

    def succeeded(self, address: str, user: str, began: float) -> None:
        """Do not count the attempt that was admitted at `began`."""
        if (began, address, user) in self._recent:
            self._recent.remove((began, address, user))
