#!/usr/bin/python
"""Deletes files and directories, and the contents of mounted volumes.

Playbooks such as decommission and destroy remove stores and settings with it. Ansible's own `file`
would fail on a data directory that is a mount point.
"""

DOCUMENTATION = r"""
module: rmq_gone
short_description: Remove paths, or the contents of mount points
description:
  - A mount point cannot be deleted, so its contents are.
  - Refuses C(/) and top-level directories.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Reports what would be removed.}
  diff_mode: {support: full, description: Shows what is there before and after.}
options:
  paths: {description: Files and directories to delete., type: list, elements: path, required: true}
"""

EXAMPLES = r"""
- name: Remove a store
  broker_trio.cluster.rmq_gone:
    paths: [/var/lib/broker-trio/broker-b-1]
"""

RETURN = r"""
removed:
  description: Deleted paths.
  returned: always
  type: list
bytes:
  description: Disk space that they used.
  returned: always
  type: int
"""

import os
import shutil

from ansible.module_utils.basic import AnsibleModule

DEPTH_MIN = 2
BLOCK = 512


def is_volume(path):
    """Whether a directory is a mount point.

    Files are left out: on an overlay they look like one.
    """
    return os.path.isdir(path) and os.path.ismount(path)


def found(paths):
    """The paths to delete: those that exist, and the entries of mounted ones; none inside another."""
    there = set()
    for path in paths:
        if is_volume(path):
            names = [name for name in os.listdir(path) if name != "lost+found"]
            there |= {os.path.join(path, name) for name in names}
        elif os.path.lexists(path):
            there.add(path)
    return [path for path in sorted(there) if not any(inside(path, other) for other in there)]


def depth(path):
    """Count a path's names. Its slashes may be more, because normpath keeps two at the start."""
    return len([name for name in path.split("/") if name])


def inside(path, other):
    return path.startswith(other + "/")


def size(path):
    """Bytes that a path takes on disk."""
    total = os.lstat(path).st_blocks * BLOCK
    if os.path.isdir(path) and not os.path.islink(path):
        for directory, _, names in os.walk(path):
            total += sum(
                os.lstat(os.path.join(directory, name)).st_blocks * BLOCK for name in names
            )
    return total


def remove(path):
    """Delete a path without following links. The directory of a mounted volume stays."""
    if os.path.islink(path) or not os.path.isdir(path):
        os.unlink(path)
        return
    for name in os.listdir(path):
        remove(os.path.join(path, name))
    if not is_volume(path):
        shutil.rmtree(path)


def main():
    module = AnsibleModule(
        argument_spec={"paths": {"type": "list", "elements": "path", "required": True}},
        supports_check_mode=True,
    )
    paths = [os.path.normpath(path) for path in module.params["paths"]]
    shallow = [path for path in paths if not path.startswith("/") or depth(path) < DEPTH_MIN]
    if shallow:
        text = "%s is not removed: the path must be at least two levels deep"
        module.fail_json(msg=text % ", ".join(shallow))
    there = found(paths)
    total = sum(size(path) for path in there)
    if not module.check_mode:
        for path in there:
            remove(path)
    diff = {"before": "".join(path + "\n" for path in there), "after": ""}
    module.exit_json(changed=bool(there), removed=there, bytes=total, diff=diff)


if __name__ == "__main__":
    main()
