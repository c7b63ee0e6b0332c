#!/usr/bin/python
"""Installs Debian packages from a directory of .deb files or from the host's package sources.

The roles use it for system packages and for monitoring programs such as Prometheus. The directory
serves hosts that cannot reach a package repository.
"""

DOCUMENTATION = r"""
module: rmq_debs
short_description: Debian packages, with or without a network
description:
  - Installs missing packages, and with a directory also newer versions. Never removes or downgrades a package.
  - All packages of a directory are installed, so it holds one role's packages and their dependencies.
  - Waits while another process holds apt's lock, as unattended-upgrades does for minutes.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Reports what would be installed.}
  diff_mode: {support: full, description: Shows the versions before and after.}
options:
  packages: {description: Names of the packages to install., type: list, elements: str, required: true}
  folder: {description: A directory of .deb files on this host; empty uses the host's sources., type: path, default: ''}
  install: {description: Whether to install the packages. False only reports the installed versions., type: bool, default: true}
  lock_timeout: {description: Seconds to wait for apt's lock., type: int, default: 1200}
"""

EXAMPLES = r"""
- name: Install Prometheus without any network
  broker_trio.cluster.rmq_debs:
    packages: [prometheus]
    folder: /var/cache/broker-trio/debs/prometheus
"""

RETURN = r"""
versions:
  description: The requested packages that are installed, with their versions.
  returned: always
  type: dict
"""

import glob
import os

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_packages import KEEP, installed_versions, run

NO_SOURCES = ["-o", "Dir::Etc::SourceList=/dev/null", "-o", "Dir::Etc::SourceParts=/dev/null"]


def offered(module, directory):
    """The version and file of each package in a directory."""
    found = {}
    for path in sorted(glob.glob(directory + "/*.deb")):
        shown = run(module, "dpkg-deb", "-W", "--showformat=${Package} ${Version}", path)
        name, version = shown.split()
        found[name] = (version, path)
    return found


def newer(module, there, have):
    """Packages in `there` that are not installed, or installed in an older version."""
    wanted = []
    for name, (version, _) in there.items():
        older = ["dpkg", "--compare-versions", have.get(name, ""), "lt-nl", version]
        if name not in have or module.run_command(older)[0] == 0:
            wanted.append(name)
    return sorted(wanted)


def from_directory(module, names, directory):
    """Packages that are installed or upgraded from a directory, and the command for it."""
    there = offered(module, directory)
    have = installed_versions(module, sorted({*names, *there}))
    absent = [name for name in names if name not in there and name not in have]
    if absent:
        text = "%s has no package %s: put its .deb and its dependencies there"
        module.fail_json(msg=text % (directory, ", ".join(absent)))
    wanted = newer(module, there, have)
    paths = [there[name][1] for name in wanted]
    command = ["apt-get", "install", "-y", "-q", "--no-install-recommends"]
    return wanted, [[*command, *KEEP, *NO_SOURCES, *paths]]


def from_sources(module, names):
    """Packages that are missing, and the commands that install them."""
    have = installed_versions(module, names)
    wanted = sorted(name for name in names if name not in have)
    command = ["apt-get", "install", "-y", "-q", "--no-install-recommends", *KEEP, *wanted]
    return wanted, [["apt-get", "update", "-q"], command]


def main():
    module = AnsibleModule(
        argument_spec={
            "packages": {"type": "list", "elements": "str", "required": True},
            "folder": {"type": "path", "default": ""},
            "install": {"type": "bool", "default": True},
            "lock_timeout": {"type": "int", "default": 1200},
        },
        supports_check_mode=True,
    )
    names = module.params["packages"]
    directory = module.params["folder"]
    before = installed_versions(module, names)
    wanted = []
    commands = []
    if module.params["install"] and directory and os.path.isdir(directory):
        wanted, commands = from_directory(module, names, directory)
    elif module.params["install"]:  # in check mode a directory may not have been copied yet
        wanted, commands = from_sources(module, names)
    if wanted and not module.check_mode:
        for command in commands:
            run(module, *command)
    after = installed_versions(module, names) if wanted and not module.check_mode else before
    lacking = sorted(set(names) - set(after))
    if wanted and not module.check_mode and lacking:
        module.fail_json(msg="%s: not installed, apt-get gave no output" % ", ".join(lacking))
    shown = {**after, **dict.fromkeys(wanted, "to be installed")} if module.check_mode else after
    module.exit_json(
        changed=bool(wanted), versions=after, wanted=wanted, diff={"before": before, "after": shown}
    )


if __name__ == "__main__":
    main()
