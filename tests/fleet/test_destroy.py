"""A cluster taken off its hosts: only by its name; then hosts are as bare as before."""

import pytest

from tests.fleet.small_cluster import CLUSTER, SENT, Small

pytestmark = pytest.mark.fleet
PATHS = ("/opt/broker-trio", "/etc/broker-trio", "/etc/sysctl.d/60-broker-trio.conf")


def test_without_the_name_nothing_is_destroyed(small: Small) -> None:
    before = small.traces()
    refused = small.play("destroy", good=False, cluster="lap")
    assert f"-e cluster={CLUSTER} confirms that" in refused.failures
    assert small.traces() == before


def test_partial_limit_destroys_nothing_without_consent(small: Small) -> None:
    refused = small.play("destroy", "--limit", small.members[1], good=False, cluster=CLUSTER)
    assert "-e destroy_part=true confirms that" in refused.failures
    assert refused.changed_tasks == set()


def test_check_mode_names_a_host_without_power_and_goes_on(small: Small) -> None:
    gone = small.slave()
    small.lab.power_off(gone)
    try:
        dry_run = small.play("destroy", "--check", good=False, cluster=CLUSTER)
    finally:
        small.lab.power_on(gone)
    assert dry_run.code == 4  # Ansible's code for an unreachable host
    assert f"unreachable, left unchanged: {gone}" in dry_run.output
    assert {host for host, _ in dry_run.changed_tasks} == set(small.hosts) - {gone}
    small.wait_until_healthy()


def hash_logs(small: Small) -> dict[str, str]:
    """The first megabyte of each replica's commit log, which holds all that was sent."""
    script = "head -qc 1M /var/lib/broker-trio/broker-a-*/commitlog/00000000000000000000 | cksum"
    return {host: small.lab.execute(host, "sh", "-c", script).stdout for host in small.members}


def list_units(small: Small, host: str) -> list[str]:
    words = ("systemctl", "list-unit-files", "--no-legend", "broker-trio-*")
    return small.lab.execute(host, *words, check=False).stdout.splitlines()


def test_destroy_of_a_part_leaves_the_other_hosts_serving(small: Small) -> None:
    slave, logs = small.slave(), hash_logs(small)
    small.play(
        "destroy", "--limit", slave, cluster=CLUSTER, destroy_part=True, destroy_keep_data=True
    )
    assert [host for host in small.hosts if not list_units(small, host)] == [slave]
    assert hash_logs(small) == logs
    assert set(small.read("after-a-part", len(SENT))) == set(SENT)


def test_kept_data_is_served_by_the_next_deployment(small: Small) -> None:
    stored = {(host, path) for host, path in small.stored_files() if not path.endswith("/abort")}
    play = small.play("destroy", cluster=CLUSTER, destroy_keep_data=True)
    assert "stores kept" in play.output
    assert stored - small.stored_files() == set()
    for host in small.hosts:
        assert [path for path in PATHS if small.has(host, path)] == []
        assert list_units(small, host) == []
        assert small.lab.execute(host, "find", "/var/lib/broker-trio", "-nouser").stdout == ""
    small.play("site")
    small.wait_until_healthy()
    assert set(small.read("after-destroy", len(SENT))) == set(SENT)


def test_destroy_leaves_bare_hosts(small: Small) -> None:
    dry_run, _ = small.rehearsed("destroy", cluster=CLUSTER)
    assert f"stores deleted: {small.members[0]}:/var/lib/broker-trio/broker-a-1" in dry_run.output
    for host in small.hosts:
        assert [path for path in PATHS if small.has(host, path)] == []
        assert list_units(small, host) == []
        data = small.lab.execute(host, "ls", "-A", "/var/lib/broker-trio").stdout.split()
        assert set(data) <= {"lost+found"}
        assert small.lab.execute(host, "id", "broker-trio", check=False).returncode
        assert "broker_trio" not in small.lab.execute(host, "nft", "list", "tables").stdout


def test_second_destroy_changes_nothing(small: Small) -> None:
    assert small.play("destroy", cluster=CLUSTER).changed_tasks == set()
