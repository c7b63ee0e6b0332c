"""`doctor`, the live line and a drill on the processes of `up --secure`."""

import pytest
import trio

from broker_trio.cli.doctor.local_servers import endpoint_of
from broker_trio.cli.up.scrape import totals_of
from broker_trio.ops.http import http_get
from tests.interop.secured.site import CLUSTER, secured_up
from tests.unit.cli.commands import invoke
from tests.waiting import wait_for

pytestmark = pytest.mark.slow


def test_http_is_read_as_the_cluster_identity_and_a_drill_as_admin(tmp_path):
    """The drill's own commands get the options that were typed."""
    with secured_up(tmp_path, "--takeover", "manual") as (site, _):
        address, _, identity = endpoint_of(tmp_path / "broker-a-1" / "config.toml")
        wait_for(lambda: trio.run(http_get, address, "/metrics"), "a stranger's answer")
        assert trio.run(totals_of, [address]) is None
        wait_for(lambda: trio.run(totals_of, [address], identity), "metrics for doctor")
        wait_for(lambda: trio.run(totals_of, [address], site.files.identity), "metrics for up")
        typed = [f"--{name.replace('_', '-')}={value}" for name, value in site.files.admin.items()]
        drill = (
            f"drill run rolling-restart --confirm {CLUSTER} --steady 2 --rate 20 --send-timeout 10"
        )
        paths = ("--dir", str(tmp_path), "--keep", str(tmp_path / "drills"))
        invoke(*drill.split(), *paths, *typed, "-n", site.nameserver, code=0)
        assert site.gaps(user="admin") == []
