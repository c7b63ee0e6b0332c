"""Finds, reads and verifies the directories of backups.

    manifest.json            sizes and hashes of all other files; written last
    log/<20 digits>          pieces of the commit log, named by the offset of their first byte
    config/*.json            topics, consumer groups, offsets, delays
    about/                   for people: the broker's settings and the status of its pair

The pieces cover the log from `begin` to `end` without a gap. Consume queues and index are derived from the
log and not saved, nor is the store's identity: a restored store is a new one.
"""

import hashlib
import json
import os
import random
import re
import shutil

from .rmq_copying import FORMAT
from .rmq_store_writer import sync

MANIFEST = "manifest.json"
BLOCK = 1 << 20
PIECE = re.compile(r"log/\d{20}")
MANIFEST_TYPES = {
    "cluster": str,
    "broker": str,
    "replica": str,
    "store_id": str,
    "epoch": (list, str),
    "time": str,
    "begin": int,
    "end": int,
    "segment_bytes": int,
    "files": list,
}
FILE_TYPES = {"path": str, "size": int, "sha256": str}


def digest_of(path):
    """sha256 of a file."""
    found = hashlib.sha256()
    with open(path, "rb") as content:
        for block in iter(lambda: content.read(BLOCK), b""):
            found.update(block)
    return found.hexdigest()


def require_members(directory, value, types):
    """Raise ValueError unless this part of a manifest has these members. No hash covers it."""
    for name, kind in types.items():
        is_valid = isinstance(value, dict) and isinstance(value.get(name), kind)
        if not is_valid:
            raise ValueError("%s/%s is damaged: it lacks a valid %s" % (directory, MANIFEST, name))


def read_manifest(directory):
    """The manifest and its own hash. Raises ValueError without a finished backup of this format."""
    try:
        with open(os.path.join(directory, MANIFEST), "rb") as text:
            data = text.read()
        manifest = json.loads(data)
    except (OSError, ValueError, RecursionError) as error:
        raise ValueError("%s contains no complete backup: %s" % (directory, error)) from error
    if not isinstance(manifest, dict) or manifest.get("format") != FORMAT:
        words = (directory, manifest.get("format") if isinstance(manifest, dict) else None, FORMAT)
        raise ValueError("%s has format %s, this version reads %d" % words)
    require_members(directory, manifest, MANIFEST_TYPES)
    for each in manifest["files"]:
        require_members(directory, each, FILE_TYPES)
    return manifest, hashlib.sha256(data).hexdigest()


def problems_of(directory, manifest, accept_loss=False, follow=iter):
    """Files that are missing or changed; empty for a complete backup.

    With `accept_loss` a piece of the log may have changed bytes, whose records a broker gives up.
    `follow` iterates over the files, and may show the progress.
    """
    problems = []
    at = manifest["begin"]
    for each in follow(manifest["files"]):
        path = os.path.join(directory, each["path"])
        may_differ = accept_loss and PIECE.fullmatch(each["path"])
        if os.path.isabs(each["path"]) or ".." in each["path"].split("/"):
            problems.append("%s is outside of the backup" % each["path"])
        elif not os.path.isfile(path):
            problems.append("%s is missing" % each["path"])
        elif os.path.getsize(path) != each["size"]:
            words = (each["path"], os.path.getsize(path), each["size"])
            problems.append("%s has %d bytes, %d were written" % words)
        elif not may_differ and digest_of(path) != each["sha256"]:
            problems.append("%s does not match its sha256" % each["path"])
        if PIECE.fullmatch(each["path"]):
            if each["path"] != "log/%020d" % at:
                problems.append("%s does not start at %d: a file is missing" % (each["path"], at))
            at = int(each["path"][4:]) + each["size"]
        elif each["path"].startswith(("log/", "commitlog/")):
            problems.append("%s is no piece of the log" % each["path"])
        if each["path"].startswith("log/") and each["size"] > manifest["segment_bytes"]:
            problems.append("%s is larger than the manifest's segment_bytes" % each["path"])
    if at != manifest["end"]:
        problems.append("the log ends at %d, the manifest says %d" % (at, manifest["end"]))
    return problems


def backups_of(parent, cluster, broker):
    """(directory, manifest) of a broker's finished backups below a directory, oldest first."""
    found = []
    for name in sorted(os.listdir(parent)) if os.path.isdir(parent) else []:
        if re.fullmatch(re.escape(broker) + r"-\d{8}T\d{6}Z", name):
            try:
                manifest, _ = read_manifest(os.path.join(parent, name))
            except ValueError:  # unfinished, damaged, or of a later version
                continue
            if manifest["cluster"] == cluster:
                found.append((os.path.join(parent, name), manifest))
    return found


def base_of(parent, cluster, broker, checked=None):
    """The newest backup with the pieces that the next one may share; {} where there is none.

    Sharing a damaged piece would damage the next backup too, so all are read, or `checked` random ones.
    """
    found = backups_of(parent, cluster, broker)
    if not found:
        return {}
    directory, manifest = found[-1]
    pieces = {each["path"]: each for each in manifest["files"] if PIECE.fullmatch(each["path"])}
    read = set(random.sample(sorted(pieces), min(checked or len(pieces), len(pieces))))

    def is_intact(name):
        path = os.path.join(directory, name)
        each = pieces[name]
        if not os.path.isfile(path) or os.path.getsize(path) != each["size"]:
            return False
        return name not in read or digest_of(path) == each["sha256"]

    damaged = [name for name in pieces if not is_intact(name)]
    return {
        "folder": directory, "store_id": manifest["store_id"], "epoch": manifest["epoch"],
        "pieces": {name: each for name, each in pieces.items() if name not in damaged},
        "damaged": damaged, "source_repairs": manifest.get("source_repairs"),
    }  # fmt: skip


def link(base, directory, piece):
    """Give a backup a piece of another one: a hard link, or a copy if the file system has none."""
    source = os.path.join(base, piece)
    target = os.path.join(directory, piece)
    os.makedirs(os.path.dirname(target), mode=0o700, exist_ok=True)
    try:
        os.link(source, target)
    except OSError:
        shutil.copyfile(source, target)
        sync(target)
