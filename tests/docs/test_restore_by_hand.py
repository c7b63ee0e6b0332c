"""Types the restore without Ansible of recover.md, on a local pair that lost both stores."""

import json
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.docs.shell import list_commands, shell
from tests.ports import take_port
from tests.waiting import wait_for

pytestmark = pytest.mark.slow


@contextmanager
def kept_cluster(directory: Path, port: int) -> Iterator[subprocess.Popen[bytes]]:
    """Runs `up` in a directory that outlasts it, without waiting until it is ready."""
    command = [sys.executable, "-m", "broker_trio", "up", "--json", "--dir", str(directory)]
    command += ["--nameserver-port", str(port), "--broker-port", "0", "--proxy-port", "0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as up:
        try:
            yield up
        finally:
            up.send_signal(signal.SIGTERM)
            up.communicate(timeout=120)


def test_a_restored_replica_serves_its_messages_once_it_is_promoted(tmp_path):
    port = take_port()

    def type_in(command, code=0):
        done = shell(command, tmp_path, BROKER_TRIO_NAMESERVER=f"127.0.0.1:{port}")
        assert code in (None, done.returncode), (command, done.stdout, done.stderr)
        return done.stdout + done.stderr

    with kept_cluster(tmp_path / "cluster", port) as up:
        stores = [Path(each["store"]) for each in json.loads(up.stdout.readline())["brokers"]]
        type_in("seq 20 | broker-trio produce orders --quiet")
        type_in(f"broker-trio backup take --config {stores[0].parent}/config.toml --to backups")
    (manifest,) = tmp_path.glob("backups/*/manifest.json")
    for store in stores:
        shutil.rmtree(store)

    restore, promote = list_commands("recover.md", "Restore a backup without Ansible")
    type_in(restore.replace("BACKUP", str(manifest.parent)).replace("STORE", str(stores[0])))
    with kept_cluster(tmp_path / "cluster", port) as up:
        wait_for(
            lambda: "--accept-loss" in type_in("broker-trio pair status broker-a", code=None),
            "the advice to promote the restored replica",
        )
        wait_for(lambda: "broker-a" in type_in("broker-trio cluster list", code=None), "a replica")

        # Meanwhile no command may take the missing master for a lack of topics or dead letters.
        assert "no master" in type_in("broker-trio dlq list", code=1)
        assert "next: broker-trio pair status broker-a" in type_in("broker-trio consume orders", 1)

        type_in(f"{promote} --yes")
        up.stdout.readline()  # `up` prints this line when the pair is in sync.
        consumed = type_in("broker-trio consume orders --from-first --count 20")
    assert sorted(map(int, consumed.split())) == list(range(1, 21))
