"""Interprets the output of `broker-trio pair status --json` for Ansible modules.

The module rmq_state polls a pair's status to wait until the slave is in sync, for example between
the restarts of an upgrade. rmq_survivors reads it to decide whether a promotion must be forced.
Modules run in the host's system Python, which cannot import broker_trio, so they rely on what the
installed command concludes.

They use these keys of the status:

    in_sync            whether there is a master whose slave is in sync
    owner              NAME/ID of the master, or "" if no replica has a lease
    replicas           each replica that responded, by address; its own `witnesses` are the
                       nameservers in its configuration
    witnesses          each nameserver that responded, by address; `forgot` means that it has lost
                       its records of which replica is master
    timed_out          the servers that neither responded nor refused the connection
"""

from typing import Any

Status = dict[str, Any]  # of a pair, or of one of its replicas


def is_in_sync(status: Status) -> bool:
    """Whether there is a master whose slave is in sync, so that planned work may go on."""
    return bool(status.get("in_sync"))


def named(status: Status, pair: str) -> dict[str, Status]:
    """Return the status of each replica that responded, by NAME/ID, such as broker-a/1."""
    # The key is missing during a migration, while our brokers follow an Apache RocketMQ master.
    replicas = status.get("replicas", {}).values()
    return dict(sorted(("%s/%d" % (pair, each["replica_id"]), each) for each in replicas))


def master_of(status: Status) -> str:
    """NAME/ID of the master that has a lease; empty where none does."""
    return str(status.get("owner", ""))


def slave_of(status: Status, pair: str) -> str:
    """NAME/ID of the replica that the master works with; empty if either does not respond."""
    replicas = named(status, pair)
    address = replicas.get(master_of(status), {}).get("peer")
    return next((name for name, one in replicas.items() if one["address"] == address), "")


def role_of(status: Status, pair: str, name: str) -> str:
    """Return master, slave or learner. Only a pair with a third replica has a learner."""
    replicas = named(status, pair)
    master = master_of(status)
    if name == master:
        return "master"
    leader = replicas.get(master, {})
    is_learner = "replica_set" in leader and leader["peer"] != replicas[name]["address"]
    return "learner" if is_learner else "slave"


def learner_problem(status: Status, pair: str, addresses: list[str]) -> str:
    """Say why no learner could step in, if the master knows the replicas by these addresses.

    Otherwise a replica was added, moved or removed, and the master has not taken that yet.
    """
    known = named(status, pair).get(master_of(status), {}).get("replica_set")
    if known is None or not set(known["ids"]) <= set(addresses):
        return ""
    return str(known.get("learner_problem", ""))


def has_pair_timed_out(status: Status) -> bool:
    """Whether a server of the pair neither responded nor refused the connection."""
    return bool(status.get("timed_out"))


def has_nameserver_timed_out(row: dict[str, Any]) -> bool:
    """Whether the nameserver in a row of `cluster nameservers --json` has timed out."""
    return bool(row.get("timed_out"))


def has_majority(status: Status, replica: Status) -> bool:
    """Whether most nameservers in this replica's configuration respond, and have their records."""
    knowing = {address for address, one in status["witnesses"].items() if not one["forgot"]}
    return 2 * len(knowing & set(replica["witnesses"])) > len(replica["witnesses"])
