"""A real Prometheus scrapes a secured cluster: panels have data, and alerts fire and end."""

import json
import shlex
from contextlib import suppress

import pytest

from broker_trio import NotAllowed
from broker_trio.client import blocking
from broker_trio.ops.security.certificates import Authority
from grafana.src.__main__ import ROOT
from grafana.src.alerts.security import SECURITY
from tests.interop import monitored
from tests.interop.breakable import SHORTER
from tests.interop.error_panels import expand
from tests.interop.faults.fault import repeating
from tests.interop.runbooks import commands
from tests.interop.secured.site import CLUSTER, SECRET, our_server, running, secured_up
from tests.interop.seen_firing import record
from tests.ports import take_port
from tests.waiting import wait_for

pytestmark = pytest.mark.slow
ALERTS = {alert.name for alert in SECURITY}


def test_each_alert_fires_at_its_fault_and_ends_with_it(tmp_path):
    """A nameserver that nobody talks to, a short-lived and a damaged certificate, refused sends."""
    with secured_up(tmp_path, "--single") as (site, reported):
        directory, ca_file = site.files.directory, site.files.admin["ca_file"]
        http = f"127.0.0.1:{take_port()}"
        lonely = our_server("nameserver", site.files, http=http)
        jobs = {
            "broker-trio": [*monitored.targets(reported), monitored.target(http, "nameserver", "n")]
        }
        account = {"username": "broker-trio", "password_file": site.files.identity.secret_file}
        scrape = {"scheme": "https", "tls_config": {"ca_file": ca_file}, "basic_auth": account}
        tested = monitored.Tested(SHORTER, scrape=scrape)
        with (
            running(lonely),
            monitored.prometheus(tmp_path / "prometheus", jobs, tested) as address,
            blocking.connect(site.nameserver, user="shop", secret=SECRET, ca_file=ca_file) as mq,
        ):
            watch = monitored.Monitored(reported, address)

            def wait_until_firing(names):
                def is_so():
                    return watch.firing().keys() & ALERTS == names

                wait_for(is_so, f"exactly {names}", 120, pause_s=0.5)

            def send():
                with suppress(NotAllowed):
                    mq.send("forbidden", "one")

            wait_until_firing({"AccountsDisagree"})
            with repeating(send, 0.1):
                authority = Authority(
                    *((directory / name).read_text() for name in ("ca.pem", "ca.key"))
                )
                (directory / "server.pem").write_text(authority.issue(["127.0.0.1"], days=2))
                wait_until_firing(ALERTS - {"TlsReloadFailed"})
                (directory / "server.pem").write_text("damaged")
                wait_until_firing(ALERTS)
            assert empty_panels(watch) == []
            for command in {one for name in ALERTS for one in commands(name)}:
                done = site.run(*shlex.split(command), code=None if "doctor" in command else 0)
                assert done.stdout
            site.files.make()
            both = [site.nameserver, lonely.address]
            with running(our_server("broker", site.files, broker_name="b", nameservers=both)):
                wait_until_firing(set())
    record("secured", ALERTS)


def empty_panels(watch):
    board = json.loads((ROOT / "grafana/dashboards/bt-security.json").read_text())
    return [
        panel["title"]
        for panel in board["panels"]
        for query in panel.get("targets", [])
        if not watch.samples(expand(query["expr"], {"cluster": CLUSTER}), instant=False)
    ]
