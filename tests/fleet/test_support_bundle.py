"""The support bundle has what a remote helper needs, and no secret."""

import tarfile
from pathlib import Path

import pytest

from tests.fleet.small_cluster import Small

pytestmark = pytest.mark.fleet
SECRETS = "/etc/broker-trio/secrets"


def contents(directory: Path) -> dict[str, bytes]:
    """The only bundle there: file by file, without the run's name."""
    (path,) = directory.iterdir()
    with tarfile.open(path) as tar:
        return {
            entry.name.partition("/")[2]: content.read()
            for entry in tar
            if (content := tar.extractfile(entry)) is not None
        }


def secrets(small: Small) -> set[bytes]:
    """What the hosts keep secret, as it is on them now."""
    read = ("sh", "-c", f"awk 1 {SECRETS}/* /etc/ssh/ssh_host_ed25519_key")
    found = "".join(small.lab.execute(host, *read).stdout for host in small.members)
    return {line.encode() for line in found.splitlines() if not line.startswith("-----")}


def test_support_bundle_is_complete_and_has_no_secret(small: Small, tmp_path: Path) -> None:
    """Logs, settings, metrics, store and pair of every host; nothing stays on the hosts."""
    first, metrics_file = small.members[0], f"ns1/http/{small.address('ns1')}-9878-metrics.txt"
    wanted = (
        f"{first}/logs/broker-trio-broker@broker-a-1.service.log",
        f"{first}/files/etc/broker-trio/broker-a-1.toml",
        f"{first}/stores/var-lib-broker-trio-broker-a-1.txt",
        f"{first}/cluster/05-pair-status-broker-a.txt",
        metrics_file,
        metrics_file.replace("9878", "8083"),
        "ns1/files/etc/broker-trio/proxy/proxy.toml",
        "ns1/logs/broker-trio-proxy.service.log",
        "ns1/index.txt",
        "README.txt",
    )
    known = secrets(small)
    assert len(known) > 1
    leak = f"(echo -n '# '; cat {SECRETS}/broker-a-1.pair-key) > /etc/broker-trio/note.toml"
    small.lab.execute(first, "sh", "-c", leak)  # as people leave it where it does not belong
    path = tmp_path / "to"
    try:
        dry_run = small.dry_run("support_bundle", support_to=str(path))
        assert not path.exists()
        play = small.play("support_bundle", support_to=str(path))
    finally:
        small.lab.execute(first, "rm", "/etc/broker-trio/note.toml")
    assert dry_run.changed_tasks == play.changed_tasks
    found = contents(path)
    assert [name for name in wanted if not found.get(name)] == []
    assert b"# [redacted]" in found[f"{first}/files/etc/broker-trio/note.toml"]
    assert [name for name, data in found.items() if any(each in data for each in known)] == []
    assert b"brokertrio_ready" in found[metrics_file]
    assert "broker-trio-support" not in small.lab.execute(first, "ls", "/var/tmp").stdout


def test_host_without_power_is_named_and_the_others_are_collected(
    small: Small, tmp_path: Path
) -> None:
    first, gone = small.members
    small.lab.power_off(gone)
    try:
        small.play("support_bundle", "--limit", f"{first},{gone}", support_to=str(tmp_path / "to"))
    finally:
        small.lab.power_on(gone)
    found = contents(tmp_path / "to")
    assert f"not reached: {gone}".encode() in found["README.txt"]
    assert found[f"{first}/index.txt"]
    assert "ns1/index.txt" not in found


def test_ansible_become_in_the_inventory_uses_no_sudo_on_the_controller(
    small: Small, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    small.wait_until_healthy()  # A backup refuses a pair that is not.
    monkeypatch.setitem(small.variables, "ansible_become", True)
    monkeypatch.setitem(small.variables, "prometheus_export_dir", str(tmp_path / "export"))
    # Tests run as root, and Ansible would skip a sudo to the same user.
    failing_sudo = small.inventory() / "host_vars/localhost.yml"
    failing_sudo.parent.mkdir(exist_ok=True)
    failing_sudo.write_text("ansible_become_user: nobody\nansible_become_exe: /bin/false\n")
    try:
        small.play("support_bundle", support_to=str(tmp_path / "bundle"))
        small.play("backup", pair="broker-a", backup_to=str(tmp_path / "backup"))
        small.play("monitoring_export")
    finally:
        failing_sudo.unlink()
    assert sorted(path.name for path in tmp_path.iterdir()) == ["backup", "bundle", "export"]
