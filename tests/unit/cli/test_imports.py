"""An import at the top of a module must not make an extra necessary, or a start slower."""

import subprocess
import sys

import pytest

from tests.tls_files import RealFiles

pytestmark = pytest.mark.medium


PROGRAM = """
import importlib, sys
extras = "h2 google cryptography obstore certifi yaml ansible watchfiles pytest taskiq"
sys.modules.update(dict.fromkeys(extras.split()))
from broker_trio.cli.main import COMMANDS
modules = sorted({target.partition(":")[0] for target, _ in COMMANDS.values()})
for name in modules:
    if ".servers." in name:
        importlib.import_module(name)
        assert "rich" not in sys.modules, name
assert "broker_trio.cli.servers.command" in sys.modules
for name in modules:
    importlib.import_module(name)
"""


def test_commands_load_without_extras_and_servers_without_rich() -> None:
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, check=False)
    assert done.returncode == 0, done.stderr.decode()


ON_A_HOST = """
import gc, pathlib, sys
from broker_trio.cli.main import main
from broker_trio.ops.connection import default_nameservers
default_nameservers.DIRECTORY = pathlib.Path()
try:
    main()
finally:
    assert gc.isenabled() and gc.get_freeze_count() > 10_000
    pathlib.Path("modules").write_text(" ".join(sys.modules))
"""
UNUSED = {
    "rich",
    "urllib.request",
    "broker_trio.client.connect",
    "broker_trio.cli.doctor.local_servers",
    "broker_trio.broker.app",
    "broker_trio.namesrv.app",
}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "output"),
    [
        ("status --expect - --json", '"is_healthy"'),
        ("pair status broker-a --json", "broker-a"),
        ("cluster list --json", '"brokers"'),
        ("cluster nameservers --json", '"nameservers"'),
        ("cluster config broker-a --compare server.toml --json", "not started from a file"),
        ("account apply - --json", "has no accounts"),
        ("broker --config server.toml --check", "ok"),
        ("nameserver --config nameserver.conf --check", "ok"),
    ],
)
def test_commands_of_the_playbooks_import_nothing_large_that_they_do_not_use(
    rocketmq_threaded, tmp_path, command: str, output: str
) -> None:
    """The playbooks start them dozens of times, on hosts whose servers have TLS."""
    tls = RealFiles(tmp_path).section("127.0.0.1")
    (tmp_path / "nameserver.conf").write_text('data = "data"')
    (tmp_path / "server.toml").write_text(
        f'nameservers = ["{rocketmq_threaded.nameserver}"]\ndata = "data"\n[tls]\n'
        f'mode = "permissive"\ncertificate_file = "{tls.certificate_file}"\n'
        f'ca_file = "{tls.ca_file}"\n'
    )
    words = [sys.executable, "-c", ON_A_HOST, *command.split()]
    done = subprocess.run(
        words, input="[]", cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert output in done.stdout + done.stderr
    imported = set((tmp_path / "modules").read_text().split())
    assert "broker_trio.remoting.tls.network" in imported
    assert imported & UNUSED == set()
