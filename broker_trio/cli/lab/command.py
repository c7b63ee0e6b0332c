"""`broker-trio lab`: boots test hosts on this machine, lists them, runs commands, removes them.

A lab has a name and an Ansible inventory, so that the playbooks and drills can be tried on it. The
commands that inject faults are in harm.py.
"""

import os
import shlex
import sys
import time
from typing import Any, Final

import click
from click.core import ParameterSource

from broker_trio.cli.common.amounts import Size
from broker_trio.cli.common.output import json_option, print_json, print_result, print_table
from broker_trio.cli.lab import harm
from broker_trio.cli.lab.options import VARIABLE, lab_option, unasked
from broker_trio.ops.lab import files, needs
from broker_trio.ops.lab.base import SUITES, SYSTEM
from broker_trio.ops.lab.base_cache import base_directory, ensure_base
from broker_trio.ops.lab.faults import Faults, State
from broker_trio.ops.lab.machines import LAB, Lab, all_labs, labs_up
from broker_trio.ops.lab.plan import (
    DATA_BYTES,
    DATA_PATH,
    DISK_BYTES,
    DISK_BYTES_MAX,
    GROUPS,
    HostCounts,
    LabError,
    LabPlan,
    Volume,
    counts_of,
    make_plan,
    parse_mount,
    parse_volume,
    size_as_option,
)

DEFAULT_VOLUME: Final = Volume(DATA_PATH, DATA_BYTES)
SYSTEMS: Final = click.Choice(list(SUITES))
system_option = click.option(
    "--system", type=SYSTEMS, default=SYSTEM, show_default=True, help="The hosts' operating system."
)


@click.group()
def lab() -> None:
    """Boot Debian test hosts on this machine, inject faults, and remove them.

    Each host has its own systemd, sshd, address and disks. They reach each other and this machine,
    and nothing else. Needs root.
    """


@lab.command()
@click.option("-n", "hosts", type=click.IntRange(1), help="Total number of hosts, divided among the roles. Default: 8.")  # fmt: skip  # noqa: E501
@click.option("--pairs", type=click.IntRange(0), help="Pairs of broker hosts.")
@click.option(
    "--nodes", type=click.IntRange(0), help="Hosts with a nameserver and a replica of broker-a."
)
@click.option("--nameservers", type=click.IntRange(0), help="Nameserver hosts.")
@click.option(
    "--monitors", type=click.IntRange(0), help="Hosts for Prometheus and other monitoring."
)
@click.option("--spares", type=click.IntRange(0), help="Hosts without a role yet.")
@click.option(
    "--disk",
    type=Size(0, DISK_BYTES_MAX),
    default=size_as_option(DISK_BYTES),
    show_default=True,
    help="Disk size of each host.",
)
@click.option(
    "--volume",
    "volumes",
    multiple=True,
    metavar="PATH=SIZE",
    help=(
        "A separate file system at PATH; may be repeated, `none` for none. [default: "
        f"{DATA_PATH}={size_as_option(DATA_BYTES)}]"
    ),
)
@click.option(
    "--mount",
    "mounts",
    multiple=True,
    metavar="SOURCE:PATH",
    help=(
        "Mount a file or directory of this machine at PATH in all hosts, read-only; may be "
        "repeated."
    ),
)
@click.option("--mirror", default="", help="Debian mirror for the base image.", metavar="URL")
@system_option
@lab_option
@json_option
def up(
    *,
    hosts: int | None,
    disk: int,
    volumes: tuple[str, ...],
    mounts: tuple[str, ...],
    mirror: str,
    system: str,
    lab_name: str,
    as_json: bool,
    **numbers: int | None,
) -> None:
    """Boot a lab, and wait until every host is reachable over ssh.

    The first run builds a base image from Debian's mirror (two minutes) and caches it; after that,
    eight hosts take seconds.
    """
    began = time.monotonic()
    named = [parse_volume(text) for text in volumes if text != "none"]
    plan = make_plan(
        lab_name,
        counted(hosts, numbers),
        disk=disk,
        volumes=named if volumes else [DEFAULT_VOLUME],
        mounts=[parse_mount(text) for text in mounts],
        system=system,
    )
    lab = Lab(lab_name)
    lab.up(plan, mirror=mirror, say=lambda text: click.echo(text, err=True))
    show([lab], as_json=as_json)
    if not as_json:
        click.echo(
            f"up after {time.monotonic() - began:.1f} s; inventory {lab.directory}/hosts.yml"
        )
        print_next(lab_name, plan.hosts[0].name)


