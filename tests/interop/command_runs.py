"""Runs the command line against real servers."""

from tests.interop.pairs import Pair
from tests.unit.cli.commands import invoke


def run_command(pair: Pair, *words: str) -> None:
    done = pair.command(*words, "--yes")
    assert done.returncode == 0, done.stdout + done.stderr


def run(nameserver: str, *words: str) -> str:
    return invoke(*words, "-n", nameserver, code=0).stdout
