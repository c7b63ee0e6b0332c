"""An import at the top of a module must not make an extra necessary, or a server larger."""

import subprocess
import sys

import pytest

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
