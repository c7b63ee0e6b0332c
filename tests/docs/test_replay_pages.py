"""Types the commands of backup.md and recover.md, on a backup that 0.9.0's program took."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.docs.shell import list_commands, shell
from tests.releases import COMMITS

pytestmark = pytest.mark.slow
ROOT = Path(__file__).parents[2]
OLD_PROGRAM = {
    "__main__.py": "roles/broker/files/scheduled_backup.py",
    **{
        f"rmq_{name}.py": f"plugins/module_utils/rmq_{name}.py"
        for name in ("cli", "copy", "pairs", "saved")
    },
}


def take_old_backup(cluster: dict[str, Any], directory: Path) -> None:
    (directory / "backup").mkdir()
    for name, source in OLD_PROGRAM.items():
        show = ["git", "show", f"{COMMITS['0.9.0']}:playbooks/{source}"]
        (directory / "backup" / name).write_bytes(subprocess.check_output(show, cwd=ROOT))
    slave = cluster["brokers"][1]
    job = {
        "nameservers": cluster["nameservers"],
        "program": str(Path(sys.executable).with_name("broker-trio")),
        "cluster": "DefaultCluster",
        "broker_name": "broker-a",
        "replica": "broker-a/2",
        "address": slave["address"],
        "pair": True,
        "data": slave["store"],
        "settings": "",
        "directory": str(directory / "backups"),
        "keep": 1,
        "max_age_s": 1,
        "metrics": str(directory / "backup.prom"),
    }
    (directory / "job").write_text(json.dumps(job))
    subprocess.run([sys.executable, "-m", "backup", "job"], cwd=directory, check=True)


def test_a_backup_passes_its_drill_and_undoes_a_deletion(
    cluster: dict[str, Any], tmp_path: Path
) -> None:
    def type_in(command: str) -> str:
        done = shell(
            command,
            tmp_path,
            BROKER_TRIO_NAMESERVER=";".join(cluster["nameservers"]),
            XDG_CACHE_HOME=str(tmp_path),
            XDG_STATE_HOME=str(tmp_path),
        )
        assert done.returncode == 0, (command, done.stdout, done.stderr)
        return done.stdout

    type_in("seq 200 | broker-trio produce orders --quiet")
    type_in("seq 5 | broker-trio produce recreated --quiet")
    type_in("broker-trio topic delete recreated --yes")
    type_in("broker-trio topic create recreated")
    take_old_backup(cluster, tmp_path)

    # The disk of this machine may be fuller than a broker's.
    drills = list_commands("backup.md", "Prove a backup")
    plain, as_json = (f"{one} --disk-percent-max 99" for one in drills)
    report = type_in(plain)
    assert "read back  200 messages of 1 topic" in report
    assert "5 records of deleted topics" in report
    for replica, passed in zip(cluster["brokers"], (None, True), strict=True):
        (settings,) = Path(replica["store"]).parent.glob("*.toml")
        assert passed is json.loads(type_in(f"{as_json} --unless-master {settings}"))["passed"]

    replays = list_commands("recover.md", "Bring a topic back")
    deleted, counted, replayed, ranged = map(type_in, replays)
    assert "the backups have 200 of these 200 messages" in deleted
    assert "would send 200 messages" in counted
    assert "sent 200 messages" in replayed
    assert json.loads(ranged)["sent"] == 200
    consumed = type_in("broker-trio consume orders --from-first --count 200")
    assert list(range(1, 201)) == sorted(map(int, consumed.split()))
