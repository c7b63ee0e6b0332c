"""Real servers, started from the files that docs/operating/pairs.md shows."""

import json
import random
import re
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from broker_trio.cli.up.plan import BROKER_OFFSETS
from broker_trio.cli.up.ports import free_block
from tests.unit.cli.servers.page_files import BROKER, NAMESERVER, output, wait_for_text
from tests.unit.cli.up.real_up import COMMAND

pytestmark = pytest.mark.slow

Start = Callable[[str, str], str]


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """Starts a server from the text of its file, and returns the address that it reports."""
    (tmp_path / "pair.key").write_bytes(random.randbytes(32))
    with ExitStack() as stack:

        def started(role: str, text: str) -> str:
            (tmp_path / "c.toml").write_text(f'{text}\n[http]\naddress = ""\n')
            process = subprocess.Popen(
                [*COMMAND, role, "--config", "c.toml", "--child"], cwd=tmp_path, text=True,
                stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                stderr=stack.enter_context((tmp_path / "log").open("a")),
            )  # fmt: skip
            stack.enter_context(process)
            stack.callback(process.kill)
            ready = process.stdout.readline()
            assert ready, (tmp_path / "log").read_text()
            return json.loads(ready)["address"]

        yield started


def start_pair(start: Start, nameserver_text: str, host: str) -> tuple[str, int]:
    """The nameserver's address, and the master's port."""
    nameserver = start("nameserver", f'listen = "127.0.0.1:0"\n{nameserver_text}')
    first = free_block(BROKER_OFFSETS, (), random.SystemRandom())
    second = free_block(BROKER_OFFSETS, range(first - 2, first + 3), random.SystemRandom())
    master = BROKER.replace("127.0.0.1:9876", nameserver)
    slave = master.replace("replica_id = 1", "replica_id = 2").replace("a-1", "a-2")
    slave = slave.replace('role = "master"', 'role = "slave"')
    for text, port, peer in ((master, first, second), (slave, second, first)):
        own = f'listen = "127.0.0.1:{port}"\naddress = "{host}:{port}"\n'
        start("broker", own + text.replace("127.0.0.1:10921", f"{host}:{peer}"))
    return nameserver, first


def test_pair_with_host_names_registers_them_and_puts_the_ip_into_ids(start: Start) -> None:
    nameserver, port = start_pair(start, NAMESERVER, "localhost")
    sent = wait_for_text("replicated", lambda: output("produce", "t", "--json", "-n", nameserver))
    (message_id,) = set(re.findall(rf"7F000001{port:08X}[0-9A-F]{{16}}", sent))
    assert f"localhost:{port}" in output("cluster", "list", "--json", "-n", nameserver)
    found = json.loads(output("message", "get", message_id, "--json", "-n", nameserver))
    assert found["store_host"] == f"127.0.0.1:{port}"


def test_pair_without_witness_new_logs_the_setting(start: Start, tmp_path: Path) -> None:
    start_pair(start, NAMESERVER.replace("new = true", ""), "127.0.0.1")
    wait_for_text("[witness] new = true", (tmp_path / "log").read_text)
