#!/usr/bin/python
"""Protects configuration files that someone else wrote, before a role replaces them.

The monitoring playbooks run it first, because a host may already have an operator's own Prometheus
or node exporter. Our files are recognized by a comment in their first line.
"""

DOCUMENTATION = r"""
module: rmq_foreign
short_description: Refuse to replace an operator's files, or back them up first
description:
  - A file is foreign unless the playbooks wrote it or it is the unchanged default of its Debian package.
  - A backup lies beside its file, with the same owner and mode. Its name contains a hash of the content.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: "Refuses in the same way, and names the backups that it would make."}
  diff_mode: {support: none, description: The files may contain secrets.}
options:
  package: {description: The Debian package that the files belong to., type: str, required: true}
  paths: {description: Files that a role is about to write., type: list, elements: path, required: true}
  replace: {description: Back up foreign files instead of failing., type: bool, default: false}
"""

EXAMPLES = r"""
- name: Protect an existing configuration of Prometheus
  broker_trio.cluster.rmq_foreign:
    package: prometheus
    paths: [/etc/prometheus/prometheus.yml]
"""

RETURN = r"""
backups:
  description: Backups that were made, or would be.
  returned: success
  type: list
"""

import os

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_owned import foreign

REFUSAL = (
    "%s: not written by these playbooks, and would be replaced. Move your settings into the "
    "inventory (prometheus_scrape_configs, alertmanager_page, *_arguments) and run again with "
    "-e monitoring_replace_files=true, which keeps backups; or use another host as the monitor"
)


def main():
    module = AnsibleModule(
        argument_spec={
            "package": {"type": "str", "required": True},
            "paths": {"type": "list", "elements": "path", "required": True},
            "replace": {"type": "bool", "default": False},
        },
        supports_check_mode=True,
    )
    digests = foreign(module, module.params["package"], module.params["paths"])
    found = {path: "%s.before-broker-trio.%s" % (path, md5[:8]) for path, md5 in digests.items()}
    if found and not module.params["replace"]:
        module.fail_json(msg=REFUSAL % ", ".join(found))
    for path, backup in found.items():
        if not module.check_mode:
            os.close(os.open(backup, os.O_CREAT, 0o600))  # private until it has the file's mode
            module.preserved_copy(path, backup)
        module.warn("%s is replaced; its backup is %s" % (path, backup))
    module.exit_json(changed=bool(found), backups=list(found.values()))


if __name__ == "__main__":
    main()
