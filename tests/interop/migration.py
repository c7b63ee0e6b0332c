"""The cluster in which a broker of Apache's is replaced by ours."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

from tests.interop.clusters import (
    BrokerSetup,
    Cluster,
    ServerProcess,
    start_broker,
    start_nameserver,
)
from tests.ports import take_port
from tests.waiting import wait_for

SEGMENT = 1 << 20  # small: the log rolls many times
OURS = {
    "BROKER_TRIO__STORE__COMMIT_LOG_SEGMENT_BYTES": str(SEGMENT),
    "BROKER_TRIO__STORE__MESSAGE_SIZE_MAX": str(256 << 10),
}
APACHE = (f"mappedFileSizeCommitLog={SEGMENT}",)
PATIENCE_S = 120.0  # seconds for processes that are slow to start or to notice


class Migration:
    """A nameserver of Apache's, and brokers of both makes under one broker name."""

    def __init__(self, directory: Path, script: Path) -> None:
        self.directory = directory
        self.script = script
        self.servers: list[ServerProcess] = []
        self.nameserver = start_nameserver("apache", directory / "nameserver", self.script)
        self.servers.append(self.nameserver)

    def broker(self, kind: str, name: str, *apache: str, **classic: str) -> ServerProcess:
        """`classic`: settings of ours; `apache`: of Apache's."""
        port, directory = take_port(), self.directory / name
        settings = {f"BROKER_TRIO__CLASSIC__{key.upper()}": value for key, value in classic.items()}
        setup = BrokerSetup(port, directory / "store", OURS | settings, (*APACHE, *apache))
        server = start_broker(kind, directory, self.nameserver.address, self.script, setup=setup)
        self.servers.append(server)
        return server

    def cluster(self, broker: ServerProcess) -> Cluster:
        return Cluster("mixed", self.nameserver.address, broker.address, "broker-a")

    def close(self) -> None:
        for server in reversed(self.servers):
            server.stop(kill=True)

    def command(self, *words: str) -> tuple[int, Any]:
        """A command of ours: its exit code and its document."""
        done = subprocess.run(
            [sys.executable, "-m", "broker_trio", *words, "--json", "-n", self.nameserver.address],
            capture_output=True, timeout=60, check=False,
        )  # fmt: skip
        assert done.stdout, done.stderr.decode()
        return done.returncode, json.loads(done.stdout)

    def status(self) -> dict[str, Any]:
        """What our slave says of itself."""
        code, reported = self.command("pair", "status", "broker-a")
        assert code in {0, 1}  # 1 while it cannot copy its master
        (found,) = reported["classic"].values()
        assert isinstance(found, dict)
        return found

    def wait_caught_up(self) -> dict[str, Any]:
        """Until our slave has all that the master has, and its log stands still."""

        def read_status_in_sync() -> dict[str, Any]:
            status = self.status()
            following = status["classic"]
            lacks = following["master_end"] - status["log_end"]
            return status if lacks <= 0 and following["still_ms"] > 1_500 else {}

        return wait_for(read_status_in_sync, self.status, PATIENCE_S, pause_s=0.2)
