"""Runs the modules of backups with the real commands, beside a replica that a test describes."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

from broker_trio.ops.backup.copying import ConfirmedEnd
from broker_trio.ops.backup.directory.source import CopiedReplica
from broker_trio.ops.integrity.running import UNABLE, ReplicaResult
from tests.unit.cli.commands import invoke
from tests.unit.playbooks.modules import Played, run


class FakeReplica:
    """Responds in place of every `CopiedReplica`. Without `repairs` it cannot verify its log."""

    def __init__(self, monkeypatch, confirmed: ConfirmedEnd) -> None:
        self.confirmed = confirmed
        self.repairs = None
        self.damaged = ()
        self.verified_from = []
        self.on_request = lambda: None
        monkeypatch.setattr(CopiedReplica, "ask_end", self.ask_end)
        monkeypatch.setattr(CopiedReplica, "fetch_report", self.fetch_report)
        monkeypatch.setattr(CopiedReplica, "verify", self.verify)

    def ask_end(self) -> ConfirmedEnd:
        confirmed = self.confirmed
        self.on_request()
        return confirmed

    def verify(self, offset: int) -> ReplicaResult:
        self.verified_from.append(offset)
        return self.fetch_report()

    def fetch_report(self) -> ReplicaResult:
        self.on_request()
        named = {"replica": "broker-a/2", "address": "", "is_paired": True}
        if self.repairs is None:
            return ReplicaResult(**named, error=UNABLE)
        report = SimpleNamespace(damaged=self.damaged, repaired_count=self.repairs, lost_count=0)
        return ReplicaResult(**named, report=report)


class BackupHost(Played):
    """An AnsibleModule whose commands run in this process."""

    def run_command(self, command, data=None, **_):
        done = invoke(*command[1:], input=data, catch_exceptions=False)
        return done.exit_code, done.stdout, done.stderr

    def run_program(self, _wait, command):
        return dict(zip(("rc", "stdout", "stderr"), self.run_command(command), strict=True))


def run_backup(**params: Any) -> BackupHost:
    host = BackupHost({}, **{"nameservers": ["127.0.0.1:1"], **params})
    run("rmq_backup", host)
    return host


def run_restore(directory: Path | str, data: Path, **params: Any) -> dict[str, Any]:
    host = BackupHost({}, folder=str(directory), data=str(data), owner="", **params)
    return run("rmq_restore", host, run_program=host.run_program)