def print_next(lab_name: str, host: str) -> None:
    """The command that opens a shell on a host; how to make this lab the default, if it is not."""
    others = unasked() != lab_name
    option = f"--lab {shlex.quote(lab_name)} " if others else ""
    click.echo(f" next: broker-trio lab ssh {option}{shlex.quote(host)}")
    if others:
        click.echo("commands without --lab, and inventory/lab, mean this lab after this line:")
        click.echo(export_of(lab_name))


def counted(hosts: int | None, numbers: dict[str, int | None]) -> HostCounts:
    """Number of hosts by group, by `-n` or by one option a group. Raises for both."""
    given = {name: number for name, number in numbers.items() if number is not None}
    if hosts is not None and given:
        raise click.UsageError(
            f"-n sets the total number of hosts and cannot be combined with --{next(iter(given))}"
        )
    return HostCounts(**given) if given else counts_of(hosts or 8)


@lab.command()
@click.option("--all", "every_lab", is_flag=True, help="All labs of this user.")
@lab_option
def down(*, every_lab: bool, lab_name: str) -> None:
    """Stop and remove a lab, including what a killed `up` left. Safe to repeat."""
    for name in all_labs() if every_lab else [lab_name]:
        Lab(name).down()
        click.echo(f"{name} is down")


@lab.command("list")
@click.option(
    "--inventory", is_flag=True, help="Print the output of an Ansible inventory script's --list."
)
@lab_option
@json_option
@click.pass_context
def list_(ctx: click.Context, *, inventory: bool, lab_name: str, as_json: bool) -> None:
    """List hosts, addresses and active faults. Covers every running lab, or --lab."""
    lab = Lab(lab_name)
    if inventory:
        # Ansible reads this output. For a lab that is down it gets an empty inventory, not an
        # error.
        plan = lab.plan if lab.is_up else LabPlan(lab_name, ())
        print_json(files.script_form(files.inventory(plan, str(lab.directory))))
        return
    # A lab was named, by --lab or by its variable: show only that one.
    if ctx.get_parameter_source("lab_name") is not ParameterSource.DEFAULT:
        show([lab], as_json=as_json)
        return
    up = labs_up()
    dead = [name for name in all_labs() if name not in up]
    for name in dead:
        text = f"{name} is not up: an `up` left it behind or is still starting it"
        click.echo(f"{text}; next: broker-trio lab down --lab {shlex.quote(name)}", err=True)
    if not up:
        raise LabError("no lab is up", "broker-trio lab up")
    show([Lab(name) for name in up], as_json=as_json)
    # Labs other than the default one (`LAB`) are up, so say which one a plain command acts on.
    if not as_json and up != [LAB]:
        click.echo(whose_turn(up))


def whose_turn(up: list[str]) -> str:
    """A line that names the lab that commands without --lab use, where several are up."""
    if LAB in up:
        return f"commands without --lab mean {LAB}; for another one: export {VARIABLE}=NAME"
    return f"commands without --lab mean {LAB}, which is not up: {export_of(up[0])}"


def export_of(name: str) -> str:
    """The shell command that makes a lab the default."""
    return f"export {VARIABLE}={name}"


def show(labs: list[Lab], *, as_json: bool) -> None:
    """One row a host; with the lab's name in front, unless only the default lab is up."""
    states = [(lab, state) for lab in labs for state in Faults(lab).states()]
    named = [lab.name for lab in labs] != [LAB]
    columns: tuple[str, ...] = ("LAB", "HOST", "GROUP", "ADDRESS", "POWER", "MEMORY", "FAULTS")
    rows: list[tuple[str, ...]] = [(lab.name, *cells(state)) for lab, state in states]
    if not named:
        columns = columns[1:]
        rows = [cells[1:] for cells in rows]
    print_result(
        [row(lab, state) for lab, state in states],
        lambda: print_table("", columns, rows),
        as_json=as_json,
    )


