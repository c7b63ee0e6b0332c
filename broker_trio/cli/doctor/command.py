"""`broker-trio doctor`: finds problems of this host or of a running cluster, and what to do next.

    doctor -n ns1:9876;ns2:9876           asks every program, tries every port, compares answers,
                                          and judges each pair as `pair status` does
    doctor --broker-config FILE           checks this host before the broker is started
    doctor --nameserver-config FILE

Exit code 0 without failures (warnings do not count), 1 with some, 4 where no nameserver answered.
"""

from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.output import console, print_json
from broker_trio.client.admin.cluster import Cluster
from broker_trio.ops.access.advice import next_command, no_nameserver
from broker_trio.ops.access.run import ClusterTarget, run
from broker_trio.ops.errors import Failure

if TYPE_CHECKING:
    from broker_trio.cli.doctor.findings import Finding

config_path = click.Path(path_type=Path, dir_okay=False)


@click.command()
@click.option(
    "--broker-config", type=config_path, help="Check this host against this broker configuration."
)
@click.option(
    "--nameserver-config",
    type=config_path,
    help="Check this host against this nameserver configuration.",
)
@click.option("--host", "host_only", is_flag=True, help="Check only this host, not the cluster.")
@click.option("--all", "show_all", is_flag=True, help="Print a line for each check and subject.")
@cluster_command
def doctor(
    *,
    broker_config: Path | None,
    nameserver_config: Path | None,
    host_only: bool,
    show_all: bool,
    target: ClusterTarget,
    as_json: bool,
) -> None:
    """Diagnose problems of the cluster and this host.

    Each finding has its cause and the command to run next.

    Ports are tested from here, and each broker reports whether it reaches its nameservers. On a
    host that runs brokers or nameservers, it also checks that they are ready, and if not, why.
    """
    from broker_trio.cli.doctor.findings import FindingCounts, lines_of, report  # noqa: PLC0415

    configured = broker_config is not None or nameserver_config is not None
    findings = host_findings(
        broker_config, nameserver_config, limits=configured or host_only
    )  # a running program reports its own limits
    reached = True
    if not (configured or host_only):
        found, reached = cluster_findings(target)
        findings = [*found, *findings]
    verdict = FindingCounts.of(findings)
    if as_json:
        print_json(tree_of(findings))
    else:
        lines = lines_of(findings, show_all=show_all)
        console().print(report(lines))
        verdict = FindingCounts.of(lines)  # count the lines that are printed
    if not reached:
        asked = ", ".join(target.nameservers)
        raise no_nameserver(target, f"no nameserver responded: {asked}")
    if verdict.fail:
        raise Failure(verdict.text, next_command("broker-trio doctor --all", target))
    if not as_json:
        click.echo(verdict.text)


def cluster_findings(target: ClusterTarget) -> "tuple[list[Finding], bool]":
    """The findings about the cluster, and whether any nameserver answered."""
    import trio  # noqa: PLC0415

    from broker_trio.cli.doctor.cluster_facts import ClusterSeen, look  # noqa: PLC0415
    from broker_trio.cli.doctor.judge import judge  # noqa: PLC0415
    from broker_trio.cli.doctor.security import security_findings  # noqa: PLC0415

    secured: list[Finding] = []

    async def look_at_security(cluster: Cluster) -> None:
        secured.extend(await security_findings(cluster))

    async def work(cluster: Cluster) -> ClusterSeen:
        async with trio.open_nursery() as nursery:  # a silent program costs its timeout once
            nursery.start_soon(look_at_security, cluster)
            return await look(cluster, target.connecting_plain)

    seen = run(target, work)
    findings = [to_cluster(finding, target) for finding in (*judge(seen), *secured)]
    return findings, any(not each.error for each in seen.nameservers)


def to_cluster(finding: "Finding", target: ClusterTarget) -> "Finding":
    """The finding with advice for the same cluster, where its advice is one command."""
    if not finding.advice.startswith(
        ("broker-trio pair ", "broker-trio account ", "broker-trio client ")
    ):
        return finding
    return finding._replace(advice=next_command(finding.advice, target))


def host_findings(broker: Path | None, nameserver: Path | None, *, limits: bool) -> "list[Finding]":
    """The findings about this host; with `limits` those of programs started from this shell.

    Raises `Failure` for a configuration that cannot be used.
    """
    from broker_trio.cli.doctor import host, local_programs  # noqa: PLC0415
    from broker_trio.cli.programs.command import load_config  # noqa: PLC0415

    findings = [*([host.limits()] if limits else []), host.clock_is_kept()]
    if broker is nameserver is None:
        findings += local_programs.of_this_host()
    if broker is not None:
        from broker_trio.broker.config import BrokerConfig, check  # noqa: PLC0415

        findings += host.broker_host(load_config(broker, BrokerConfig, check))
    if nameserver is not None:
        from broker_trio.namesrv.config import NameserverConfig  # noqa: PLC0415
        from broker_trio.namesrv.config import check as check_nameserver  # noqa: PLC0415

        config = load_config(nameserver, NameserverConfig, check_nameserver)
        findings += host.nameserver_host(config)
    return findings


def tree_of(findings: "list[Finding]") -> dict[str, Any]:
    """The report as JSON."""
    from broker_trio.cli.doctor.findings import FindingCounts  # noqa: PLC0415

    verdict = FindingCounts.of(findings)._asdict()
    return {"verdict": verdict, "findings": [finding._asdict() for finding in findings]}
