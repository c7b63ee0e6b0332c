"""Locks a nameserver's host against other playbook runs, so that one at a time changes a cluster.

The action leaves a process on the controller, the keeper, which renews the lock and frees it when
the run ends. Tasks could do neither: none runs after a failure or Ctrl-C, or during another task's
long wait. plugin_utils/run_lock.py shows the processes. The keeper also records the run's start and
outcome in the cluster's timeline (`broker-trio events`), so that the run does not wait for that, or
fail because of it.

tasks/lock.yml runs the action for each nameserver. The lock is a file there with one line: the
run's random token, the expiry in seconds of the host's uptime, the time at which it was taken, and
a description of its holder. `SCRIPT` takes or frees it. `run_lock.current` is this run's identity,
and None for a run that changes nothing.
"""

import os
import shlex
import time
from contextlib import suppress

from ansible.errors import AnsibleError

from ..plugin_utils import run_lock
from ..plugin_utils.shell_action import ShellAction

HELD = 3  # SCRIPT's exit code if another run has the lock
HANDOVER_S = 3  # a run that has just ended may still be freeing its lock
RECORD_S = 10
# `mine` is this run's token. `finished` has those of ended runs, whose locks may be taken over.
SCRIPT = r"""
file=$1 action=$2 seconds=$3 mine=$4 finished=$5 holder=$6
exec 9>>"$file" && flock 9 || exit 1
read -r now rest </proc/uptime
now=${now%.*}
read -r token expires since owner <"$file"
if [ "$action" = free ]; then
  [ "$token" != "$mine" ] || : >"$file"
  exit
fi
case " $mine $finished " in
  *" $token "*) ;;
  *) if [ "${expires:-0}" -gt "$now" ]; then echo "held by $owner, since $since"; exit 3; fi ;;
esac
[ "$token" = "$mine" ] || since=$(date -u +%Y-%m-%dT%H:%M:%SZ)
printf '%s %s %s %s\n' "$mine" $((now + seconds)) "$since" "$holder" >"$file"
"""
OPTIONS = {
    "path": {"type": "path", "default": "/run/broker-trio.lock"},
    "seconds": {"type": "int", "default": 120},
    "program": {"type": "path"},
}


class ActionModule(ShellAction):
    def run(self, tmp=None, task_vars=None):
        """Take the lock on this host, and fork the keeper.

        If another run still has the lock after `HANDOVER_S`, this run is made to exit before its
        next task. Only then is `is_held` true, which ends the loop over the nameservers.
        """
        self.options = self.validate_argument_spec(OPTIONS)[1]
        self.lock = run_lock.current
        if self.lock is None:
            return {"changed": False, "is_held": False}
        give_up_at = time.monotonic() + HANDOVER_S
        try:
            while (holder := self._send("take")) and time.monotonic() < give_up_at:
                time.sleep(0.5)
        except AnsibleError as error:
            # A host that is down must not block the run. Later tasks report it if they need it.
            return {"changed": False, "is_held": False, "msg": "not locked: %s" % error}
        if holder:
            self.lock.stop_run(
                "another run is changing this cluster: %s; wait until it finishes. If its "
                "controller is gone, the lock expires within %d s"
                % (holder, self.options["seconds"])
            )
        elif os.fork() == 0:
            try:
                self._keep()
            finally:
                os._exit(0)  # the keeper must never return into Ansible's worker
        return {"changed": False, "is_held": bool(holder)}

    def _send(self, action):
        """Take or free the lock. Return who else holds it, or "". Raises `AnsibleError`."""
        lock = self.lock
        words = [self.options["path"], action, str(self.options["seconds"])]
        words += [lock.token, " ".join(lock.finished_tokens), printable(lock.holder)]
        done = self.run_shell(shlex.join(["sh", "-c", SCRIPT, "sh", *words]))
        if done["rc"] == HELD:
            return printable(done["stdout"].partition("held by ")[2].strip())
        if done["rc"] != 0:
            raise AnsibleError(done["stderr"].strip() or done["stdout"].strip())
        return ""

    def _keep(self):
        """Renew the lock until the run ends, and then free it. This is the keeper's whole life."""
        os.setsid()  # Ctrl-C must not reach the process that cleans up after it
        self.lock.close_other_files()
        self._record_run("began")
        while not self.lock.wait_for_end(self.options["seconds"] / 6):
            try:
                holder = self._send("take")
            except AnsibleError:
                continue  # the host may be rebooting, and the other nameservers have the lock too
            if holder:
                reason = "this run's lock has expired, and another run is changing this cluster"
                self.lock.stop_run("%s: %s; repeat this one afterwards" % (reason, holder))
                return
        self._send("free")
        self._record_run(self.lock.read_outcome())

    def _record_run(self, what):
        """Add an event of this run to the cluster's timeline, if possible.

        The exit code is ignored, because the release may be missing, or the cluster down.
        """
        if not self.options["program"]:
            return
        lock = self.lock
        words = ["timeout", str(RECORD_S), self.options["program"], "record-run", "--timeout=1"]
        words += ["--operator=" + printable(lock.operator), "--run-id=" + lock.token[:8], "--"]
        words += ["playbook", printable("%s %s" % (lock.playbook, what))]
        with suppress(AnsibleError):  # The keepers of the other nameservers record it too.
            self.run_shell(shlex.join(words) + " </dev/null")


def printable(text):
    return "".join(each if each.isprintable() else "?" for each in text)
