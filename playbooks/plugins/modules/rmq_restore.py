#!/usr/bin/python
"""Writes a backup into a data directory that has no store."""

DOCUMENTATION = r"""
module: rmq_restore
short_description: Write a backup into an empty data directory
description:
  - Refuses a directory that has a store. To its pair the restored store is a new one, without the old identity and epoch.
  - I(state=allowed) only checks whether the backup may be restored.
  - An interrupted run starts over. A backup that is restored already is left unchanged.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: "Checks, and reports that the store would be written; the backup need not be on the host."}
  diff_mode: {support: none, description: A new store.}
options:
  folder: {description: The complete backup; with I(state=allowed) it may be elsewhere., type: path, default: ''}
  digest: {description: "sha256 of its manifest, which a restored store records.", type: str, default: ''}
  data: {description: The data directory., type: path, required: true}
  owner: {description: Owner of the restored store., type: str, default: root}
  accept_loss: {description: Whether a piece of the log may differ from its hash., type: bool, default: false}
  state: {description: The desired state., type: str, choices: [restored, allowed], default: restored}
"""

EXAMPLES = r"""
- name: Restore a store
  broker_trio.cluster.rmq_restore:
    folder: /var/backups/broker-trio/broker-a
    data: /var/lib/broker-trio/broker-a-1
    owner: broker-trio
"""

RETURN = r"""
end:
  description: Where the restored log ends.
  returned: when a backup was given
  type: int
already:
  description: Whether this backup was restored there before.
  returned: always
  type: bool
"""

import json
import os
import shutil

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_saved import BLOCK, MARKER, problems_of, read_manifest, sync

PARTS = ("commitlog", "config", "broker_trio", "consumequeue", "index")
HALF = ".restore"  # the unfinished store, inside the data directory, which may be a volume


def present(data):
    """The parts of a store that are there."""
    return [name for name in PARTS if os.path.exists(os.path.join(data, name))]


def restored_from(data):
    """The hash of the backup that this store came from; "" for none."""
    try:
        with open(os.path.join(data, MARKER)) as text:
            return json.load(text)["manifest_sha256"]
    except (OSError, ValueError, KeyError):
        return ""


def write_log(directory, manifest, target):
    """Write the log's segments from the backup's pieces. The last one is filled with zeros."""
    size = manifest["segment_bytes"]
    os.makedirs(target)
    for each in manifest["files"]:
        if not each["path"].startswith("log/"):
            continue
        at = int(each["path"][4:])
        with open(os.path.join(directory, each["path"]), "rb") as content:
            for block in iter(lambda: content.read(BLOCK), b""):
                at = write_block(target, manifest["begin"], size, at, block)
    for name in os.listdir(target):
        path = os.path.join(target, name)
        os.truncate(path, size)
        sync(path)
    sync(target)


def write_block(target, begin, size, at, block):
    """Write a block into one segment or two, and return the offset after it."""
    while block:
        base = begin + (at - begin) // size * size
        part = block[: base + size - at]
        path = os.path.join(target, "%020d" % base)
        handle = os.open(path, os.O_WRONLY | os.O_CREAT, 0o640)
        try:
            os.pwrite(handle, part, at - base)
        finally:
            os.close(handle)
        at = at + len(part)
        block = block[len(part) :]
    return at


def write_tables(directory, manifest, part, target):
    os.makedirs(target)
    for each in manifest["files"]:
        if each["path"].startswith(part + "/"):
            path = os.path.join(target, os.path.basename(each["path"]))
            shutil.copyfile(os.path.join(directory, each["path"]), path)
            sync(path)
    sync(target)


def restore(module, manifest, digest):
    """Write the store into a directory of its own, then move it into place.

    The marker moves last.
    """
    params = module.params
    data = module.params["data"]
    half = os.path.join(data, HALF)
    shutil.rmtree(half, ignore_errors=True)
    os.makedirs(half, mode=0o750)
    for part in ("config", "broker_trio"):
        if part == "config" or os.path.isdir(os.path.join(params["folder"], part)):
            write_tables(params["folder"], manifest, part, os.path.join(half, part))
    write_log(params["folder"], manifest, os.path.join(half, "commitlog"))
    about = {
        "manifest_sha256": digest, "broker": manifest["broker"], "replica": manifest["replica"],
        "store_id": manifest["store_id"], "epoch": manifest["epoch"], "end": manifest["end"],
        "time": manifest["time"],
    }  # fmt: skip
    with open(os.path.join(half, MARKER), "w") as out:
        json.dump(about, out)
        out.flush()
        os.fsync(out.fileno())
    for directory, _, names in os.walk(half):
        for path in [directory, *(os.path.join(directory, name) for name in names)]:
            shutil.chown(path, params["owner"], params["owner"])
            os.chmod(path, 0o750 if os.path.isdir(path) else 0o640)
    for name in (*present(half), MARKER):
        os.rename(os.path.join(half, name), os.path.join(data, name))
    os.rmdir(half)
    sync(data)


def main():
    os.umask(0o022)  # sudo keeps the umask of the ssh user
    module = AnsibleModule(
        argument_spec={
            "folder": {"type": "path", "default": ""},
            "digest": {"type": "str", "default": ""},
            "data": {"type": "path", "required": True},
            "owner": {"type": "str", "default": "root"},
            "accept_loss": {"type": "bool", "default": False},
            "state": {"type": "str", "choices": ["restored", "allowed"], "default": "restored"},
        },
        supports_check_mode=True,
    )
    params = module.params
    data = params["data"]
    manifest = None
    digest = params["digest"]
    if params["folder"]:
        try:
            manifest, digest = read_manifest(params["folder"])
        except ValueError as error:
            module.fail_json(msg=str(error))
    there = present(data)
    came_from = restored_from(data)
    already = bool(came_from) and came_from == digest
    unfinished = os.path.isdir(os.path.join(data, HALF))
    if there and not already and not unfinished:
        text = (
            "%s has a store (%s): a restore needs a host without one; "
            "rename it, or remove it with the playbook destroy"
        )
        module.fail_json(msg=text % (data, ", ".join(there)))
    result = {"already": already, "end": manifest["end"] if manifest else 0}
    if params["state"] == "allowed" or already:
        module.exit_json(changed=False, **result)
    if module.check_mode and not manifest:
        module.exit_json(changed=True, **result)
    problems = problems_of(params["folder"], manifest, module.params["accept_loss"])
    if problems:
        module.fail_json(msg="%s: %s" % (params["folder"], "; ".join(problems)))
    if not module.check_mode:
        for name in there:  # of the interrupted run
            shutil.rmtree(os.path.join(data, name))
        restore(module, manifest, digest)
    module.exit_json(changed=True, **result)


if __name__ == "__main__":
    main()
