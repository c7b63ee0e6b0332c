"""Hardens hosts as a company's baseline does, and puts them behind an HTTP proxy."""

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from broker_trio.ops.lab.base import SUDO_USER
from broker_trio.ops.lab.machines import Lab
from broker_trio.ops.lab.plan import CONTROLLER, NETWORK, PREFIX_BITS

NOEXEC: Final = ("/run", "/tmp", "/var/tmp", "/dev/shm")
HARDEN: Final = """
set -e
cat >> /etc/fstab <<END
/tmp /tmp none bind,nosuid,nodev,noexec
/var/tmp /var/tmp none bind,nosuid,nodev,noexec
tmpfs /dev/shm tmpfs nosuid,nodev,noexec
END
systemctl daemon-reload
mount /tmp
mount /var/tmp
mount -o remount /dev/shm
echo 'session optional pam_umask.so umask=077 nousergroups' >> /etc/pam.d/common-session
echo 'Defaults umask=0077' > /etc/sudoers.d/umask
"""
PROXY_PORT: Final = 3128
PROXY: Final = f"http://{CONTROLLER}:{PROXY_PORT}"
# Python ignores the range in no_proxy. The controller's address stands for an internal mirror.
USE_PROXY: Final = f"""
set -e
cat >> /etc/environment <<END
http_proxy={PROXY}
https_proxy={PROXY}
no_proxy={NETWORK}0/{PREFIX_BITS},{CONTROLLER}
END
echo 'Defaults env_keep += "http_proxy https_proxy no_proxy"' > /etc/sudoers.d/proxy
echo DefaultEnvironment=$(cat /etc/environment) >> /etc/systemd/system.conf
systemctl daemon-reload
"""


def as_sudo_user(lab: Lab, host: str, script: str) -> str:
    """The output of a script in a new session of the user whom Ansible logs in as."""
    return lab.ssh(host, "-l", SUDO_USER, script, timeout=300).stdout.strip()


def harden(lab: Lab) -> None:
    """Nothing runs from a temporary directory, and new files are private."""
    mounts = "; ".join(f"findmnt --noheadings --output OPTIONS {path}" for path in NOEXEC)
    for host in lab.plan.hosts:
        lab.ssh(host.name, HARDEN, timeout=300)
        found = as_sudo_user(lab, host.name, f"umask; sudo sh -c umask; {mounts}")
        assert found.startswith("0077\n0077\n"), found
        assert found.count("noexec") == len(NOEXEC), found
    lab.close_ssh_connections()


def first_request(proxy: socket.socket) -> tuple[str, bytes] | None:
    """Who has connected, and what it sent."""
    proxy.setblocking(False)
    try:
        connection, (address, _) = proxy.accept()
    except BlockingIOError:
        return None
    with connection:
        connection.settimeout(5)
        return address, connection.recv(200)


@contextmanager
def silent_proxy(lab: Lab) -> Iterator[None]:
    """Sessions and units of all hosts get a proxy that responds to nothing. Nobody may use it."""
    with lab.in_network(lambda: socket.create_server((CONTROLLER, PROXY_PORT))) as proxy:
        for host in lab.plan.hosts:
            lab.ssh(host.name, USE_PROXY, timeout=300)
            assert as_sudo_user(lab, host.name, "sudo printenv http_proxy") == PROXY
        lab.close_ssh_connections()  # A session reads /etc/environment when it logs in.
        yield
        request = first_request(proxy)
        assert request is None, request
