"""`broker-trio bench capacity`: measures how many messages a second a cluster can be sized for.

The load rises in steps until sends become too slow. The result is the rate to plan with. The
command also names the bottleneck, such as the master's CPU or disk. ops/capacity/ defines that
rate, and does the measuring.
"""

import os
from functools import partial
from pathlib import Path
from typing import Any, Final

import click
import trio

from broker_trio.cli.common.amounts import Amount, Size, WholeAmount
from broker_trio.cli.common.confirmation import Confirmation, confirmed_command
from broker_trio.cli.common.ending import signals_heeded
from broker_trio.client.admin.cluster import Cluster
from broker_trio.model.parse.quantities import Quantity
from broker_trio.model.parse.words import read_list
from broker_trio.ops.capacity import report
from broker_trio.ops.capacity.plot import draw_plot
from broker_trio.ops.capacity.proxy_report import (
    ProxyCapacity,
    describe_proxy,
    evaluate_proxy,
    proxy_to_json,
)
from broker_trio.ops.capacity.run import CapacityOptions, CapacityPlan, CapacityRun, make_plan
from broker_trio.ops.capacity.steps import P99_MS_MAX, LoadStep
from broker_trio.ops.connection.run import run
from broker_trio.ops.errors import Failure

SIZE_MAX: Final = 1 << 20
BYTES_MAX: Final = 1 << 40
RATE_MAX: Final = 100_000_000


@click.command()
@click.option(
    "--pair",
    "pairs",
    metavar="NAME",
    multiple=True,
    help="A broker name to measure; may be repeated. Default: all, one after the other.",
)
@click.option(
    "--proxy",
    "proxies",
    metavar="NAME",
    multiple=True,
    help="A gRPC proxy to measure after the pairs; may be repeated. Default: all.",
)
@click.option("--no-proxies", is_flag=True, help="Measure only the pairs.")
@click.option(
    "--rate",
    type=WholeAmount(Quantity.PER_SECOND, 1, RATE_MAX),
    help="The messages a second to size the proxies for. Default: the pairs' rate to plan with.",
)
@click.option(
    "--p99-ms",
    "p99_ms_max",
    type=Amount(Quantity.MILLISECONDS, 1, P99_MS_MAX),
    default=50.0,
    show_default=True,
    help="The latency limit of a send.",
)
@click.option(
    "--size",
    default="1KiB",
    show_default=True,
    type=Size(1, SIZE_MAX),
    help="The size of a message's body.",
)
@click.option(
    "--step-seconds",
    "step_s",
    type=Amount(Quantity.SECONDS, 0.5, 600),
    default=5.0,
    show_default=True,
    help="How long each rate is held.",
)
@click.option(
    "--max-seconds",
    "seconds_max",
    type=Amount(Quantity.SECONDS, 1, 86_400),
    default=180.0,
    show_default=True,
    help="The time for each pair and each proxy.",
)
@click.option(
    "--max-bytes",
    "bytes_max",
    default="2GiB",
    show_default=True,
    type=Size(1, BYTES_MAX),
    help="What each pair may store; less if a disk is short of room.",
)
@click.option(
    "--plot",
    "plot_path",
    type=click.Path(dir_okay=False, writable=True, path_type=Path),
    help="Draw the latency over the rate into this SVG file.",
)
@confirmed_command  # fmt: skip
def capacity(
    *,
    pairs: tuple[str, ...],
    proxies: tuple[str, ...],
    no_proxies: bool,
    rate: int | None,
    plot_path: Path | None,
    confirmation: Confirmation,
    **values: Any,
) -> None:
    """Find the rate to plan with, and what limits it.

    It raises a load on a topic of its own until the p99 of a send passes the limit, and then
    deletes that topic. It does the same through each gRPC proxy, and names the workers that a rate
    needs. It asks first if the cluster has other clients.
    """
    if no_proxies and (proxies or rate):
        raise click.UsageError("--no-proxies cannot be combined with --proxy or --rate")
    options = CapacityOptions(**values)
    if options.step_s >= options.seconds_max:
        problem = f"{options.step_s:g} leaves no step within --max-seconds {options.seconds_max:g}"
        raise click.BadParameter(problem, param_hint="--step-seconds")
    if plot_path is not None and not os.access(plot_path.parent, os.W_OK):
        problem = f"the directory {plot_path.parent} does not exist, or is not writable"
        raise click.BadParameter(problem, param_hint="--plot")
    target = confirmation.target
    names = read_list(",".join(pairs))
    proxy_names = None if no_proxies else read_list(",".join(proxies))
    plan = run(target, lambda cluster: make_plan(cluster, target, names, proxy_names, options))
    if rate and not plan.proxies:
        raise Failure(
            "--rate sizes proxies, but the nameservers list none. The proxy of `up` starts at its "
            "first connection",
            "start a proxy, or connect any client to the gRPC port of `up`; then run this again",
        )
    # Show the plan first. A dry run prints it as its result instead, unless the missing
    # confirmation below ends it before that.
    if not confirmation.dry_run or (plan.other_clients and not confirmation.yes):
        click.echo(report.describe_plan(plan), err=True)
    if plan.other_clients:
        question = report.describe_other_clients(plan.other_clients)
        confirmation.ask(question, {**report.plan_to_json(plan), "question": question})
    if confirmation.dry_run:
        confirmation.print_result(report.plan_to_json(plan), None, report.describe_plan(plan))
        return
    results = measure(plan, rate, plot_path, confirmation)
    # A proxy that could not be measured fails the command only with --proxy or --rate, because
    # clusters have proxies by default, even where nobody uses them.
    failed = [one.name for one in results if one.sizing is None or one.measurement.problem]
    if failed and (proxies or rate):
        raise Failure(f"the measurement has failed for proxy {', '.join(failed)}")


