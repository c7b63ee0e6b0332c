"""The canary as a process, at a local pair with a proxy, accounts and TLS."""

import base64
import hashlib
import json
import ssl
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

from broker_trio.model.names import CANARY_ACCOUNT
from tests.interop.monitored import COMMAND, child
from tests.ports import take_port
from tests.sim.cluster.canary_account import RIGHTS, SECRET
from tests.waiting import wait_for

pytestmark = pytest.mark.slow
SCRAPE_SECRET = "the-secret-of-prometheus"


def create_account(nameserver: str, keys: Path) -> None:
    admin = [
        "--user",
        "admin",
        "--secret-file",
        keys / "admin.secret",
        "--ca-file",
        keys / "ca.pem",
    ]
    account = {"name": CANARY_ACCOUNT, "secret": SECRET, "allow": RIGHTS}
    command = [*COMMAND, "account", "apply", "-", "-n", nameserver, *admin]
    subprocess.run(command, input=json.dumps([account]), text=True, check=True)


def write_settings(directory: Path, keys: Path, cluster: dict, listen: str) -> Path:
    (directory / "secret").write_text(SECRET)
    proxy = cluster["proxies"][0]["address"]
    file = directory / "canary.toml"
    file.write_text(f"""
        listen = "{listen}"
        nameservers = {json.dumps(cluster["nameservers"])}
        proxies = {{one = "{proxy}", two = "{proxy}", three = "{proxy}"}}
        interval_s = 0.1
        [auth]
        mode = "enforcing"
        secret_file = "{directory}/secret"
        scrape_secret_sha256 = ["{hashlib.sha256(SCRAPE_SECRET.encode()).hexdigest()}"]
        [tls]
        mode = "enforcing"
        certificate_file = "{keys}/server.pem"
        ca_file = "{keys}/ca.pem"
    """)
    return file


def scrape(address: str, keys: Path, name: str, secret: str = SCRAPE_SECRET) -> list:
    login = base64.b64encode(f"prometheus:{secret}".encode()).decode()
    request = urllib.request.Request(
        f"https://{address}/metrics", headers={"Authorization": f"Basic {login}"}
    )
    trusted = ssl.create_default_context(cafile=keys / "ca.pem")
    with urllib.request.urlopen(request, timeout=30, context=trusted) as response:
        families = text_string_to_metric_families(response.read().decode())
    return [one for family in families for one in family.samples if one.name == name]


def test_a_secured_canary_with_proxies_takes_under_60_mb(tmp_path: Path) -> None:
    up = [*COMMAND, "up", "--dir", str(tmp_path / "cluster"), "--json", "--secure"]
    up += ["--nameservers", "1", "--nameserver-port", "0", "--broker-port", "0"]
    listen = f"127.0.0.1:{take_port()}"
    log = tmp_path / "canary.log"

    def has_probed_all_paths() -> bool:
        successes = scrape(listen, keys, "brokertrio_canary_latency_seconds_count")
        return [one.value > 120 for one in successes] == [True] * 5

    with child(up, tmp_path / "up.log") as process:
        cluster = json.loads(process.stdout.readline())
        keys = next(tmp_path.rglob("admin.secret")).parent
        create_account(cluster["nameservers"][0], keys)
        file = write_settings(tmp_path, keys, cluster, listen)
        with child([*COMMAND, "canary", "--config", str(file)], log) as canary:
            wait_for(lambda: "canary.started" in log.read_text(), log.read_text, 30)
            wait_for(has_probed_all_paths, log.read_text, 60, pause_s=1)
            (memory,) = scrape(listen, keys, "process_resident_memory_bytes")
            with pytest.raises(urllib.error.HTTPError, match="401") as refused:
                scrape(listen, keys, "up", secret=SECRET)
            refused.value.close()
    print(f"{memory.value / 1e6:.1f} MB")  # noqa: T201
    assert memory.value < 60e6
    assert canary.returncode == 0
