"""Guards the promotion of a slave of an Apache master, and names what it may lose.

Apache's classic replication has no records and no epochs, so that no replica can refuse a second
master: the operator must. The guards demand that the old master is silent, and that this slave has
its log up to the last end that it reported. What it wrote after that report is unknown. So the
operator first removes the master's write permission, and stops it once its log no longer grows.
"""

from typing import Final

from broker_trio.model.pair import Following, MemberStatus, PairGuard
from broker_trio.model.parse.sizes import size_text

STILL_MS: Final = 1_500  # a log whose end did not move for so long is not written to
STALE_MS: Final = 10_000  # tables are stale if the master lived on for longer after their last copy


def guards(status: MemberStatus, following: Following) -> list[PairGuard]:
    """What must hold, with the fact behind each."""
    age = following.answered_ms / 1_000
    when = f"{age:.1f} s ago" if age >= 0 else "never"
    lacks = max(0, following.master_end - status.log_end)
    return [
        PairGuard(
            "the old master is gone",
            not following.answers,
            f"{following.master} {'answers' if following.answers else 'is silent'}, its last "
            f"response came {when}",
        ),
        PairGuard(
            "all that it told of its log is here",
            following.answered_ms >= 0 and not lacks,
            f"it lacks {size_text(lacks)}" if lacks else f"its log ended at {following.master_end}",
        ),
        _tables_guard(following),
    ]


def _tables_guard(following: Following) -> PairGuard:
    name = "its topics, groups and offsets are here"
    if following.tables_ms < 0:
        return PairGuard(name, False, "they were never copied")
    fact = f"copied {following.tables_ms / 1000:.1f} s ago"
    ages = (following.tables_ms, following.answered_ms, following.heard_ms)
    stale_ms = following.tables_ms - min(age for age in ages if age >= 0)
    if stale_ms > STALE_MS:
        fact += f", and the master kept running for {stale_ms / 1000:.1f} s after that"
    return PairGuard(name, stale_ms <= STALE_MS, fact)


def settings_guard(following: Following) -> PairGuard:
    """Whether messages will be as safe, and kept as long, as they were at the master."""
    weaker = [str(one) for one in following.settings if one.is_weaker]
    fact = "; ".join(weaker) or "no setting is weaker"
    return PairGuard("durability and retention are no less than its", not weaker, fact)


def loss(status: MemberStatus, following: Following) -> str:
    """What a promotion may lose, in the words that are printed before it asks."""
    lacks = following.master_end - status.log_end
    if lacks > 0:
        return f"{size_text(lacks)} that the master is known to have stored"
    if following.answered_ms >= 0 and following.still_ms >= STILL_MS:
        return "nothing: the master's log had stopped growing before its last response"
    return (
        f"what the master wrote after offset {status.log_end} just before it stopped; the amount "
        "is unknown"
    )
