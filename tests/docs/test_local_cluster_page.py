"""docs/local-cluster.md: its commands run against a real `up`, and its failover loses nothing."""

import re
from pathlib import Path

import pytest

from tests.docs.shell import local_cluster, shell

PAGE = (Path(__file__).parents[2] / "docs/local-cluster.md").read_text()

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("command", re.findall(r"^\| `(broker-trio [^`]*)`", PAGE, re.MULTILINE))
def test_every_command_of_the_table_runs(command, cluster, tmp_path):
    """What the table promises to show is shown."""
    where = {"BROKER_TRIO_NAMESERVER": cluster["nameservers"][0]}
    shell("broker-trio topic create orders", tmp_path, **where)
    # Other tests leave groups with unread messages in this cluster, which `status` would report.
    done = shell(command.replace("status", "status --no-groups"), tmp_path, **where)
    assert done.returncode == 0, done.stderr
    assert done.stdout or "query" in command


def test_the_slave_takes_over_as_written(tmp_path):
    """The messages that were sent before the master was killed are all read from the slave."""
    produce, consume = re.search(r"(printf .*)\n(broker-trio consume .*)\n", PAGE).groups()
    kill, send, status = re.search(r"(kill .*)\n(echo .*)\n(.* status)\n", PAGE).groups()
    with local_cluster() as cluster:
        where = {"BROKER_TRIO_NAMESERVER": cluster["nameservers"][0]}
        sent = shell(produce, tmp_path, **where)
        assert (sent.returncode, sent.stdout.count("replicated")) == (0, 3), sent.stderr
        (master,) = (broker for broker in cluster["brokers"] if broker["role"] == "master")
        assert shell(kill.replace("PID", str(master["pid"])), tmp_path).returncode == 0
        again = shell(send, tmp_path, **where)
        assert again.returncode == 0, again.stdout + again.stderr
        shown = shell(status, tmp_path, **where).stdout
        assert re.search(r"broker-a/1 .* down", shown)
        assert re.search(r"broker-a +broker-a/2 +1 of 2", shown)
        got = shell(consume.replace("3", "4"), tmp_path, **where)
        assert (got.returncode, sorted(got.stdout.split())) == (0, ["four", "one", "three", "two"])
