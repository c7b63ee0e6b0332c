"""Records the run of a playbook or a drill at the nameservers, so that `events` shows it."""

from broker_trio.client.admin.asking import ask_each
from broker_trio.client.admin.cluster import Cluster
from broker_trio.model.codes import RequestCode
from broker_trio.wire.events import RecordRunRequestHeader


async def report_run(cluster: Cluster, header: RecordRunRequestHeader) -> list[str]:
    """Report a run to all nameservers, and return those that have recorded it.

    Raises `ClientError` if none has.
    """
    asked = await ask_each(
        {address: address for address in cluster.nameservers.addresses},
        lambda address: cluster.calls.ask(address, RequestCode.RECORD_RUN, header),
    )
    asked.require_any()
    return list(asked.answers)
