#!/usr/bin/python
"""Runs one step of replacing the cluster secret or the pairs' keys in a host's secret files.

The playbook rotate replaces these secrets (see module_utils/rmq_secured.py) without a restart, in
three steps that each run on all hosts: `accept`, `use` and `drop`. Servers sign with their first
secret, and accept both. The cluster secrets are the lines of one file, whereas a pair's second key
has its own file, `….next`.
"""

DOCUMENTATION = r"""
module: rmq_rotate
short_description: One step of the rotation of the cluster secret or of pairs' keys
description:
  - Changes the secret files of one host. Finish each step on all hosts before the next one.
  - No step undoes a later one, so an interrupted rotation is run again from its start. Old secrets never leave the host.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Reports whether a file would change.}
  diff_mode: {support: none, description: The files are secret.}
options:
  secrets: {description: The new secret by the path of its file., type: dict, required: true}
  step:
    description:
      - C(accept) adds the new secret, so that servers accept both and still sign with the old one.
      - C(use) puts the new secret first, so that servers sign with it.
      - C(drop) removes the old secret.
    type: str
    choices: [accept, use, drop]
    required: true
"""

EXAMPLES = r"""
- name: Accept the new cluster secret
  broker_trio.cluster.rmq_rotate:
    secrets: {/etc/broker-trio/secrets/inner: "{{ vault_inner_secret }}"}
    step: accept
"""

RETURN = r"""
paths:
  description: Files that were changed, or would be.
  returned: always
  type: list
"""

import contextlib
import os

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_secured import NEXT, PAIR_KEY, secrets_of, text_of


def sync(directory):
    handle = os.open(directory, os.O_RDONLY)
    try:
        os.fsync(handle)
    finally:
        os.close(handle)


def contents(path, new, step):
    """Return the text of each file after a step. An empty text means that the file is deleted."""
    present = secrets_of(path)
    ordered = {"accept": [*present, new], "use": [new, *present], "drop": [new]}[step]
    secrets = list(dict.fromkeys(ordered))
    if path.endswith(PAIR_KEY):
        return {path: secrets[0], path + NEXT: "".join(secrets[1:2])}
    return {path: "".join(secret + "\n" for secret in secrets)}


def replace(files):
    """Put all new files on the disk before the first rename, so that they change almost at once."""
    for path, text in files.items():
        with contextlib.suppress(FileNotFoundError):  # only a killed run leaves one
            os.remove(path + ".part")
        if text:
            handle = os.open(path + ".part", os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
            with os.fdopen(handle, "wb") as out:
                os.fchown(handle, -1, os.stat(os.path.dirname(path)).st_gid)
                os.fchmod(handle, 0o640)
                out.write(text.encode(errors="surrogateescape"))
                out.flush()
                os.fsync(handle)
    for path, text in files.items():
        if text:
            os.replace(path + ".part", path)
        else:
            os.remove(path)
    for directory in {os.path.dirname(path) for path in files}:
        sync(directory)


def main():
    module = AnsibleModule(
        argument_spec={
            "secrets": {"type": "dict", "required": True, "no_log": True},
            "step": {"type": "str", "choices": ["accept", "use", "drop"], "required": True},
        },
        supports_check_mode=True,
    )
    wanted = {}
    for path, new in module.params["secrets"].items():
        wanted |= contents(path, new, module.params["step"])
    files = {path: text for path, text in wanted.items() if text != text_of(path)}
    if not module.check_mode:
        replace(files)
    module.exit_json(changed=bool(files), paths=list(files))


if __name__ == "__main__":
    main()
