"""docs/operating/install.md, typed as it is written: from a fresh clone to a monitored cluster.

Only addresses are filled in. The page's first block needs a package index, which a lab's network
lacks, so the shell enters that network after it. UV_PYTHON chooses the controller's Python.
"""

import json
import os
import re
import shlex
import subprocess
import time
from pathlib import Path

import pytest
import yaml

from broker_trio.ops.lab.machines import Lab
from broker_trio.ops.lab.plan import CONTROLLER, HostCounts
from tests.fleet.plays import PLAY_SECONDS, PROGRAM, ROOT, booted, figure

pytestmark = pytest.mark.fleet

EXAMPLE = HostCounts(pairs=2, nameservers=3, monitors=1)
OF_OUR_ENVIRONMENT = re.compile(
    r"VIRTUAL_ENV|UV_PROJECT_ENVIRONMENT|UV_NO_SYNC|PYTHONPATH|ANSIBLE_.*|BROKER_TRIO_.*"
)
PROVISION = """
useradd --create-home --no-user-group --shell /bin/bash operator
install -d -o operator -m 700 ~operator/.ssh
install -o operator -m 600 /root/.ssh/authorized_keys ~operator/.ssh
echo 'umask 027' > ~operator/.bashrc
echo 'operator ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/operator
"""


def deploy_blocks(clone: Path) -> list[str]:
    page = (clone / "docs/operating/install.md").read_text()
    section = page.partition("\n## Deploy\n")[2].partition("\n## ")[0]
    return re.findall(r"(?ms)^```sh\n(.*?)^```", section)


def addresses(clone: Path, lab: Lab) -> dict[str, str]:
    """The lab's address for each of the example's."""
    groups = yaml.safe_load((clone / "inventory/example/hosts.yml").read_text())
    return {
        host["ansible_host"]: lab.plan.host(name).address
        for group in groups.values()
        for name, host in group["hosts"].items()
        if host  # a host of several groups has its address once
    }


def write_editor(path: Path, replacements: dict[str, str]) -> None:
    """An $EDITOR that fills in the hosts' addresses and the controller's network."""
    edits = [rf"s#\b{old}\b#{new}#" for old, new in replacements.items()]
    edits.append(rf"s#^(base_(client|operator)_networks:).*#\1 [{CONTROLLER}/32]#")
    script = "\n".join(edits)
    path.write_text(f'#!/bin/sh\nexec sed -i -E {shlex.quote(script)} "$@"\n')
    path.chmod(0o755)


def provision(lab: Lab) -> None:
    """Give each host the example's `ansible_user`, with a strict umask."""
    for host in lab.plan.hosts:
        lab.execute(host.name, "bash", "-ec", PROVISION)
    *ssh, name = lab.ssh_command("ns1")
    umask = subprocess.check_output([*ssh, f"operator@{name}", "sudo sh -c umask"], text=True)
    assert umask == "0027\n"


def type_page(clone: Path, lab: Lab, home: Path) -> str:
    """Run the page's commands; returns their output.

    Its `site.yml` is repeated before the last block, which gives Prometheus time for a scrape.
    """
    replacements = addresses(clone, lab)
    write_editor(home / "editor", replacements)
    install, *deploy, targets = deploy_blocks(clone)
    (site,) = re.findall(r".*/site\.yml\n", "".join(deploy))
    commands = "".join([*deploy, site, targets])
    commands = re.sub(r"10\.20\.0\.\d+", lambda found: replacements[found[0]], commands)
    bash = ["bash", "-e", "-o", "pipefail", "-c"]
    inside = lab.network_command(["env", f"HOME={home}", "no_proxy=*", *bash, commands])
    environment = {k: v for k, v in os.environ.items() if not OF_OUR_ENVIRONMENT.fullmatch(k)}
    environment |= {
        "EDITOR": str(home / "editor"),
        "LC_ALL": "C.UTF-8",
        # what an operator has in ~/.ssh, which ssh does not look for below $HOME
        "ANSIBLE_SSH_COMMON_ARGS": f"-F {lab.folder}/ssh_config",
        "ANSIBLE_SSH_CONTROL_PATH_DIR": str(lab.folder / "cp"),
    }
    log = home / "output.log"
    with log.open("wb") as out:
        done = subprocess.run(
            [*bash, f"{install}exec {shlex.join(inside)}"], cwd=clone, env=environment,
            stdin=subprocess.DEVNULL, stdout=out, stderr=out, timeout=PLAY_SECONDS, check=False,
        )  # fmt: skip
    assert done.returncode == 0, log.read_text()[-6000:]
    return log.read_text()


def send_by_grpc(clone: Path, lab: Lab, home: Path, topic: str) -> subprocess.CompletedProcess[str]:
    """One message through each proxy, as the page's account `shop`."""
    hosts = [host.address for host in lab.plan.hosts if host.group == "nameservers"]
    words = [*PROGRAM, "ledger", "write", topic, "--json", "-o", str(home / f"{topic}.cbor")]
    words += [f"--proxy={host}:8081" for host in hosts] + ["--count", str(len(hosts))]
    words += ["--user", "shop", "--secret-file", f"{home}/.broker-trio/shop.secret"]
    words += ["--ca-file", f"{clone}/inventory/mine/tls/ca.pem", "-n", hosts[0], "--timeout", "60"]
    return subprocess.run(
        lab.network_command(words), cwd=ROOT, capture_output=True, text=True, check=False
    )


@pytest.mark.usefixtures("lab_can_run")
def test_install_page_deploys_a_secured_monitored_cluster(tmp_path: Path) -> None:
    """A message is sent and read with TLS, the proxies take signed gRPC calls over TLS, the
    console shows the cluster after a sign-in, all targets are up, a second run changes nothing."""
    began, clone = time.monotonic(), tmp_path / "clone"
    subprocess.run(["git", "clone", "--quiet", ROOT, clone], check=True)
    with booted("page", EXAMPLE) as lab:
        provision(lab)
        output = type_page(clone, lab, tmp_path)
        signed, denied = (send_by_grpc(clone, lab, tmp_path, one) for one in ("orders", "payroll"))
        hosts = lab.plan.hosts
        secrets = lab.execute("monitor1", "ls", "/etc/broker-trio/secrets").stdout
    figure("install page", seconds=round(time.monotonic() - began, 1))

    assert "first order" in output.splitlines()
    assert signed.returncode == 0, signed.stderr
    assert json.loads(signed.stdout)["acknowledged"] == EXAMPLE.nameservers
    assert ":8081: shop may not Pub on Topic:payroll" in denied.stderr
    assert output.count(':8083/metrics"') == EXAMPLE.nameservers
    assert {"broker-a", "broker-b"} <= set(output.splitlines()), "the console's first page"
    assert not secrets.strip(), "the console's host has the cluster secret"
    targets = re.findall(r'"scrapeUrl": "(https?)://([\d.]+):.*\n *"health": "(\w+)"', output)
    assert {health for _, _, health in targets} == {"up"}, targets
    programs = {host.address for host in hosts if host.group != "monitors"}
    assert programs == {address for scheme, address, _ in targets if scheme == "https"}
    last_recap = output.rpartition("PLAY RECAP")[2]
    changed = dict(re.findall(r"(?m)^(\S+) +: ok=\d+ +changed=(\d+)", last_recap))
    assert {host.name: "0" for host in hosts} == changed
    untracked = subprocess.check_output(["git", "status", "--short", "-uall"], cwd=clone, text=True)
    assert not re.search(r"\.key|vault", untracked), "git would add the cluster's secrets"
