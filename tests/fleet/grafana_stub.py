"""A package that stands in for Grafana's, and a signed apt repository with it.

Grafana's own package cannot be had without its own repository. This one has its user, directories
and unit, and grafana_server.py as its program.
"""

import hashlib
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from broker_trio.ops.lab.machines import Lab
from broker_trio.ops.lab.plan import CONTROLLER

MIRROR_PORT: Final = 8000
MIRROR_URL: Final = f"http://{CONTROLLER}:{MIRROR_PORT}"
CONTROL: Final = """Package: grafana
Version: 10.0.0-stub
Architecture: all
Maintainer: broker_trio tests <tests@localhost>
Depends: python3
Description: stand-in for Grafana, checks its provisioning
"""
POSTINST: Final = """#!/bin/sh
set -e
getent group grafana >/dev/null || groupadd --system grafana
home=/usr/share/grafana
getent passwd grafana >/dev/null || useradd --system --gid grafana --home-dir $home grafana
chown -R root:grafana /etc/grafana
chmod -R u=rwX,g=rX,o= /etc/grafana
install -d -o grafana -g grafana -m 0750 /var/lib/grafana
systemctl daemon-reload || true
"""
UNIT: Final = """[Unit]
Description=stand-in for Grafana

[Service]
User=grafana
RuntimeDirectory=grafana
ExecStartPre=+/usr/bin/install -o grafana -m 0644 /dev/null /run/grafana-stub.json
ExecStart=/usr/share/grafana/bin/grafana server

[Install]
WantedBy=multi-user.target
"""
SERVER: Final = Path(__file__).with_name("grafana_server.py")


def build_stub(directory: Path) -> Path:
    """A directory that holds the package and nothing else."""
    tree, out = directory / "tree", directory / "debs"
    files = {
        "DEBIAN/control": CONTROL,
        "DEBIAN/postinst": POSTINST,
        "lib/systemd/system/grafana-server.service": UNIT,
        "usr/share/grafana/bin/grafana": f"#!/usr/bin/python3\n{SERVER.read_text()}",
        "etc/grafana/grafana.ini": "[server]\n",
        "etc/grafana/provisioning/.keep": "",
    }
    for name, text in files.items():
        path = tree / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    for name in ("DEBIAN/postinst", "usr/share/grafana/bin/grafana"):
        (tree / name).chmod(0o755)
    out.mkdir()
    command = ["dpkg-deb", "--build", "--root-owner-group", str(tree), str(out / "grafana.deb")]
    same_bytes = os.environ | {"SOURCE_DATE_EPOCH": "1"}  # or each copy of a cluster would change
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL, env=same_bytes)
    return out


def build_repository(directory: Path) -> Path:
    """A directory to serve over HTTP, laid out as Grafana's repository is."""
    out = build_stub(directory)
    package = (out / "grafana.deb").read_bytes()
    index = f"{CONTROL}Filename: grafana.deb\nSize: {len(package)}\nSHA256: {sha256(package)}\n"
    suite, listed = out / "dists/stable", "main/binary-all/Packages"
    (suite / listed).parent.mkdir(parents=True)
    (suite / listed).write_text(index)
    (suite / "Release").write_text(
        "Suite: stable\nComponents: main\nArchitectures: all amd64 arm64\n"
        "Date: Wed, 01 Jan 2025 00:00:00 UTC\n"
        f"SHA256:\n {sha256(index.encode())} {len(index)} {listed}\n"
    )
    with tempfile.TemporaryDirectory() as home:  # a short path, for the socket of gpg's agent
        gpg = ["gpg", "--homedir", home, "--batch", "--quiet", "--passphrase="]
        try:
            for words in (
                ["--quick-generate-key", "tests@localhost", "ed25519", "sign", "never"],
                ["--output", out / "gpg.key", "--armor", "--export"],
                ["--output", suite / "InRelease", "--clearsign", suite / "Release"],
            ):
                subprocess.run([*gpg, *words], check=True)
        finally:
            subprocess.run(["gpgconf", "--homedir", home, "--kill", "gpg-agent"], check=True)
    return out


@contextmanager
def grafana_mirror(lab: Lab, directory: Path) -> Iterator[None]:
    """Serve the repository at `MIRROR_URL` in the lab's network, signed with a new key."""
    serve = [sys.executable, "-u", "-m", "http.server", str(MIRROR_PORT), "--bind", CONTROLLER]
    serve += ["--directory", str(build_repository(directory))]
    with subprocess.Popen(lab.network_command(serve), stdout=subprocess.PIPE) as server:
        try:
            assert b"Serving HTTP" in server.stdout.readline()
            yield
        finally:
            server.terminate()


def sha256(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()
