"""Loads a real pair with a Java producer and the ledger, and checks that nothing was lost."""

import json
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

from tests.interop import raw
from tests.interop.clusters import ServerProcess
from tests.interop.driver import PAUSE_MS, Driver
from tests.interop.pairs import Pair, Recovery, tell
from tests.waiting import wait_for


class Ledger:
    """`ledger write` beside the test, then its verdict."""

    def __init__(self, nameserver: str, directory: Path) -> None:
        self._nameserver, self.directory = nameserver, directory
        with (directory / "ledger.log").open("ab") as log:
            words = [*self._command("write"), "drill", "--rate", "100", "-n", self._nameserver]
            self.process = subprocess.Popen(
                words, cwd=directory, stdout=subprocess.DEVNULL, stderr=log
            )
        path = directory / "drill.written.cbor"
        wait_for(lambda: path.exists() and path.stat().st_size > 2_000, "a ledger that writes")

    @staticmethod
    def _command(verb: str) -> list[str]:
        return [sys.executable, "-m", "broker_trio", "ledger", verb, "--json"]

    def verdict(self) -> dict[str, Any]:
        """Stop writing, read all of it back, judge."""
        self.process.send_signal(signal.SIGTERM)
        assert self.process.wait(30) == 0
        read = subprocess.run(
            [*self._command("read"), "drill", "-n", self._nameserver],
            cwd=self.directory, capture_output=True, timeout=90, check=False,
        )  # fmt: skip
        assert read.returncode == 0, read.stderr
        files = ["drill.written.cbor", "drill.read.cbor"]
        done = subprocess.run(
            [*self._command("check"), *files], cwd=self.directory, capture_output=True, check=False
        )
        found: dict[str, Any] = json.loads(done.stdout)
        return found

    def kill(self) -> None:
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()


class Load:
    """The Java producer's eight threads and the ledger, and what both must find in the end.

    The threads pause after each acknowledgement: all is read back in one response of the driver,
    and what a fast machine sends in ten seconds without a pause does not fit into its heap.
    """

    def __init__(self, pair: Pair, driver: Driver, topic: str, group: str, capsys: Any) -> None:
        self.pair, self.driver, self.topic, self.group = pair, driver, topic, group
        self.capsys = capsys
        driver.ask(pair.cluster, "send", "sync", topic, 4, body="before")
        self.job = driver.start(pair.cluster, "send", "until", topic, 0, pause=PAUSE_MS)
        self.ledger = Ledger(pair.nameserver.address, pair.directory)

    def wait_for_sends(self, master: ServerProcess) -> None:
        """Waits until both writers have sent more to that replica than they can have in flight."""
        raw.wait_for_messages(master.address, self.topic, 200)
        raw.wait_for_messages(master.address, "drill", 100)

    def finish(self) -> dict[str, Any]:
        """Ends the load, finds everything that was acknowledged, and returns Java's counts."""
        self.driver.ask(self.pair.cluster, "enough", self.topic)
        reported: dict[str, Any] = self.job.result(60)
        report = self.ledger.verdict()
        messages = self.driver.ask(self.pair.cluster, "pull", self.group, self.topic)
        stored = [message["body"] for message in messages]
        assert set(reported["acked"]) <= set(stored), "lost"
        assert len(stored) == len(set(stored)), "one send, stored twice"
        offsets: dict[int, list[int]] = {}
        for message in messages:
            offsets.setdefault(message["queueId"], []).append(message["queueOffset"])
        assert all(found == list(range(len(found))) for found in offsets.values()), "dense"
        assert (report["verdict"], report["reasons"]) == ("pass", [])
        assert report["lost"]["count"] == 0
        self.gap_s = report["rto_s"]
        return reported

    def check(self, what: str, recovery: Recovery) -> None:
        """Prints the times of a recovery for CI's log, and holds it to its limit."""
        tell(
            self.capsys,
            f"recovery, {what}: command {recovery.command_s:.2f} s, first SEND_OK after "
            f"{recovery.first_ok_s:.2f} s (limit {recovery.limit_s:.1f}); the ledger was without "
            f"an acknowledgement for {self.gap_s:.2f} s",
        )
        assert recovery.first_ok_s < recovery.limit_s
