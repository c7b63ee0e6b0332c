"""An upgrade of the system gives hosts a python3 for which their bundle has no wheels."""

from pathlib import Path

import pytest

from broker_trio.ops.lab.plan import HostCounts
from tests.fleet.conda_python import python
from tests.fleet.plays import TOPIC, Fleet, booted

pytestmark = pytest.mark.fleet
UPGRADE = """
ln -s /opt/python3.14/lib/python3.14 /usr/lib/python3.14
ln -sf /opt/python3.14/bin/python3.14 /usr/bin/python3
"""


@pytest.mark.usefixtures("lab_can_run")
def test_site_repairs_hosts_with_a_newer_python(bundle: Path, tmp_path: Path) -> None:
    with booted("python", HostCounts(pairs=1, nameservers=1), mounts=[python("3.14")]) as lab:
        fleet = Fleet(lab, bundle, tmp_path)
        fleet.play("site")
        for host in ("broker-a1", "ns1"):
            lab.execute(host, "sh", "-ec", UPGRADE)
            lab.power_off(host, clean=True)
            lab.power_on(host)
        error = lab.execute("broker-a1", "broker-trio", "doctor", "--host", check=False).stderr
        assert error.startswith("error: broker-trio is not installed for this host's Python 3.14")
        assert error.endswith("broker_trio.cluster.site\n")

        fleet.play("site")
        fleet.wait_until_healthy()
        fleet.program("produce", TOPIC, text="after\n")
        link = ("readlink", "/opt/broker-trio/current")
        assert len({lab.execute(host.name, *link).stdout for host in lab.plan.hosts}) == 1
