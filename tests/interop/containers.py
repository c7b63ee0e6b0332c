"""Builds from namespaces what a container engine would: a PID 1 behind published ports.

    client 192.0.2.2 ── 192.0.2.1  host  198.51.100.1 ── 198.51.100.2 container
                                   DNAT

All three are network namespaces of the test, so nothing changes in this machine's own. The
container cannot reach the published ports, as with engines that have no hairpin NAT.
"""

import json
import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Final

from tests.interop import cache
from tests.interop.networks import require_namespaces, run

FILES: Final = Path(__file__).parents[2] / "docs" / "containers"
HOST: Final = "192.0.2.1"
CONTAINER: Final = "198.51.100.2"
WAIT_S: Final = 120.0
PATH: Final = f"{Path(sys.executable).parent}:{os.environ['PATH']}"


def instructions(name: str) -> list[str]:
    """The arguments of each such instruction in the Containerfile."""
    return re.findall(rf"(?m)^{name} (.*)", (FILES / "Containerfile").read_text())


def compose_model() -> dict[str, Any]:
    """The Compose file as Compose has validated and resolved it."""
    cache.require("micromamba")

    def install(directory: Path) -> None:
        create = ["micromamba", "create", "-qy", "-c", "conda-forge", "docker-compose"]
        cache.run([*create, "-p", str(directory / "env")])

    compose = cache.built("compose", [], install) / "env" / "bin" / "docker-compose"
    words = [compose, "-f", FILES / "compose.yaml", "config", "--format", "json"]
    return json.loads(subprocess.check_output(words))


class Machines:
    """The three namespaces. `client`, `host` and `container` are prefixes of commands."""

    def __init__(self) -> None:
        self.names = [f"bt-{name}-{os.getpid()}" for name in ("client", "host", "container")]
        self.client, self.host, self.container = (
            ("ip", "netns", "exec", name) for name in self.names
        )

    def connect(self) -> None:
        client, host, container = self.names
        for name in self.names:
            run("ip", "-n", name, "link", "set", "lo", "up")
        for link, name, net in (("out", client, "192.0.2"), ("in", container, "198.51.100")):
            peer = ("type", "veth", "peer", "name", "eth0", "netns", name)
            run("ip", "-n", host, "link", "add", "name", f"to-{link}", *peer)
            for space, device, last in ((host, f"to-{link}", 1), (name, "eth0", 2)):
                run("ip", "-n", space, "addr", "add", f"{net}.{last}/24", "dev", device)
                run("ip", "-n", space, "link", "set", device, "up")
        run("ip", "-n", container, "route", "add", "default", "via", "198.51.100.1")
        for switch in ("ip_forward", "conf/all/route_localnet"):
            run(*self.host, "sh", "-c", f"echo 1 > /proc/sys/net/ipv4/{switch}")

    def publish(self, ip: str, ports: Iterable[object]) -> None:
        """As `-p IP:PORT:PORT` does."""
        rule = f"ip daddr {ip} tcp dport {{ {', '.join(map(str, ports))} }} dnat to {CONTAINER}"
        table = f"""table ip published {{
            chain outside {{ type nat hook prerouting priority -100; iifname "to-out" {rule}; }}
            chain own {{ type nat hook output priority -100; {rule}; }}
            chain back {{ type nat hook postrouting priority 100; ip saddr 127.0.0.1 \
                oifname "to-in" masquerade; }}
        }}\n"""
        run(*self.host, "nft", "-f", "-", reported=table)


@contextmanager
def machines() -> Iterator[Machines]:
    require_namespaces()
    cache.require("unshare", "nsenter")
    made = Machines()
    with ExitStack() as stack:
        for name in made.names:
            run("ip", "netns", "add", name)
            stack.callback(run, "ip", "netns", "del", name)
        made.connect()
        yield made


def children_of(pid: int) -> list[int]:
    """With those that have exited and are not reaped."""
    listed = subprocess.run(["pgrep", "-P", str(pid)], capture_output=True, check=False)
    return [int(word) for word in listed.stdout.split()]


class Container:
    """The image's command, once it is ready. `pid` is its PID 1, as this machine numbers it."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process
        self.ready = self.line()
        assert "brokers" in self.ready, self.ready
        (self.pid,) = children_of(process.pid)

    def line(self) -> dict[str, Any]:
        assert self.process.stdout is not None
        text = self.process.stdout.readline()
        assert text, "up has exited"
        return json.loads(text)

    def exec(self, *words: str) -> None:
        """As `docker exec` does."""
        run("nsenter", "-t", str(self.pid), "-p", "-m", "-n", "env", f"PATH={PATH}", *words)


@contextmanager
def container(on: Machines, volume: Path, variables: Mapping[str, str]) -> Iterator[Container]:
    """Runs the Containerfile's entry point with its variables, and with no option typed."""
    environ = dict(shlex.split(each)[0].split("=") for each in instructions("ENV"))
    assert instructions("VOLUME") == [f"{environ['XDG_DATA_HOME']}/broker-trio"]
    environ |= {"PATH": PATH, "XDG_DATA_HOME": str(volume), "BROKER_TRIO_UP_JSON": "1", **variables}
    command = json.loads(*instructions("ENTRYPOINT")) + json.loads(*instructions("CMD"))
    unshare = ("unshare", "--pid", "--mount-proc", "--kill-child")
    with subprocess.Popen(
        [*on.container, *unshare, *command], env=environ, stdout=subprocess.PIPE, text=True
    ) as process:
        try:
            yield Container(process)
        finally:
            process.kill()
