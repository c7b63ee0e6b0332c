"""The README, word for word: its commands and its Python run."""

import re
from pathlib import Path

import pytest

from tests.bench.harness import pages
from tests.docs.shell import shell

ROOT = Path(__file__).parents[2]
README = (ROOT / "README.md").read_text()


def test_the_first_two_commands_are_the_promised_ones():
    """A newcomer pastes these two lines and nothing else."""
    blocks = re.findall(r"```\w*\n(.*?)```", README, re.DOTALL)
    assert blocks[0] == "pip install uv && uv run broker-trio up\n"
    assert blocks[1] == "pip install uv && uv run pytest\n"


@pytest.mark.slow
def test_sending_and_reading_back_works_as_written(cluster, tmp_path):
    """The lines go in, come out in some order of queues, and each has its receipt."""
    produce, consume = re.search(r"(printf .*)\n(uv run .* consume .*)\n", README).groups()
    where = {"BROKER_TRIO_NAMESERVER": cluster["nameservers"][0]}
    sent = shell(produce, tmp_path, **where)
    assert (sent.returncode, sent.stdout.count("replicated")) == (0, 3), sent.stderr
    got = shell(consume, tmp_path, **where)
    assert (got.returncode, sorted(got.stdout.split())) == (0, ["one", "three", "two"]), got.stderr


@pytest.mark.slow
def test_python_example_prints_its_comment(cluster, capsys):
    (program,) = re.findall(r"```python\n(.*?)```", README, re.DOTALL)
    exec(program.replace("127.0.0.1:9876", cluster["nameservers"][0]), {})
    assert capsys.readouterr().out == re.search(r"print.*# (.*\n)", program)[1]


def read_measured(benchmark, title):
    """Return our figure and Apache's from the first row of a benchmark whose title has this."""
    _, _, block, _ = pages.split_page(benchmark)
    row = next(line for line in block.splitlines() if title in line)
    return row.split(" | ")[1:3]


def test_figures_are_those_of_the_benchmarks():
    plain = read_measured("rate", "one group")
    secured = read_measured("rate-secured", "one group")
    assert f"| {plain[0]} ({secured[0]}) | {plain[1]} ({secured[1]}) |" in README
    for benchmark, title, unit in (
        ("rate", "p50 of a send", "ms"),
        ("rate", "p99 of a quiet service", "ms"),
        ("rate", "the master's memory", "MB"),
        ("grpc", "the proxy's CPU time", "µs"),
    ):
        ours, apaches = read_measured(benchmark, title)
        assert f"| {ours} {unit} | {apaches} {unit} |" in README, title
