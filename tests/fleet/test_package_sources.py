"""What others do to a host's packages: Grafana's repository and its key, and needrestart."""

from pathlib import Path

import pytest

from tests.fleet.grafana_stub import MIRROR_URL, grafana_mirror
from tests.fleet.watched import UNITS, Watched

pytestmark = pytest.mark.fleet

WITHOUT_GRAFANA = """
systemctl stop grafana-server && dpkg --purge grafana && systemctl daemon-reload
rm -f /etc/apt/sources.list /etc/apt/sources.list.d/*
"""
# As needrestart reads its conf.d and decides on a unit.
RESTARTED = """
perl -e 'do "/etc/needrestart/conf.d/broker-trio.conf"; die $@ if $@;
  for $unit (@ARGV) {
    ($pattern) = grep { $unit =~ /$_/ } keys %{$nrconf{override_rc}};
    print "$unit\\n" if !$pattern || $nrconf{override_rc}{$pattern};
  }' "$@"
"""


def test_cluster_is_deployed_without_grafanas_repository(watched: Watched) -> None:
    watched.shell("monitor1", WITHOUT_GRAFANA)
    del watched.variables["grafana_package"]
    watched.variables |= {
        "grafana_install": True,
        "grafana_admin_password": "long enough",
        "grafana_repository": MIRROR_URL,
    }
    play = watched.play("site", "--limit", "monitor1,ns1", good=False)
    assert (play.code, "This run has done all its other work" in play.failures) == (2, True)
    summary = play.output.rpartition("PLAY RECAP")[2]
    assert "Grafana is not installed on monitor1" in summary
    assert "set grafana_repository to a mirror, or grafana_package" in summary
    assert watched.shell("monitor1", "ls /etc/apt/sources.list.d") == ""


def test_drift_cannot_compare_without_grafanas_repository(watched: Watched) -> None:
    """The playbook site would not correct the difference."""
    output = watched.play("drift", "--check", "--limit", "monitor1,ns1", good=False).output
    assert "could not check everything" in output
    assert "Connection refused" in output
    assert "would correct" not in output


def test_patch_renews_a_replaced_key(watched: Watched, tmp_path: Path) -> None:
    with grafana_mirror(watched.lab, tmp_path / "old"):
        watched.play("monitoring", "--limit", "monitor1")
    assert watched.shell("monitor1", "systemctl is-active grafana-server") == "active\n"
    watched.shell("monitor1", "rm -r /var/lib/apt/lists/*")  # the new index has the old one's date
    with grafana_mirror(watched.lab, tmp_path / "new"):
        update = watched.lab.execute("monitor1", "apt-get", "update", check=False)
        assert "NO_PUBKEY" in update.stdout + update.stderr
        play = watched.play("patch", "--limit", "monitor1")
    assert play.changed_tasks == {("monitor1", "Renew the key of Grafana's repository")}


def test_grafana_without_its_plugin_is_reported(watched: Watched) -> None:
    watched.play("site", "--limit", "monitor1,ns1")
    watched.shell("monitor1", "touch /var/lib/grafana/without-prometheus-plugin")
    play = watched.play("site", "--limit", "monitor1,ns1", good=False)
    assert play.code == 2
    summary = " ".join(play.output.rpartition("PLAY RECAP")[2].split())
    assert "on monitor1 failed its health check: Plugin not registered" in summary


def test_needrestart_leaves_our_units_alone(watched: Watched) -> None:
    units = [f"{UNITS['broker-a0']}.service", "broker-trio-nameserver.service", "ssh.service"]
    assert watched.shell("broker-a0", RESTARTED, *units) == "ssh.service\n"
