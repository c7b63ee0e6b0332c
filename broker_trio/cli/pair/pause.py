"""`pair pause` and `pair resume` suspend and resume the automatic failover of a pair.

An operator pauses a pair to keep the replicas from changing their roles by themselves, as during
maintenance. The pause expires after the given time. In the JSON, `replicas` are those that took the
request, and `silent` the addresses of their peers that did not respond.
"""

import shlex

from broker_trio.cli.common.output import print_result
from broker_trio.client.admin.cluster import Cluster
from broker_trio.ops.connection.advice import nameserver_option, require_known_pair
from broker_trio.ops.connection.run import ClusterTarget, run
from broker_trio.ops.errors import Failure, NobodyReached
from broker_trio.ops.text import span_text


def set_pause(
    target: ClusterTarget, name: str, replicas: tuple[str, ...], seconds: float, *, as_json: bool
) -> None:
    """Pause automatic failover for `seconds`; 0 resumes it.

    Raises `NobodyReached`, and `Failure` if a replica has missed the end of its pause.
    """
    option = nameserver_option(target)

    async def work(cluster: Cluster) -> tuple[list[str], list[str]]:
        view = await cluster.admin.pairs.look(name, replicas, within_s=cluster.calls.timeout_s)
        require_known_pair(view, option)
        if not view.replicas:
            text = f"no replica of the pair {name} responds"
            raise NobodyReached(text, f"broker-trio pair status {shlex.quote(name)}{option}")
        silent = sorted(
            {peer for one in view.replicas.values() for peer in one.peers} & view.silent.keys()
        )
        return await cluster.admin.pairs.pause(view, seconds), silent

    reached, silent = run(target, work, changes=True)
    if not reached:
        lines = [f'{name} has no automatic failover (replication.takeover = "manual")']
    elif seconds:
        lines = [f"{', '.join(reached)}: automatic failover is paused for {span_text(seconds)}"]
        lines += [f"{one} does not respond: it pauses once it reaches its peer" for one in silent]
        lines += [f"to end it sooner: broker-trio pair resume {shlex.quote(name)}{option}"]
    else:
        lines = [f"{', '.join(reached)}: automatic failover is resumed"]
    data = {"broker_name": name, "seconds": seconds, "replicas": reached, "silent": silent}
    print_result(data, *lines, as_json=as_json)
    if reached and silent and not seconds:
        text = f"no response from {', '.join(silent)}, which brings a pause back when it returns"
        raise Failure(text, "run the same command again when it is back")
