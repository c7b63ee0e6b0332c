"""Runs a host's package manager non-interactively, for the modules rmq_debs and rmq_updates.

It waits while another process holds the package manager's lock.

The calling module has the option `lock_timeout`, the most seconds to wait.
"""

import time

QUIET = {"DEBIAN_FRONTEND": "noninteractive", "LC_ALL": "C"}
# With these options, dpkg keeps a changed configuration file instead of asking.
KEEP = ["-o", "Dpkg::Options::=--force-confdef", "-o", "Dpkg::Options::=--force-confold"]
LOCKED = "Could not get lock"  # of package lists, archives and dpkg alike; dnf waits by itself
PAUSE_S = 5


def run(module, *command, codes=(0,)):
    """The output of a command that ends with one of `codes`. One that found apt locked is tried again."""
    until = time.monotonic() + module.params["lock_timeout"]
    code, out, err = module.run_command(list(command), environ_update=QUIET)
    while code and LOCKED in err and time.monotonic() < until:
        time.sleep(PAUSE_S)
        code, out, err = module.run_command(list(command), environ_update=QUIET)
    if code not in codes:
        text = "%s: exit code %d: %s" % (" ".join(command), code, (err or out).strip()[-800:])
        module.fail_json(msg=text, rc=code)
    return out


def installed_versions(module, names):
    """The installed versions, by package."""
    shown = "-f=${Package} ${Version} ${db:Status-Status}\\n"
    rows = module.run_command(["dpkg-query", "-W", shown, *names], environ_update=QUIET)[1]
    found = [row.split() for row in rows.splitlines()]
    return {row[0]: row[1] for row in found if len(row) == 3 and row[2] == "installed"}
