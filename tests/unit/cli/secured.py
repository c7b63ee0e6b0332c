"""Runs the test kit's cluster in a thread with accounts and TLS, on the files of `up --secure`."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from click.testing import Result
from msgspec.structs import replace

from broker_trio.access import spreading
from broker_trio.cli.up.secure import SecureFiles
from broker_trio.ops.connection.identity import sections_of
from broker_trio.runtime.host import read_file
from broker_trio.testing import Options, embedded, open_threaded
from tests.unit.cli.commands import invoke


@dataclass
class Secured:
    """A running cluster, and commands against it."""

    nameserver: str
    files: SecureFiles

    def run(self, *words: object, code: int | None = 0, stdin: str | None = None) -> Result:
        """Run a command with the administrator's variables, and check its exit code."""
        named = {"nameserver": self.nameserver, **self.files.admin}
        env = {f"BROKER_TRIO_{name.upper()}": value for name, value in named.items()}
        return invoke(*map(str, words), code=code, input=stdin, env=env)

    def json(self, *words: object, **options: Any) -> Any:
        return json.loads(self.run(*words, "--json", **options).stdout)


@contextmanager
def secured(directory: Path, mode: str = "enforcing", **tls_settings: str) -> Iterator[Secured]:
    """Accounts spread within 50 ms here, so that commands do not wait."""
    files = SecureFiles(directory)
    files.make()
    auth, tls = sections_of(files.sections())
    sections = {"auth": replace(auth, mode=mode), "tls": replace(tls, mode=mode, **tls_settings)}

    class SecuredOptions(Options):
        def nameserver_config(self, *args):
            return replace(super().nameserver_config(*args), **sections)

        def broker_config(self, *args):
            return replace(super().broker_config(*args), **sections)

    secret = (directory / "admin.secret").read_text().strip()
    options = SecuredOptions(accounts=[{"name": "admin", "secret": secret, "type": "Super"}])
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(embedded, "read_cluster_secret", read_file)
        patch.setattr(spreading, "INTERVAL_S", 0.05)
        with open_threaded(options) as rocketmq:
            yield Secured(rocketmq.nameserver, files)