def cells(state: State) -> tuple[str, ...]:
    """A host for people."""
    host = state.host
    faults = ", ".join(state.faults)
    memory = f"{state.memory >> 20} MiB"
    return (host.name, host.group, host.address, state.power, memory, faults)


def row(lab: Lab, state: State) -> dict[str, Any]:
    """A host for programs."""
    host = state.host
    return {
        "lab": lab.name,
        "name": host.name,
        "group": host.group,
        "address": host.address,
        "system": host.system,
        "user": "root",
        "key": str(lab.directory / "key"),
        "ssh_config": str(lab.directory / "ssh_config"),
        "broker_name": host.pair,
        "broker_id": host.broker_id,
        "power": state.power,
        "memory_bytes": state.memory,
        "faults": state.faults,
    }


@lab.command()
@click.argument("name")
@click.argument("group", type=click.Choice(GROUPS))
@click.option("--system", type=SYSTEMS, help="Its operating system. Default: the first host's.")
@lab_option
def add(*, name: str, group: str, system: str | None, lab_name: str) -> None:
    """Boot one more host. A pair's brokers are called broker-c0, broker-c1."""
    host = Lab(lab_name).add(name, group, system or "")
    click.echo(f"{host.name} is up at {host.address}")


@lab.command()
@click.argument("name")
@click.option("--system", type=SYSTEMS, help="The new operating system. Default: the same.")
@lab_option
def reinstall(*, name: str, system: str | None, lab_name: str) -> None:
    """Replace a host's system disk by a new one. Its volumes and address stay."""
    host = Lab(lab_name).reinstall(name, system or "")
    click.echo(f"{host.name} is up with a new {host.system}")


@lab.command(context_settings={"ignore_unknown_options": True})
@click.argument("host")
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
@lab_option
def ssh(*, host: str, command: tuple[str, ...], lab_name: str) -> None:
    """Open a shell on HOST, or run COMMAND there."""
    replace(Lab(lab_name).ssh_command(host) + list(command))


@lab.command(context_settings={"ignore_unknown_options": True})
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
@lab_option
def run(*, command: tuple[str, ...], lab_name: str) -> None:
    """Run COMMAND on this machine, inside the lab's network."""
    replace(Lab(lab_name).network_command(command))


def replace(command: list[str]) -> None:
    """Replace this process by the program, which gets its terminal, signals and exit code."""
    sys.stdout.flush()
    path = needs.search_path()
    os.execvpe(command[0], command, {**os.environ, "PATH": path})  # noqa: S606


@lab.command("needs")
@click.option("-n", "hosts", type=click.IntRange(1), default=8, show_default=True, help="Check for this many hosts.")  # fmt: skip  # noqa: E501
@json_option
def needs_(*, hosts: int, as_json: bool) -> None:
    """Check this machine's prerequisites. Exits with 1 if any is missing; installs nothing."""
    lacks = needs.missing(hosts)
    packages = needs.missing_packages()
    if as_json:
        print_json({"missing": lacks, "packages": packages, "base": str(base_directory())})
        sys.exit(1 if lacks else 0)
    needs.check(hosts)
    kept = "there" if base_directory().is_dir() else "built by the first `lab up`"
    click.echo(f"a lab can run here; the base {base_directory()}: {kept}")


@lab.command()
@click.option("--mirror", default="", help="Debian mirror for the base image.", metavar="URL")
@system_option
def base(*, mirror: str, system: str) -> None:
    """Build the hosts' base image. Prints its path; a cached one is reused."""
    needs.check(0)
    click.echo(ensure_base(mirror, lambda text: click.echo(text, err=True), system))


for fault in harm.COMMANDS:
    lab.add_command(fault)
