"""`broker-trio worker MODULE:APP` runs an application's handlers: see broker_trio/worker/."""

import io
import logging
import os
import re
import sys
from functools import partial
from importlib.util import find_spec
from typing import Any, Final

import anyio
import click

from broker_trio.cli.common.amounts import Amount
from broker_trio.cli.common.cluster_options import cluster_options
from broker_trio.client.connect import connect
from broker_trio.client.options import OptionNames
from broker_trio.installation import install_hint
from broker_trio.model.parse.quantities import Quantity
from broker_trio.ops.connection.advice import failure_of
from broker_trio.ops.connection.run import ClusterTarget
from broker_trio.ops.errors import Failure, sole_error
from broker_trio.worker.process import REPORT_FD, StopSignals, load_app, run_process
from broker_trio.worker.supervisor import WorkerSupervisor

WORKERS_MAX: Final = 256
LOG_FORMAT: Final = "%(asctime)s %(levelname)s [%(process)d] %(name)s: %(message)s"
NO_TLS: Final[OptionNames] = {
    "tls": None, "ca_file": "", "certificate_file": "", "tls_names": None,
}  # fmt: skip


def _validate_app(_ctx: click.Context, _param: click.Parameter, value: str) -> str:
    if not re.fullmatch(r"\w+(\.\w+)*:\w+", value) or ".py:" in value:
        raise click.BadParameter(f"{value!r}: write MODULE:APP, for example shop.jobs:app")
    return value


def _address(_ctx: click.Context, _param: click.Parameter, value: Any) -> tuple[str, int] | None:
    if not value:
        return None
    found = re.fullmatch(r"(?:\[?(.+?)\]?:)?([0-9]{1,5})", value)
    if found is None or int(found[2]) > 65_535:
        raise click.BadParameter(f"{value!r}: write PORT or HOST:PORT, such as 0.0.0.0:9464")
    return found[1] or "127.0.0.1", int(found[2])


@click.command()
@click.argument("app", metavar="MODULE:APP", callback=_validate_app)
@click.option(
    "--workers",
    type=click.IntRange(1, WORKERS_MAX),
    default=1,
    show_default=True,
    envvar="BROKER_TRIO_WORKERS",
    show_envvar=True,
    help="Processes to run. If there are several, one that dies is replaced.",
)
@click.option(
    "--reload", is_flag=True, help="Restart when a Python file under the current directory changes."
)
@click.option(
    "--http",
    metavar="[HOST:]PORT",
    callback=_address,
    envvar="BROKER_TRIO_WORKER_HTTP",
    show_envvar=True,
    help="Serve /livez, /readyz and /metrics; on loopback without HOST.",
)
@click.option(
    "--drain",
    "drain_s",
    type=Amount(Quantity.SECONDS, 0, 86_400),
    show_default="each handler's drain_s, 10",
    help="Seconds that a stop waits for running handlers.",
)
@click.option(
    "--loop",
    type=click.Choice(["asyncio", "trio"]),
    default="asyncio",
    show_default=True,
    help="The event loop of the handlers.",
)
@partial(cluster_options, as_host=False)
def worker(
    target: ClusterTarget,
    app: str,
    workers: int,
    reload: bool,
    http: tuple[str, int] | None,
    drain_s: float | None,
    loop: str,
) -> None:
    """Run the handlers of a Python application until SIGTERM or Ctrl-C.

    APP is a broker_trio.worker.Worker in MODULE, which is imported from the current directory. On
    a signal the worker stops fetching, waits for running handlers, commits and leaves its groups.

    \b
    Examples:
      broker-trio worker billing:app --reload
      broker-trio worker billing:app --workers 4 --http 0.0.0.0:9464
    """
    signals = StopSignals()
    # Several workers, or --reload, need a supervisor, which starts this same command again for each
    # child. A child has the variable `REPORT_FD`, its pipe to the supervisor, and runs the
    # handlers.
    report_fd = os.environ.pop(REPORT_FD, None)
    if report_fd is None and (workers > 1 or reload):
        _supervise(target, signals, workers, http, reload=reload)
        return
    if isinstance(sys.stdout, io.TextIOWrapper):  # a handler's print() belongs in the log at once
        sys.stdout.reconfigure(line_buffering=True)
    loaded = load_app(app)
    # This does nothing if the application has configured logging.
    logging.basicConfig(level=logging.INFO, format=LOG_FORMAT)
    try:
        run_process(
            loaded,
            connect(target.nameservers, **_options(loaded.options, target)),
            signals,
            http=http,
            drain_s=drain_s,
            backend=loop,
            report_fd=None if report_fd is None else int(report_fd),
        )
    except Exception as error:  # noqa: BLE001 -- raised again
        sole = sole_error(error) if isinstance(error, ExceptionGroup) else error
        raise failure_of(sole, target, changes=False) from sole.__cause__


def _options(own: OptionNames, target: ClusterTarget) -> OptionNames:
    """The application's options, with the account and the TLS settings of the command line."""
    options: OptionNames = {"call_timeout_s": target.timeout_s, **own}
    if target.identity.user:
        options.update(target.identity.account)
    if target.identity.connect is not None:
        options.update(NO_TLS)
        options["connect"] = target.identity.connect
    return options


def _supervise(
    target: ClusterTarget,
    signals: StopSignals,
    workers: int,
    http: tuple[str, int] | None,
    *,
    reload: bool,
) -> None:
    if reload and find_spec("watchfiles") is None:
        raise Failure("--reload needs the package watchfiles", install_hint("watchfiles"))
    if target.identity.secret is not None:
        raise Failure("--secret-file is a pipe, and each process must read it: give a file")
    logging.basicConfig(level=logging.INFO, format=LOG_FORMAT)
    logging.getLogger("watchfiles").setLevel(logging.WARNING)

    async def has_failed() -> bool:
        supervisor = WorkerSupervisor(sys.argv[1:], workers, reload=reload)
        await supervisor.run(signals, http)
        return supervisor.failed

    if anyio.run(has_failed):
        raise Failure("a worker process failed; its error is above")
