"""Composes the files of a test host of `lab`, and those for reaching it by ssh and Ansible.

The functions here only return texts and commands. machines.py has them written or run when it boots
a host.

A host differs from the shared root file system only by its name, keys, address, mounts and limits,
so Ansible finds a bare Debian.
"""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from broker_trio.ops.lab.base import SUDO_USER
from broker_trio.ops.lab.plan import CONTROLLER, GROUPS, PREFIX_BITS, Host, LabPlan

WANTS: Final = "etc/systemd/system/multi-user.target.wants"


class HostFile(NamedTuple):
    """The text and mode of a file."""

    text: str
    mode: int = 0o644


LIKE_A_VM: Final = {
    "etc/fstab": HostFile("tmpfs /run tmpfs nosuid,nodev,noexec,size=190M\n"),
    "etc/security/limits.d/lab.conf": HostFile("* - nproc 7500\n"),
    "etc/systemd/system.conf.d/lab.conf": HostFile(
        "[Manager]\nDefaultTasksMax=2250\nDefaultLimitNPROC=7500\n"
    ),
    "etc/sysctl.d/10-lab.conf": HostFile(
        "net.ipv4.tcp_max_syn_backlog = 128\n"
        "net.ipv4.tcp_max_tw_buckets = 8192\n"
        "net.ipv4.tcp_rmem = 4096 131072 6291456\n"
        "net.ipv4.tcp_wmem = 4096 16384 4194304\n"
    ),
}
"""The limits that Debian has on a VM with 2 GB. A container's defaults would be more generous."""


def host_files(
    plan: LabPlan, host: Host, *, machine_id: str, public_key: str, host_key: str
) -> dict[str, HostFile]:
    """The files of a host, by their paths below its root."""
    names = "".join(f"{other.address} {other.name}\n" for other in plan.hosts)
    return {
        "etc/hostname": HostFile(f"{host.name}\n"),
        "etc/hosts": HostFile(f"127.0.0.1 localhost\n{CONTROLLER} controller\n{names}"),
        "etc/resolv.conf": HostFile(""),
        "etc/default/locale": HostFile("LANG=C.UTF-8\n"),
        "etc/machine-id": HostFile(f"{machine_id}\n", 0o444),
        "etc/systemd/network/10-lab.network": HostFile(
            "[Match]\nName=host0\n\n"
            f"[Network]\nAddress={host.address}/{PREFIX_BITS}\n"
            "LinkLocalAddressing=no\nIPv6AcceptRA=no\nLLMNR=no\n"
        ),
        "etc/ssh/ssh_host_ed25519_key": HostFile(host_key, 0o600),
        "etc/ssh/sshd_config.d/lab.conf": HostFile(
            "HostKey /etc/ssh/ssh_host_ed25519_key\nPasswordAuthentication no\n"
            "AuthorizedKeysFile .ssh/authorized_keys /etc/ssh/authorized_keys.%u\n"
        ),
        f"etc/ssh/authorized_keys.{SUDO_USER}": HostFile(public_key),
        "root/.ssh/authorized_keys": HostFile(public_key, 0o600),
    }


def host_links() -> dict[str, str]:
    """The symbolic links of a host, with their targets."""
    return {f"{WANTS}/systemd-networkd.service": "/lib/systemd/system/systemd-networkd.service"}


def nspawn_command(host: Host, root: str, volumes: Mapping[str, str], bridge: str) -> list[str]:
    """Return the command that boots a host from the directory `root`.

    `volumes` maps each volume's path in the host to its path outside. The host's `mounts` are bound
    read-only.

    `--register=no`: this machine's init need not be systemd. `/proc/sys` outside the network stays
    read-only in hosts: they share the kernel, and vm.* of one would be that of all.
    """
    return [
        "env",
        "SYSTEMD_NSPAWN_TMPFS_TMP=0",  # As on a VM, the host's own system decides what /tmp is.
        "systemd-nspawn",
        "--quiet",
        "--boot",
        f"--directory={root}",
        f"--machine={host.name}",
        f"--network-bridge={bridge}",
        *(f"--bind={outside}:{inside}" for inside, outside in volumes.items()),
        *(f"--bind-ro={mount.source}:{mount.path}" for mount in host.mounts),
        "--register=no",
        "--keep-unit",
        "--settings=no",
        "--link-journal=no",
        "--resolv-conf=off",
        "--timezone=off",
        "--console=pipe",
    ]


