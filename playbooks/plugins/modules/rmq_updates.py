#!/usr/bin/python
"""Downloads or installs the pending updates of the operating system, with apt-get or dnf.

The playbook patch first downloads the updates, and then installs them host by host, as part of a
rolling reboot.
"""

DOCUMENTATION = r"""
module: rmq_updates
short_description: Download or install the updates of the operating system
description:
  - Keeps changed configuration files, and waits while another process holds the package manager's lock.
  - An installation leaves a file in C(/run), so a run that is interrupted before the reboot is finished by the next.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Lists updates from the package lists that the host has.}
  diff_mode: {support: none, description: The result lists the packages.}
options:
  state:
    description:
      - C(downloaded) refreshes the package lists, and downloads the updates without installing them.
      - C(installed) installs the updates, without forcing a refresh of the lists.
    type: str
    choices: [downloaded, installed]
    required: true
  how:
    description: With apt, C(upgrade) never removes a package and C(dist-upgrade) may. For dnf they are the same.
    type: str
    choices: [upgrade, dist-upgrade]
    default: upgrade
  lock_timeout: {description: Seconds to wait for apt's lock., type: int, default: 1200}
"""

EXAMPLES = r"""
- name: Download the updates
  broker_trio.cluster.rmq_updates:
    state: downloaded
"""

RETURN = r"""
packages:
  description: Names of the packages that had an update.
  returned: always
  type: list
needs_reboot:
  description: Whether updates were installed since the last boot.
  returned: always
  type: bool
"""

import os
import re

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_packages import KEEP, run

PENDING = "/run/broker-trio-patched"  # Marks that a reboot is due; the reboot empties /run.
REQUIRED = "/run/reboot-required"  # of Debian's and Ubuntu's unattended upgrades
HAS_UPDATES = 100  # an exit code of dnf


class Apt:
    """Debian and Ubuntu."""

    def __init__(self, module):
        self.module = module
        how = module.params["how"]
        # A new kernel is a new package, which a plain `upgrade` would hold back.
        more = ["--with-new-pkgs"] if how == "upgrade" else []
        self.upgrade = ["apt-get", how, "-y", "-q", *KEEP, *more]

    def pending(self, refresh):
        if refresh:  # without --error-on an unreachable source would mean "no updates"
            run(self.module, "apt-get", "update", "-q", "--error-on=any")
        return re.findall(r"(?m)^Inst (\S+)", run(self.module, *self.upgrade, "--simulate"))

    def download(self):
        run(self.module, *self.upgrade, "--download-only")

    def install(self):
        run(self.module, *self.upgrade)


class Dnf:
    """RHEL, its relatives and Amazon Linux."""

    def __init__(self, module):
        self.module = module

    def pending(self, refresh):
        words = ["dnf", "check-update", "-y", "-q"] + ["--refresh"] * refresh
        out = run(self.module, *words, codes=(0, HAS_UPDATES))
        return re.findall(r"(?m)^(\S+)\.\w+\s+\d\S*\s", out)

    def download(self):
        run(self.module, "dnf", "upgrade", "-y", "-q", "--downloadonly")

    def install(self):
        run(self.module, "dnf", "upgrade", "-y", "-q")


def main():
    module = AnsibleModule(
        argument_spec={
            "state": {"type": "str", "choices": ["downloaded", "installed"], "required": True},
            "how": {"type": "str", "choices": ["upgrade", "dist-upgrade"], "default": "upgrade"},
            "lock_timeout": {"type": "int", "default": 1200},
        },
        supports_check_mode=True,
    )
    manager = (Apt if module.get_bin_path("apt-get") else Dnf)(module)
    installs = module.params["state"] == "installed"
    packages = sorted(set(manager.pending(refresh=not (installs or module.check_mode))))
    if packages and not module.check_mode:
        if installs:
            open(PENDING, "w").close()
            manager.install()
        else:
            manager.download()
    module.exit_json(
        changed=installs and bool(packages),
        packages=packages,
        needs_reboot=os.path.exists(PENDING) or os.path.exists(REQUIRED),
    )


if __name__ == "__main__":
    main()
