"""`doctor --host` says which servers still run code that an update has replaced."""

import shutil
import subprocess
from pathlib import Path

from broker_trio.cli.doctor.outdated import find_outdated_servers

UNIT = "broker-trio-broker@broker-a-1.service"


def test_replaced_program_of_our_unit_makes_a_restart_due(tmp_path: Path) -> None:
    """The maps are those of a real process; only its unit is made up."""
    program = Path(shutil.copy("/bin/cat", tmp_path))
    process = tmp_path / "proc/7"
    process.mkdir(parents=True)
    (process / "cgroup").write_text(f"0::/broker_trio.slice/{UNIT}\n")
    with subprocess.Popen([program], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as run:
        run.stdin.write(b"started\n")
        run.stdin.flush()
        run.stdout.readline()
        (process / "maps").symlink_to(f"/proc/{run.pid}/maps")
        assert find_outdated_servers(process.parent) == []
        program.unlink()
        (finding,) = find_outdated_servers(process.parent)
        (process / "cgroup").write_text("0::/system.slice/ssh.service\n")
        assert find_outdated_servers(process.parent) == []
    assert (finding.level, finding.subject) == ("warn", UNIT)
    assert finding.text.endswith("has replaced cat")
