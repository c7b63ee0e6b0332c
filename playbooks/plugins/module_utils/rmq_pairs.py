"""Reads `pair status --json` for the modules that poll on a host, where no package is importable.

The modules trust the verdict of the host's own `broker-trio`. An older release lacks some JSON
keys, so the functions here fall back to what it does report. Code on the controller calls the
package instead.

In that JSON, `owner` is the master and `instruction.verb` says what to do next. `witnesses` are the
nameservers, which keep each pair's epoch record: the statement of who is master and who is in sync.
A nameserver that has lost those records is marked `forgot`.
"""

from typing import Any

Status = dict[str, Any]  # of a pair, or of one of its replicas

LEADING_IN_0_4 = ("owner", "owner, paused")
IN_SYNC_BEFORE_0_12 = ("ok", "free", "verify", "blocked", "drained", "apply")
TIMEOUTS_BEFORE_0_12 = ("timed out", "no answer within")  # These releases gave only a text.


def is_in_sync(status: Status) -> bool:
    """Whether the verdict says that there is a master, and its slave is in sync."""
    if "in_sync" in status:
        return bool(status["in_sync"])
    return status.get("instruction", {}).get("verb") in IN_SYNC_BEFORE_0_12


def named(status: Status, pair: str) -> dict[str, Status]:
    """The replicas that responded, as NAME/ID, in their order."""
    replicas = status.get("replicas", {}).values()  # slaves of Apache's masters have no pair
    return dict(sorted(("%s/%d" % (pair, each["replica_id"]), each) for each in replicas))


def master_of(status: Status, pair: str) -> str:
    """NAME/ID of the master that has a lease; empty where none does."""
    if "owner" in status:
        return str(status["owner"])
    replicas = named(status, pair)
    return next((name for name in replicas if replicas[name]["state"] in LEADING_IN_0_4), "")


def has_pair_timed_out(status: Status) -> bool:
    """Whether a server of the pair neither responded nor refused the connection."""
    return _has_timed_out(status, " ".join(status.get("silent", {}).values()))


def has_nameserver_timed_out(row: dict[str, Any]) -> bool:
    """Whether the nameserver in a row of `cluster nameservers --json` has timed out."""
    return _has_timed_out(row, row.get("error", ""))


def _has_timed_out(reported: dict[str, Any], errors: str) -> bool:
    if "timed_out" in reported:
        return bool(reported["timed_out"])
    return any(text in errors for text in TIMEOUTS_BEFORE_0_12)


def has_majority(status: Status, replica: Status) -> bool:
    """Whether most of the nameservers that this replica runs with respond, and have records."""
    knowing = {address for address, one in status["witnesses"].items() if not one["forgot"]}
    return 2 * len(knowing & set(replica["witnesses"])) > len(replica["witnesses"])
