"""Interprets the output of `broker-trio pair status --json` for Ansible modules.

The module rmq_state polls a pair's status to wait until the slave is in sync, for example between
the restarts of an upgrade. rmq_survivors reads it to decide whether a promotion must be forced.
Modules run in the host's system Python, which cannot import broker_trio, so they rely on what the
installed command concludes. That may be an older release without some keys, and the functions then
fall back to what it does report.

They use these keys of the status:

    in_sync            whether there is a master whose slave is in sync
    instruction.verb   one word for what an operator should do next
    owner              NAME/ID of the master, or "" if no replica has a lease
    replicas           each replica that responded, by address; its own `witnesses` are the
                       nameservers in its configuration
    witnesses          each nameserver that responded, by address; `forgot` means that it has lost
                       its records of which replica is master
    silent             the error of each server that did not respond, by address
    timed_out          those of them that did not even refuse the connection
"""

from typing import Any

Status = dict[str, Any]  # of a pair, or of one of its replicas

# The master's `state` in 0.4, which lacks the key `owner`. It is paused during a switchover.
LEADING_IN_0_4 = ("owner", "owner, paused")
# Each of these verbs is given only while the slave is in sync. Apart from `ok`, they name another
# problem: a full disk (free), a damaged store (verify), a master that refuses sends or has no route
# (blocked), a broker closed to producers (drained), or a replication mode not in effect (apply).
IN_SYNC_BEFORE_0_12 = ("ok", "free", "verify", "blocked", "drained", "apply")
TIMEOUTS_BEFORE_0_12 = ("timed out", "no answer within")  # These releases gave only a text.


def is_in_sync(status: Status) -> bool:
    """Whether there is a master whose slave is in sync, so that planned work may go on."""
    if "in_sync" in status:
        return bool(status["in_sync"])
    return status.get("instruction", {}).get("verb") in IN_SYNC_BEFORE_0_12


def named(status: Status, pair: str) -> dict[str, Status]:
    """Return the status of each replica that responded, by NAME/ID, such as broker-a/1."""
    # The key is missing during a migration, while our brokers follow an Apache RocketMQ master.
    replicas = status.get("replicas", {}).values()
    return dict(sorted(("%s/%d" % (pair, each["replica_id"]), each) for each in replicas))


def master_of(status: Status, pair: str) -> str:
    """NAME/ID of the master that has a lease; empty where none does."""
    if "owner" in status:
        return str(status["owner"])
    replicas = named(status, pair)
    return next((name for name in replicas if replicas[name]["state"] in LEADING_IN_0_4), "")


def role_of(status: Status, pair: str, name: str) -> str:
    """Return master, slave or learner. Only a pair with a third replica has a learner."""
    replicas = named(status, pair)
    master = master_of(status, pair)
    if name == master:
        return "master"
    leader = replicas.get(master, {})
    is_learner = "replica_set" in leader and leader["peer"] != replicas[name]["address"]
    return "learner" if is_learner else "slave"


def learner_problem(status: Status, pair: str, addresses: list[str]) -> str:
    """Say why no learner could step in, if the master knows the replicas by these addresses.

    Otherwise a replica was added, moved or removed, which the master learns only by its restart.
    """
    known = named(status, pair).get(master_of(status, pair), {}).get("replica_set")
    if known is None or not set(known["ids"]) <= set(addresses):
        return ""
    return str(known.get("learner_problem", ""))


def find_unlisted(status: Status, pair: str, addresses: list[str]) -> list[str]:
    """Return the third replicas that can be in sync, but whose addresses are not among these."""
    return [
        name
        for name, one in named(status, pair).items()
        if one["replica_id"] > max(2, len(addresses))
        and one["address"] not in addresses
        and "replica_set" in one
        and (one.get("takeover") or role_of(status, pair, name) != "learner")
    ]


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
    """Whether most nameservers in this replica's configuration respond, and have their records."""
    knowing = {address for address, one in status["witnesses"].items() if not one["forgot"]}
    return 2 * len(knowing & set(replica["witnesses"])) > len(replica["witnesses"])
