"""Checks the promotion of a slave of an Apache master, and names what it may lose.

In a migration our broker first runs as the slave of an Apache master, and is then promoted to
replace it. `Following` is what that slave knows of the master.

Apache's classic replication has no epochs, so no replica can refuse a second master: the operator
must prevent one. The safety checks require that the old master no longer responds, and that this
slave has the log up to the last end that the master reported. What the master wrote after that
report is unknown. So the operator first removes the master's write permission, and stops the master
once its log no longer grows.

An Apache broker that shuts down closes its client port first, and its replication last. In between
it is not gone, but no client can change its topics, groups or offsets any more.
"""

from typing import Final

from broker_trio.model.pair import Following, MemberStatus, PairSafetyCheck
from broker_trio.model.parse.sizes import size_text

STILL_MS: Final = 1_500  # a log that has not grown for this time counts as idle
STALE_MS: Final = 10_000  # copied tables are stale if the master ran this long after the copy
SHUTDOWN_MS: Final = 90_000  # systemd kills a process that takes longer to stop
HEARTBEAT_MS: Final = 7_000  # an idle master sends one every 5 s


def is_stopping(following: Following) -> bool:
    """Return whether the master no longer responds to requests, but still replicates."""
    if following.answers or not following.following:
        return False
    return following.closed_ms >= 0 or 0 <= following.heard_ms < HEARTBEAT_MS


def safety_checks(status: MemberStatus, following: Following) -> list[PairSafetyCheck]:
    """Return the safety checks of a promotion."""
    return [_master_check(following), _log_check(status, following), _tables_check(following)]


def _master_check(following: Following) -> PairSafetyCheck:
    name = "the old master is gone"
    if following.answers:
        return PairSafetyCheck(name, False, f"the old master {following.master} is still running")
    if is_stopping(following):
        fact = f"the old master {following.master} does not respond, but still replicates"
        return PairSafetyCheck(name, False, fact)
    if following.answered_ms < 0:
        return PairSafetyCheck(name, True, f"{following.master} has never responded")
    fact = f"{following.master} last responded {following.answered_ms / 1_000:.1f} s ago"
    return PairSafetyCheck(name, True, fact)


def _log_check(status: MemberStatus, following: Following) -> PairSafetyCheck:
    name = "its commit log is copied"
    if following.answered_ms < 0:
        fact = "the old master has not responded since this slave started, so its log may be longer"
        return PairSafetyCheck(name, False, fact)
    lacks = following.master_end - status.log_end
    if lacks > 0:
        return PairSafetyCheck(name, False, f"the slave is behind: it lacks {size_text(lacks)}")
    return PairSafetyCheck(name, True, f"it ended at {following.master_end}")


def _tables_check(following: Following) -> PairSafetyCheck:
    name = "its topics, groups and offsets are copied"
    if following.tables_ms < 0:
        return PairSafetyCheck(name, False, "topics, groups and offsets were never copied")
    copied = f"{following.tables_ms / 1000:.1f} s ago"
    ages = (following.tables_ms, following.answered_ms, _find_service_age_ms(following))
    stale_ms = following.tables_ms - min(age for age in ages if age >= 0)
    if stale_ms <= STALE_MS:
        return PairSafetyCheck(name, True, copied)
    fact = (
        f"topics, groups and offsets are out of date: they were copied {copied}, and the master "
        f"kept running for {stale_ms / 1000:.1f} s after that"
    )
    return PairSafetyCheck(name, False, fact)


def _find_service_age_ms(following: Following) -> int:
    """Return how long ago replication last showed that the master served clients, or -1.

    Bytes that arrive after its client port has closed belong to its shutdown, and do not count. If
    they keep arriving for more than `SHUTDOWN_MS`, they do count: the master may be serving other
    clients while a firewall refuses only this host.
    """
    shutdown_ms = following.closed_ms - following.heard_ms
    if following.closed_ms >= 0 and 0 < shutdown_ms <= SHUTDOWN_MS:
        return following.closed_ms
    return following.heard_ms


def settings_check(following: Following) -> PairSafetyCheck:
    """Whether messages will be as safe, and kept as long, as they were at the master."""
    name = "durability and retention are at least Apache's"
    weaker = [str(one) for one in following.settings if one.is_weaker]
    if not weaker:
        return PairSafetyCheck(name, True, "no setting is weaker")
    fact = f"durability or retention is weaker than Apache's: {'; '.join(weaker)}"
    return PairSafetyCheck(name, False, fact)


def loss(status: MemberStatus, following: Following) -> str:
    """Describe what a promotion may lose, for the operator who must confirm it."""
    lacks = following.master_end - status.log_end
    if lacks > 0:
        return f"{size_text(lacks)} that the master is known to have stored"
    if following.answered_ms >= 0 and following.still_ms >= STILL_MS:
        return "nothing: the master's log had stopped growing before its last response"
    return (
        f"what the master wrote after offset {status.log_end} just before it stopped; the amount "
        "is unknown"
    )
