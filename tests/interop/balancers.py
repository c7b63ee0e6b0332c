"""Runs nginx and HAProxy with the files of docs/operating/proxies.md, moved to loopback."""

import re
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tests.interop import cache
from tests.interop.clusters import ServerProcess, listens
from tests.ports import take_port

PAGE: Final = (Path(__file__).parents[2] / "docs" / "operating" / "proxies.md").read_text()
CONFIGS: Final[dict[str, str]] = dict(
    re.findall(r"(?s)\n## (\w+ for \S+)\n.*?```(?:nginx|haproxy)\n(.*?)```", PAGE)
)
NGINX_DIRECTORIES: Final = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")


@dataclass(frozen=True)
class Balancer:
    """`access` has the options of a gRPC client."""

    access: Mapping[str, object]
    console_url: str


def find_program(name: str) -> str:
    """Debian installs both in /usr/sbin, which only root has on its PATH."""
    found = shutil.which(name) or shutil.which(name, path="/usr/sbin")
    if found is None:
        cache.give_up(f"not installed: {name}")
    return found


@contextmanager
def run_balancer(
    config: str, directory: Path, replacements: Mapping[str, str], account: Mapping[str, object]
) -> Iterator[Balancer]:
    """Run it in the foreground as the test's user, with its files in `directory`."""
    directory.mkdir()
    address = f"127.0.0.1:{take_port()}"
    console = f"127.0.0.1:{take_port()}"
    for old, new in replacements.items():
        config = config.replace(old, new)
    config = re.sub(r"(listen |bind ):?8081", rf"\g<1>{address}", config)
    config = re.sub(r"(listen |bind ):?8443", rf"\g<1>{console}", config)
    config = re.sub(r"(?m)^ *user .*\n", "", config)
    config = re.sub(r"/run/|/var/log/nginx/", f"{directory}/", config)
    addresses = set(re.findall(r"\d+\.\d+\.\d+\.\d+", config))
    assert addresses == {"127.0.0.1"}, config
    path = directory / "balancer.conf"
    if "events {" in config:
        temporary = "".join(f"{name}_temp_path {directory / name};" for name in NGINX_DIRECTORIES)
        config = config.replace("\nhttp {", f"\nhttp {{ {temporary}")
        command = [find_program("nginx"), "-e", "stderr", "-c", str(path)]
        command += ["-g", "daemon off; master_process off;"]
        check = "-t"
    else:
        command = [find_program("haproxy"), "-db", "-f", str(path)]
        check = "-c"
    path.write_text(config)
    checked = subprocess.run([*command, check], capture_output=True, text=True, check=False)
    assert checked.returncode == 0, checked.stderr
    server = ServerProcess(command, address, directory, {}, listens).start()
    try:
        yield Balancer({**account, "endpoint": address}, f"https://{console}")
    finally:
        server.stop(kill=True)
