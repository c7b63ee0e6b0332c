"""Sessions end on time, and neither they nor attempts to sign in are unlimited."""

import pytest

from broker_trio.console.config import ConsoleAuth
from broker_trio.console.sessions import ConsoleSessions, SignInAttempts
from broker_trio.model.access.secret import Secret

SECRET = Secret("a secret")


@pytest.fixture
def sessions():
    return ConsoleSessions(ConsoleAuth(idle_s=10, session_s=25))


@pytest.mark.parametrize("times", [(109, 119), (109, 118, 124, 125)], ids=["idle", "old"])
def test_session_ends_when_it_is_idle_or_old(sessions, times):
    session = sessions.begin("ann", SECRET, 100)
    assert [sessions.use(session.id, now) for now in times] == [session] * len(times[1:]) + [None]
    assert session.id not in repr(session)
    assert session.token not in repr(session)


def test_ended_sessions_are_forgotten(sessions):
    expired, ended, live = (sessions.begin("ann", SECRET, now) for now in (0, 5, 5))
    sessions.end(ended)
    sessions.expire(10)
    assert [sessions.use(one.id, 5) for one in (expired, ended, live)] == [None, None, live]


@pytest.mark.parametrize("users", [["ann"] * 50, list(map(str, range(1_000)))], ids=len)
def test_session_that_was_used_longest_ago_makes_room(sessions, users):
    opened = [sessions.begin(user, SECRET, 0) for user in users]
    sessions.use(opened[0].id, 1)
    sessions.begin("ann", SECRET, 1)
    assert [one for one in opened if sessions.use(one.id, 2) is None] == [opened[1]]


@pytest.mark.parametrize(
    ("address", "user", "limit"), [("a", "u{}", 5), ("a{}", "u", 20), ("a{}", "u{}", 30)]
)
def test_failed_attempts_are_limited_for_a_minute(monkeypatch, address, user, limit):
    monkeypatch.setattr("broker_trio.console.sessions.ATTEMPTS_MAX", 30)
    attempts = SignInAttempts()

    def count_admitted(now):
        return sum(attempts.admit(address.format(n), user.format(n), now) for n in range(40))

    assert count_admitted(100) == limit
    for _ in range(2):
        attempts.succeeded(address.format(0), user.format(0), 100)
    assert [count_admitted(now) for now in (159, 160)] == [1, limit - 1]
