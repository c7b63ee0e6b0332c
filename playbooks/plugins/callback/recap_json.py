"""Writes Ansible's recap as JSON for programs, and lets one run at a time change a cluster.

Each playbook of this collection loads this callback. If an environment variable names a file, the
recap is written there at the end of the run, in this form:

    BROKER_TRIO_RECAP=FILE   {"playbook", "check", "seconds", "hosts": {host: {"ok", "changed", …}},
                              "changed": [[host, task], …], "failed": [[host, task, text], …],
                              "unreachable": [[host, task, text], …], "told": {name: …}}

An unreachable host is listed in "failed" too, unless the play goes on without it. "told" has what
the playbook reported with set_stats, such as the `status` of status.yml.

Each inventory file with hosts has a file lock on this controller, whether -i names it or its
directory. The kernel frees the lock when the run ends in any way. Worker processes close it when
they start: a worker that outlives a killed run may hang for ever, and would block all later runs.
Against runs from other controllers, tasks/lock.yml takes a lock on the hosts.

An inventory without hosts ends the run with exit code 2, where Ansible itself would skip everything
and succeed. A run of drift.yml ends with its verdict, whether the hosts differ from the inventory,
which also sets its exit code.
"""

import fcntl
import hashlib
import json
import os
import sys
import tempfile
import time

from ansible import context
from ansible.plugins.callback import CallbackBase
from ansible.utils.display import Display

from ..plugin_utils import drift, run_facts, run_lock
from ..plugin_utils.task_names import name_task

DOCUMENTATION = """
name: recap_json
type: notification
short_description: JSON recap and lock
description: Writes a JSON recap and prevents concurrent runs.
"""

# These playbooks do not change the cluster, so they take no lock.
READ_ONLY = {"preflight.yml", "restore_drill.yml", "status.yml", "support_bundle.yml"}
# Nor does drills/heal.yml, which must be able to end a fault while its drill hangs.
WITHOUT_LOCK = READ_ONLY | {"heal.yml"}
NOBODY = (
    "no host in this inventory, so nothing was checked: name another with -i; inventory/lab uses "
    "the lab in BROKER_TRIO_LAB"
)
SHOWN = 2000  # characters of a failure's text


def lock_path(source):
    """The lock file of a source of hosts."""
    name = os.path.realpath(source)
    # A lab is a test cluster on this machine. One inventory script serves all labs.
    if os.access(source, os.X_OK):
        name += "\n" + (os.environ.get("BROKER_TRIO_LAB") or "lab")
    digest = hashlib.sha256(os.fsencode(name)).hexdigest()[:16]
    return os.path.join(tempfile.gettempdir(), "broker-trio-%d-%s.lock" % (os.getuid(), digest))


class CallbackModule(CallbackBase):
    CALLBACK_VERSION = 2.0
    CALLBACK_TYPE = "notification"
    CALLBACK_NAME = "recap_json"

    def __init__(self):
        super().__init__()
        self.began = time.monotonic()
        self.playbook = ""
        self.locks = []
        self.run_lock = None
        self.changed = []
        self.failed = []
        self.unreachable = []

    def v2_playbook_on_start(self, playbook):
        self.playbook = self.playbook or next(run_facts.playbook_files(), "")
        if self.run_lock:  # One command may run several playbooks.
            self.run_lock.set_outcome("was interrupted")

    def v2_playbook_on_play_start(self, play):
        if not run_facts.has_hosts(play):
            self._end(2, NOBODY)
        if self.run_lock or self.playbook in WITHOUT_LOCK or context.CLIARGS.get("check"):
            return
        if not run_facts.has_host_variables(play):
            return
        sources = run_facts.files_with_hosts(play)
        finished = [self._take_lock(path) for path in sorted(set(map(lock_path, sources)))]
        self.run_lock = run_lock.RunLock(self.playbook, finished)
        run_lock.current = self.run_lock
        for lock in self.locks:
            lock.truncate(0)
            lock.write("process %d, %s\n%s\n" % (os.getpid(), self.playbook, self.run_lock.token))
            lock.flush()

    def v2_playbook_on_task_start(self, task, is_conditional):
        if self.run_lock and (reason := self.run_lock.read_reason_to_stop()):
            self._end(3, reason)

    def _end(self, code, text):
        """End the run. Ansible would turn an exception of a callback into a warning."""
        Display().error(text)
        sys.stdout.flush()
        os._exit(code)

    def _take_lock(self, path):
        """Lock the file, or end the run if it is held. Return the previous run's token, or ""."""
        lock = open(path, "a+")
        self.locks.append(lock)
        lock.seek(0)
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            who = lock.readline().strip()
            self._end(3, "another run is changing this cluster: %s; wait until it finishes" % who)
        os.register_at_fork(after_in_child=lock.close)
        return lock.read().partition("\n")[2].strip()

    def _note(self, result, notes, *more):
        # Programs that read the recap know a role's tasks as "broker : …".
        task = name_task(result.task).removeprefix("broker_trio.cluster.")
        notes.append([result.host.get_name(), task, *more])

    def v2_runner_on_ok(self, result):
        if result.result.get("changed"):
            self._note(result, self.changed)

    def v2_runner_on_failed(self, result, ignore_errors=False):
        if not ignore_errors:
            text = str(result.result.get("msg", ""))[:SHOWN]
            self._note(result, self.failed, text)

    def v2_runner_on_unreachable(self, result):
        text = str(result.result.get("msg", ""))[:SHOWN]
        self._note(result, self.unreachable, text)
        if not result.task.ignore_unreachable:
            self._note(result, self.failed, "unreachable: %s" % text)

    def v2_playbook_on_stats(self, stats):
        """Note the run's outcome and write the recap. For drift.yml, also exit by its verdict."""
        if self.run_lock:  # A run that changes nothing has no lock.
            # `dark` is Ansible's count of unreachable hosts.
            has_failed = any(stats.failures.values()) or any(stats.dark.values())
            self.run_lock.set_outcome("failed" if has_failed else "succeeded")
        reported = stats.custom.get("_run", {})  # what the playbook has set with set_stats
        if "drift" not in reported:  # Only drift.yml sets this key.
            self._write_recap(stats)
            return
        results = (self.changed, self.failed, self.unreachable)
        verdict = drift.drift_verdict(*results)
        for line in [*drift.drift_findings(*results), verdict.text]:
            Display().display(line)
        reported["drift"] = verdict.name
        try:
            self._write_recap(stats)
        except OSError as error:  # Ansible would warn, and exit with 0
            self._end(2, "BROKER_TRIO_RECAP cannot be written: %s" % error)
        if verdict.exit_code:
            sys.exit(verdict.exit_code)

    def _write_recap(self, stats):
        path = os.environ.get("BROKER_TRIO_RECAP")
        if not path:
            return
        recap = {
            "playbook": self.playbook,
            "check": bool(context.CLIARGS.get("check")),
            "seconds": round(time.monotonic() - self.began, 2),
            "hosts": {host: stats.summarize(host) for host in sorted(stats.processed)},
            "changed": self.changed,
            "failed": self.failed,
            "unreachable": self.unreachable,
            "told": stats.custom.get("_run", {}),
        }
        with open(path, "w") as out:
            json.dump(recap, out, indent=1)
            out.write("\n")
