"""The subcommands of `broker-trio lab` that inject faults into test hosts, and undo them.

The faults are network cuts, packet loss, bandwidth limits, frozen or killed processes, full disks,
wrong clocks and power cuts. ops/lab/faults.py implements most of them.
"""

from typing import Final

import click

from broker_trio.cli.common.amounts import Size, WholeAmount
from broker_trio.cli.lab.options import lab_option
from broker_trio.model.parse.quantities import Quantity
from broker_trio.ops.lab.faults import Faults
from broker_trio.ops.lab.machines import Lab
from broker_trio.ops.lab.plan import DISK_BYTES_MAX, size_as_option


@click.command()
@click.argument("host")
@click.argument("others", nargs=-1)
@click.option("--one-way", is_flag=True, help="Drop only the packets that HOST sends.")
@click.option(
    "--controller",
    is_flag=True,
    help="Also cut it off from this machine, including ssh and Ansible.",
)
@lab_option
def cut(
    *, host: str, others: tuple[str, ...], one_way: bool, controller: bool, lab_name: str
) -> None:
    """Cut HOST from OTHERS, or from all hosts.

    ssh from this machine keeps working, unless --controller is given.
    """
    for line in Faults(Lab(lab_name)).cut(host, *others, one_way=one_way, controller=controller):
        click.echo(f"cut {line}")


@click.command()
@click.argument("host")
@click.argument("percent", type=WholeAmount(Quantity.PERCENT, 1, 99))
@click.argument("others", nargs=-1)
@click.option("--one-way", is_flag=True, help="Only for the packets that HOST sends.")
@lab_option
def lose(*, host: str, percent: int, others: tuple[str, ...], one_way: bool, lab_name: str) -> None:
    """Drop PERCENT of the packets from and to HOST.

    Applies to its traffic with OTHERS, or with all hosts if none is named.
    """
    Faults(Lab(lab_name)).lose(host, *others, percent=percent, one_way=one_way)


@click.command()
@click.argument("host")
@click.argument("rate")
@lab_option
def limit(*, host: str, rate: str, lab_name: str) -> None:
    """Limit HOST's bandwidth to RATE in both directions.

    RATE is a value such as 10mbit or 512kbit; `none` removes the limit.
    """
    Faults(Lab(lab_name)).limit(host, rate)


@click.command()
@click.argument("host")
@click.option("--unit", default="", help="Only the processes of this unit.")
@lab_option
def stall(*, host: str, unit: str, lab_name: str) -> None:
    """Freeze the processes of HOST.

    `resume` or `heal` lets it continue.
    """
    Faults(Lab(lab_name)).stall(host, unit)


@click.command()
@click.argument("host")
@click.option("--unit", default="", help="Only the processes of this unit.")
@lab_option
def resume(*, host: str, unit: str, lab_name: str) -> None:
    """Resume a stalled HOST."""
    Faults(Lab(lab_name)).resume(host, unit)


@click.command()
@click.argument("host")
@click.argument("unit")
@lab_option
def kill(*, host: str, unit: str, lab_name: str) -> None:
    """Send SIGKILL to all processes of HOST's UNIT."""
    Faults(Lab(lab_name)).kill(host, unit)


@click.command()
@click.argument("host")
@click.option("--volume", default="/", show_default=True, help="The file system to fill.")
@click.option(
    "--leave",
    type=Size(0, DISK_BYTES_MAX),
    default="0",
    show_default=True,
    help="Space to leave free, such as 1M.",
)
@lab_option
def fill(*, host: str, volume: str, leave: int, lab_name: str) -> None:
    """Fill a disk of HOST."""
    taken = Faults(Lab(lab_name)).fill(host, volume, leave)
    click.echo(f"took {size_as_option(taken)} of {volume} on {host}")


@click.command(context_settings={"ignore_unknown_options": True})
@click.argument("host")
@click.argument("shift")
@lab_option
def clock(*, host: str, shift: str, lab_name: str) -> None:
    """Shift HOST's clock by SHIFT (+30, -1h).

    Applies to processes that start from now on.
    """
    Faults(Lab(lab_name)).clock(host, shift)
    click.echo("ssh sessions see it now, a service after its restart")


@click.command()
@click.argument("hosts", nargs=-1)
@lab_option
def heal(*, hosts: tuple[str, ...], lab_name: str) -> None:
    """Undo the faults of HOSTS, or of all.

    Cuts, losses, limits, stalls, full disks, wrong clocks. Hosts that are off stay off.
    """
    Faults(Lab(lab_name)).heal(*hosts)


@click.command()
@click.argument("hosts", nargs=-1, required=True)
@click.option("--clean", is_flag=True, help="Shut down cleanly, like the host's own poweroff.")
@lab_option
def poweroff(*, hosts: tuple[str, ...], clean: bool, lab_name: str) -> None:
    """Cut the power of HOSTS: data that was not fsynced is lost."""
    for host in hosts:
        Lab(lab_name).power_off(host, clean=clean)
        click.echo(f"{host} is off")


@click.command()
@click.argument("hosts", nargs=-1, required=True)
@lab_option
def poweron(*, hosts: tuple[str, ...], lab_name: str) -> None:
    """Boot HOSTS again, with what their disks hold."""
    Lab(lab_name).power_on(*hosts)
    for host in hosts:
        click.echo(f"{host} is on")


COMMANDS: Final = (
    cut, lose, limit, stall, resume, kill, fill, clock, heal, poweroff, poweron,
)  # fmt: skip