def measure(
    plan: CapacityPlan, rate: int | None, plot_path: Path | None, confirmation: Confirmation
) -> list[ProxyCapacity]:
    """Run the plan, print the results even if it fails, and return the proxies' results."""
    p99_ms_max = plan.options.p99_ms_max

    def show_step(pair: str, step: LoadStep) -> None:
        click.echo(report.describe_step(pair, step, p99_ms_max), err=True)

    running = CapacityRun(confirmation.target, plan, show_step)
    failure = None
    try:
        run(confirmation.target, partial(run_until_signal, running))
    except Failure as error:
        if not running.measurements:
            raise
        failure = error
    results = [report.evaluate(each, p99_ms_max) for each in running.measurements]
    rate = rate or sum(result.planned for result in results)
    proxies = [evaluate_proxy(each, p99_ms_max, rate) for each in running.proxy_measurements]
    summary = [
        *report.summarize(results, p99_ms_max),
        *(line for proxy in proxies for line in describe_proxy(proxy, p99_ms_max)),
        report.describe_written([*results, *(proxy.search for proxy in proxies)]),
    ]
    trees = [report.result_to_json(result, p99_ms_max) for result in results]
    suggested = report.suggest_p99_ms(results, p99_ms_max)
    tree = report.plan_to_json(plan)
    tree |= {"pairs": trees, "summary": summary, "suggested_p99_ms": suggested}
    tree["proxies"] = [proxy_to_json(proxy, p99_ms_max) for proxy in proxies]
    # This line is not in the summary, because the playbook names its variable instead.
    hint = f"if your applications accept slower sends, measure again with --p99-ms {suggested}"
    confirmation.print_result(tree, None, *summary, *([hint] if suggested else []))
    if plot_path is not None and any(result.measurement.steps for result in results):
        try:
            plot_path.write_text(draw_plot(results, p99_ms_max), encoding="utf-8")
        except OSError as error:
            failure = failure or Failure(f"{plot_path}: {error.strerror}")
    if failure is not None:
        raise failure
    if without := [result.name for result in results if not result.capacity]:
        raise Failure(f"no rate to plan with was found for {', '.join(without)}")
    return proxies


async def run_until_signal(running: CapacityRun, cluster: Cluster) -> None:
    """Run until done or signalled. Later signals are ignored, so that the clean-up finishes."""
    was_interrupted = False
    with signals_heeded() as signals:
        async with trio.open_nursery() as nursery:

            async def stop() -> None:
                nonlocal was_interrupted
                await anext(signals)
                was_interrupted = True
                nursery.cancel_scope.cancel()

            nursery.start_soon(stop)
            await running.run(cluster)
            nursery.cancel_scope.cancel()
    if was_interrupted:
        raise Failure("interrupted; the load has stopped, and its topic is deleted")
