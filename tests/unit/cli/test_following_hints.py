"""Provokes common errors, runs each hint as it was printed, and sees the error gone.

The cluster is named by `-n` only, so a hint must carry it.
The rest is only parsed, by tests/docs/test_hints.py.
"""

import re
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import Result

from broker_trio.ops.connection.advice import next_command
from broker_trio.ops.connection.target import ClusterTarget
from broker_trio.ops.errors import Failure
from broker_trio.testing import Options, open_threaded
from tests.unit.cli.commands import invoke
from tests.waiting import wait_for

pytestmark = pytest.mark.slow
PAIR = """
data = "{data}"
nameservers = ["127.0.0.1:9876"]
[replication]
replica_id = 1
role = "master"
peer = "127.0.0.1:10921"
"""


class Operator:
    """Types commands for one cluster, and pastes their hints."""

    def __init__(self, nameserver: str) -> None:
        self.nameserver = nameserver

    def run(self, line: str, code: int | None = 0) -> Result:
        words = [*shlex.split(line), "-n", self.nameserver]
        return invoke(*words, code=code, env={"COLUMNS": "300"})

    def paste(self, output: str, beginning: str, code: int = 0) -> Result:
        """Run the printed command that begins with these words."""
        found = re.search(rf"broker-trio ({beginning} [^,\n]*)", output)
        assert found is not None, output
        words = shlex.split(found[1])
        assert self.nameserver in words, "the hint would go to another cluster"
        return invoke(*words, code=code)

    def wait_until_gone(self, problem: str, line: str) -> None:
        wait_for(lambda: problem not in self.run(line, None).output, f"the end of {problem!r}")

    def wait_until_shown(self, problem: str, line: str) -> str:
        wait_for(lambda: problem in self.run(line, None).output, problem)
        return self.run(line, None).output


@pytest.fixture(scope="module")
def operator() -> Iterator[Operator]:
    with open_threaded(Options(auto_create=False)) as rocketmq:
        yield Operator(rocketmq.nameserver)


def test_hint_for_an_unknown_topic_lets_the_send_pass(operator: Operator) -> None:
    refused = operator.run("message send invoices hello", code=1)
    operator.paste(refused.stderr, "topic create")
    operator.run("message send invoices hello")


def test_hint_for_a_read_only_topic_lets_the_send_pass(operator: Operator) -> None:
    operator.run("topic create archive --perm r")
    refused = operator.run("message send archive hello", code=1)
    operator.paste(refused.stderr, "topic change")
    operator.run("message send archive hello")


@pytest.mark.parametrize("line", ["message send orders hello", "doctor"])
def test_hint_for_a_drained_broker_lets_the_send_pass(operator: Operator, line: str) -> None:
    operator.run("topic create orders")
    operator.run("cluster drain broker-a")
    operator.paste(operator.run(line, code=None).output, "cluster undrain")
    operator.run("message send orders hello")
    assert "drained" not in operator.run("doctor", code=None).output


@pytest.mark.parametrize(
    ("name", "harm", "problem", "hint"),
    [
        ("off", "group change off --disable", "is disabled", "group change"),
        ("held", "group pause held --yes", "is paused", "group resume"),
        ("closed", "topic change closed --perm w --yes", "may not be read", "topic change"),
    ],
)
def test_hint_of_group_why_lets_the_group_consume(
    operator: Operator, name: str, harm: str, problem: str, hint: str
) -> None:
    consume = f"consume {name} --group {name} --from-first --count 1"
    operator.run(f"topic create {name} --queues 1")
    operator.run(f"message send {name} first")
    operator.run(consume)
    operator.run(harm)
    operator.paste(operator.wait_until_shown(problem, f"group why {name}"), hint)
    operator.wait_until_gone(problem, f"group why {name}")
    operator.run(f"message send {name} second")
    assert "second" in operator.run(consume).stdout


@pytest.mark.parametrize(
    ("advice", "expected"),
    [
        ("broker-trio pair status a; or wait", "broker-trio pair status a -n n:1; or wait"),
        ("broker-trio doctor -n n:1", "broker-trio doctor -n n:1"),
        ("broker-trio up", "broker-trio up"),
        ("broker-trio drill list", "broker-trio drill list"),
    ],
)
def test_any_failures_hint_names_the_cluster_if_its_command_asks_one(
    advice: str, expected: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_arguments: object) -> None:
        raise Failure("it failed", advice)

    monkeypatch.setattr("broker_trio.cli.cluster.command.run", fail)
    failed = invoke("cluster", "nameservers", "-n", "n:1", code=1)
    assert f"{expected}\n" == failed.stderr.partition(" next: ")[2]


@pytest.mark.parametrize(
    ("advice", "expected"),
    [
        (
            "broker-trio promote a/1, then switchover",
            "broker-trio promote a/1 -n n:1, then switchover",
        ),
        ("broker-trio client info g 'a, b'", "broker-trio client info g 'a, b' -n n:1"),
        (
            "broker-trio topic create t --broker a,b",
            "broker-trio topic create t --broker a,b -n n:1",
        ),
    ],
)
def test_cluster_is_named_in_the_command_and_not_behind_the_sentence(
    advice: str, expected: str
) -> None:
    assert expected == next_command(advice, ClusterTarget(("n:1",), 5.0))


def test_hint_for_a_missing_pair_key_makes_one_and_never_replaces_it(tmp_path: Path) -> None:
    config = tmp_path / "broker.toml"
    key = tmp_path / "pair.key"
    check = ("broker", "--config", str(config), "--check")
    config.write_text(PAIR.format(data=tmp_path / "data"))
    hint = re.search(r"\(umask .*\)", invoke(*check, code=1).stderr)
    assert hint is not None
    command = ["sh", "-c", hint[0].replace("FILE", str(key))]
    subprocess.run(command, check=True)
    made = key.read_bytes()
    assert subprocess.run(command, check=False, capture_output=True).returncode != 0
    assert (32, made, 0o600) == (len(made), key.read_bytes(), key.stat().st_mode & 0o777)
    config.write_text(f'{config.read_text()}key_file = "{key}"\n')
    invoke(*check, code=0)
