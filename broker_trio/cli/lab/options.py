"""The option --lab, which names the set of test hosts that a `lab` command acts on."""

import os
from typing import Final

import click

from broker_trio.ops.lab.machines import LAB

VARIABLE: Final = "BROKER_TRIO_LAB"

lab_option = click.option(
    "--lab",
    "lab_name",
    default=LAB,
    envvar=VARIABLE,
    show_default=True,
    help="The lab's name; several can be up.",
)


def unasked() -> str:
    """The lab of a command without `--lab`."""
    return os.environ.get(VARIABLE) or LAB
