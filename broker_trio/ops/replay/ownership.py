"""Checks that backups belong to the running cluster, not to another one of the same name.

`topic replay` checks this for backups in a directory, before it sends their messages to the
cluster.

Each backup names the stores that have had its log. Backups with a store in common form a family
(ops/backup/directory/listing.py). A family other than the running broker's is a *rival family* if
it was still backed up after the running broker's stores were created: it must be of another
cluster, and the replay is refused. Otherwise it is *earlier*, as after a restore, which gives only
a warning.
"""

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.pairs.statuses import status_of
from broker_trio.client.errors import ClientError
from broker_trio.model.pair import MemberStatus
from broker_trio.ops.backup.directory.listing import DirectoryBackups
from broker_trio.ops.backup.directory.origins import build_origin, describe_rival, relate_families
from broker_trio.ops.backup.reading import format_time
from broker_trio.ops.errors import SafetyRefusal
from broker_trio.ops.replay.saved_log import SavedLog
from broker_trio.ops.text import now_ms


async def check_ownership(
    cluster: Cluster, backups: DirectoryBackups, log: SavedLog, address: str
) -> list[str]:
    """Compare the backups with the master at `address`. Return warnings.

    Raises `SafetyRefusal`.
    """
    broker = log.newest.broker
    families = backups.list_families(log.cluster, broker)
    if not families:
        return []
    try:
        created_ms = (await cluster.admin.stores.report(address)).since_ms
    except ClientError as error:
        return [f"the backups of {broker} were not compared with its store: {error}"]
    status = await status_of(cluster.calls, address, broker, within_s=cluster.calls.timeout_s)
    # The pair's state on the master's disk, which has the ids of its stores.
    state = status.kept if isinstance(status, MemberStatus) else None
    _, rivals, earlier = relate_families(families, build_origin(state, created_ms), now_ms())
    if rivals:
        raise SafetyRefusal(
            describe_rival(rivals[0], cluster=log.cluster, broker=broker),
            f"move those backups away; or, to send their messages, add --cluster {log.cluster}",
        )
    used = {part.entry.name for part in log.parts}
    return [
        f"the backups of {broker} up to {format_time(family.last_seen_ms)} are older than its "
        f"store: it was restored or replaced, or they are of another cluster named {log.cluster}"
        for family in earlier
        if used.intersection(family.backups)
    ]
