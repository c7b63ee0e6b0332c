"""Lists the packages and steps that make the base of `lab`'s test hosts.

The hosts have no network access outside the lab, so the base must have every package that they will
need. The packages' services are installed but disabled, as in an image that is built once for all
roles. base_cache.py builds the base, and caches it under the digest of the recipe, so a change here
leads to a new build.
"""

from typing import Final

SYSTEM: Final = "debian-12"  # the default
SUITES: Final = {SYSTEM: "bookworm", "debian-13": "trixie"}
SUDO_USER: Final = "deploy"
RECIPE: Final = "3"  # count up when the steps after the installation of packages change

HOST_PACKAGES: Final = (
    "systemd",
    "systemd-sysv",
    "dbus",
    "libpam-systemd",  # loginctl, user limits
    "libnss-systemd",  # DynamicUser has a name
    "openssh-server",
    "sudo",
    "python3",  # what Ansible and the broker run on
    "python3-apt",  # package_facts and check mode of packages
    "iproute2",
    "iputils-ping",
    "nftables",
    "procps",
    "less",
    "prometheus",  # promtool is in it
    "prometheus-alertmanager",
    "prometheus-node-exporter",
    "libfaketime",  # the `clock` fault
)
"""Packages of a host, beyond Debian's minimal base."""

DISABLED: Final = (
    "prometheus.service",
    "prometheus-alertmanager.service",
    "prometheus-node-exporter.service",
    "prometheus-node-exporter-apt.timer",
    "prometheus-node-exporter-ipmitool-sensor.timer",
    "prometheus-node-exporter-mellanox-hca-temp.timer",
    "prometheus-node-exporter-nvme.timer",
    "prometheus-node-exporter-smartmon.timer",
    "nftables.service",
)
"""Units that their packages enable, and a bare host does not run."""

MASKED: Final = (
    "apt-daily.timer",
    "apt-daily-upgrade.timer",
    "e2scrub_all.timer",
    "e2scrub_reap.service",
    "fstrim.timer",
    "dpkg-db-backup.timer",
    "getty.target",  # the console has no user
    "console-getty.service",
    "systemd-networkd-wait-online.service",
)
"""Units that have no sense in a lab, or would look for a network outside it."""

REMOVED: Final = (
    "etc/machine-id",
    "etc/ssh/ssh_host_rsa_key",
    "etc/ssh/ssh_host_rsa_key.pub",
    "etc/ssh/ssh_host_ecdsa_key",
    "etc/ssh/ssh_host_ecdsa_key.pub",
    "etc/ssh/ssh_host_ed25519_key",
    "etc/ssh/ssh_host_ed25519_key.pub",
    "etc/resolv.conf",
    "etc/hostname",
    "var/cache/apt/pkgcache.bin",
    "var/cache/apt/srcpkgcache.bin",
    "var/cache/apt/archives/*.deb",
    "var/lib/apt/lists/*_*",
    "usr/share/doc",
    "usr/share/man",
    "usr/share/locale",
)
"""Patterns of files to remove: identities, which each host gets anew, and documentation."""

MACHINE_NEEDS: Final = {
    "systemd-nspawn": "systemd-container",
    "debootstrap": "debootstrap",
    "ip": "iproute2",
    "tc": "iproute2",
    "nft": "nftables",
    "nsenter": "util-linux",
    "unshare": "util-linux",
    "mkfs.ext4": "e2fsprogs",
    "ssh": "openssh-client",
    "ssh-keygen": "openssh-client",
    "systemctl": "systemd",
}
"""Programs that the machine under the lab needs, each with its Debian package."""


def recipe_text(system: str = SYSTEM) -> str:
    """Everything that decides the contents of the tree; its digest names the cached tree."""
    parts = (SUITES[system], RECIPE, *HOST_PACKAGES, *DISABLED, *MASKED, *REMOVED)
    return "\n".join(parts)


def debootstrap_command(target: str, mirror: str = "", system: str = SYSTEM) -> list[str]:
    """The command that fills the tree; without a mirror debootstrap uses Debian's own."""
    command = [
        "debootstrap",
        "--variant=minbase",
        f"--include={','.join(HOST_PACKAGES)}",
        SUITES[system],
        target,
    ]
    return [*command, mirror] if mirror else command