def ssh_config(plan: LabPlan, directory: str, connect: str) -> str:
    """A file for `ssh -F`. Its proxy passes ssh a socket that was made in the lab's namespace."""
    hosts = "".join(f"Host {host.name}\n  HostName {host.address}\n\n" for host in plan.hosts)
    return (
        f"{hosts}Host *\n"
        "  User root\n"
        f"  IdentityFile {directory}/key\n"
        "  IdentitiesOnly yes\n"
        f"  UserKnownHostsFile {directory}/known_hosts\n"
        "  GlobalKnownHostsFile none\n"
        "  StrictHostKeyChecking yes\n"
        f"  ProxyCommand {connect} %h %p\n"
        "  ProxyUseFdpass yes\n"
        "  ServerAliveInterval 5\n"
        "  ServerAliveCountMax 12\n"
        "  LogLevel ERROR\n"
    )


def known_hosts(plan: LabPlan, public_keys: Mapping[str, str]) -> str:
    """One line a host, so that ssh knows each host's key before its first connection."""
    lines = (
        f"{host.name},{host.address} {public_keys[host.name]}\n"
        for host in plan.hosts
        if host.name in public_keys
    )
    return "".join(lines)


def inventory(plan: LabPlan, directory: str) -> dict[str, Any]:
    """The Ansible inventory: groups of hosts, and how to reach them over ssh."""
    groups = {
        group: {"hosts": {h.name: host_vars(h) for h in plan.hosts if group in h.inventory_groups}}
        for group in GROUPS
    }
    return {
        "all": {
            "vars": {
                "ansible_user": "root",
                "ansible_python_interpreter": "/usr/bin/python3",
                "ansible_pipelining": True,
                "ansible_ssh_common_args": f"-F {directory}/ssh_config",
                "ansible_control_path_dir": f"{directory}/cp",
            },
            "children": groups,
        }
    }


def host_vars(host: Host) -> dict[str, Any]:
    """A host's address, and for a broker its pair and id."""
    found: dict[str, Any] = {"ansible_host": host.address}
    if host.pair:
        found |= {"broker_name": host.pair, "broker_id": host.broker_id}
    return found


def script_form(tree: dict[str, Any]) -> dict[str, Any]:
    """The inventory as an inventory script prints it for `--list`."""
    top = tree["all"]
    groups = {name: list(group["hosts"]) for name, group in top["children"].items()}
    variables = {
        name: values
        for group in top["children"].values()
        for name, values in group["hosts"].items()
    }
    return {
        "all": {"children": list(groups), "vars": top["vars"]},
        **{name: {"hosts": hosts} for name, hosts in groups.items()},
        "_meta": {"hostvars": variables},
    }


def yaml_text(value: Any, indent: int = 0) -> str:
    """Mappings and scalars as YAML: an inventory needs no more, and so no library."""
    pad = "  " * indent
    lines = []
    for key, item in value.items():
        if isinstance(item, dict) and item:
            lines.append(f"{pad}{key}:\n{yaml_text(item, indent + 1)}")
        else:
            lines.append(f"{pad}{key}: {scalar(item)}\n")
    return "".join(lines)


def scalar(item: Any) -> str:
    """A boolean, a plain number, an empty mapping, or a quoted string."""
    if isinstance(item, dict):
        return "{}"
    if isinstance(item, bool):
        return "true" if item else "false"
    if isinstance(item, int):
        return str(item)
    escaped = str(item).replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'
