"""Finds files and data directories on a host that the playbooks must not overwrite.

A *foreign file* is one that the playbooks did not write, and that is not its Debian package's
unchanged default. A data directory is *occupied* if it holds another user's files and no store. The
modules rmq_host and rmq_foreign report or refuse these.
"""

import hashlib
import os
import pwd
import re
import shutil

MARK = b"# Written by broker-trio's playbooks"
OUR_LINK = re.compile(r"/current/bin/broker-trio$|^/opt/broker-trio-monitoring/")
OUR_DATA = {"commitlog", "witness.cbor"}  # what marks a broker's and a nameserver's data directory


def defaults(module, package):
    """The MD5 of each configuration file as a Debian package ships it; none if it is not installed."""
    if not package or not shutil.which("dpkg-query"):
        return {}
    listed = module.run_command(["dpkg-query", "-W", "-f=${Conffiles}\n", package])[1]
    return {row[0]: row[1] for row in map(str.split, listed.splitlines()) if len(row) > 1}


def foreign(module, package, paths):
    """The MD5 of each file that neither the playbooks wrote nor the package ships."""
    found = {}
    for path in filter(os.path.isfile, paths):
        if os.path.islink(path) and OUR_LINK.search(os.readlink(path)):
            continue
        with open(path, "rb") as file:
            content = file.read()
        if not content.startswith(MARK):
            found[path] = hashlib.md5(content, usedforsecurity=False).hexdigest()
    shipped = defaults(module, package) if found else {}
    return {path: md5 for path, md5 in found.items() if md5 != shipped.get(path)}


def occupied(paths, user):
    """The owner of each data directory that holds another user's files and no store."""
    found = {}
    for path in filter(os.path.isdir, paths):
        names = set(os.listdir(path)) - {"lost+found"}
        try:
            owner = pwd.getpwuid(os.stat(path).st_uid).pw_name
        except KeyError:  # the user of a system disk that was replaced
            continue
        if names and not names & OUR_DATA and owner != user:
            found[path] = owner
    return found
