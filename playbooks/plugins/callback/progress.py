"""Prints our plays in a line each, and any other play as Ansible does, without skipped tasks.

A play of this collection is brief. It shows its name, messages, restarts, unreachable hosts,
warnings and failures, and with --check or --diff each task that changes something. A terminal also
shows the current task, in a line that is overwritten. The message of a task with the tag `summary`
comes last, after the recap. A brief run hides what it changes, so one that fails lists that at its
end, with the commands that modules have returned as `undo`.

A drill fits a screen: it has no recap, a failure takes one line, and the last line is the verdict,
which says whether the drill has passed.

An operator's own play shows its tasks. To leave out skipped ones, this callback delays printing a
name (*naming* the task or play) until it is known to be needed:

    a task without conditions ───────────┐
    a task that waits, in a shown play ──┴─▶ named when it begins, so that an operator sees the wait
    a task that may be skipped ────────────▶ named with the first result of any host
    a play ────────────────────────────────▶ named with its first task

`-v` and ANSIBLE_DISPLAY_SKIPPED_HOSTS=1 show every task of every play, also the skipped ones. A
list of texts from `debug`, and the message of a failed `assert`, `fail` or `broker-trio` command,
are printed as lines instead of JSON.
"""

import shutil
import sys
import time

from ansible import constants, context
from ansible.plugins.callback.default import CallbackModule as Default
from ansible.utils.display import Display

from ..plugin_utils import run_facts
from ..plugin_utils.task_names import name_task

DOCUMENTATION = """
name: progress
type: stdout
short_description: A line for each stage
description: Brief output for the plays of this collection, and the default output without skipped tasks for others.
options:
  display_skipped_hosts:
    default: false
extends_documentation_fragment:
  - default_callback
  - result_format_callback
"""

DRILL_FAILURES_MAX = 3
FAILURE_CHARS_MAX = 400
CHANGES_MAX = 10
OUR_MODULES = "broker_trio.cluster.rmq_"
NO_VERDICT = "ERROR: the playbook failed before it had a verdict; -v shows every task"
RESTARTING = "broker_trio.cluster.rmq_service"
REBOOTING = "ansible.builtin.reboot"
SHOWING_ALL = ("display_skipped_hosts", "display_ok_hosts")
INDENT = " " * 7
# Modules whose `msg` is written for the operator.
SAYING = {"debug", "ansible.builtin.debug"}
REFUSING = {"assert", "ansible.builtin.assert"}
FAILING = REFUSING | {"fail", "ansible.builtin.fail"}
# Modules that may run for minutes, so that their tasks are named before they have a result.
WAITING = {
    "broker_trio.cluster.rmq_backup",
    "broker_trio.cluster.rmq_command",
    "broker_trio.cluster.rmq_failover",
    "broker_trio.cluster.rmq_long_command",
    "broker_trio.cluster.rmq_recover",
    "broker_trio.cluster.rmq_restore",
    "broker_trio.cluster.rmq_service",
    "broker_trio.cluster.rmq_state",
    "broker_trio.cluster.rmq_updates",
}


def read_message(result) -> tuple[str, ...]:
    """The lines that a task has for the operator."""
    task = result.task
    has_message = task.action in SAYING or (task.action in REFUSING and "success_msg" in task.args)
    message = result.result.get("msg") if has_message else None
    if isinstance(message, list):
        return tuple(map(str, message))
    return tuple(str(message).splitlines()) if message else ()


def describe_deed(result) -> str:
    """Report a restart or a reboot, since clients may notice it; else return ""."""
    task = result.task
    if task.check_mode:
        return ""
    if task.action == RESTARTING and task.args.get("state") == "restarted":
        return "restarted a server on %s" % result.host.get_name()
    return "rebooted %s" % result.host.get_name() if task.action == REBOOTING else ""


def read_failure(result) -> list[str]:
    """The lines of a failure whose message says all; none for any other failure."""
    action, found = result.task.action, result.result
    is_command = action.startswith(OUR_MODULES) and "rc" in found and "stdout" not in found
    text = found.get("msg") if is_command or action in FAILING else None
    return text.splitlines() if isinstance(text, str) else []


def read_cause(result) -> str:
    """Why a task has failed, in one line."""
    cause = result.result.get("stderr") or result.result.get("msg") or "no message"
    cause = " ".join(str(cause).split())
    if len(cause) <= FAILURE_CHARS_MAX:
        return cause
    half = FAILURE_CHARS_MAX // 2  # Ansible names the cause first, and a program last
    return "%s ... %s" % (cause[:half], cause[-half:])


class CallbackModule(Default):
    CALLBACK_VERSION = 2.0
    CALLBACK_TYPE = "stdout"
    CALLBACK_NAME = "progress"

    def __init__(self):
        super().__init__()
        self.display = Display()
        self._playbook_directories = run_facts.playbook_directories()
        self._unnamed = None  # the play that has begun and whose name is not printed yet
        self._unnamed_task = None  # the same for a task
        self._is_handler = False
        self._claims_to_show_all = False
        self._has_named_full_play = False
        self._allows_brief = False
        self._is_brief = False
        self._is_brief_drill = False
        self._shows_changes = False
        self._failure_count = 0
        self._began = time.monotonic()
        self._shown = set()  # A brief run does not repeat a message for each host.
        self._unreachable_hosts = set()
        self._summary = []
        self._changes = {}  # the hosts or items of each task that has changed something
        self._undo = []

    def set_options(self, task_keys=None, var_options=None, direct=None):
        super().set_options(task_keys=task_keys, var_options=var_options, direct=direct)
        if self.display.verbosity:
            self.set_option("display_skipped_hosts", True)

    def v2_playbook_on_start(self, playbook):
        super().v2_playbook_on_start(playbook)
        is_drill = next(self._playbook_directories, "") == "drills"
        options = context.CLIARGS
        self._allows_brief = not (options.get("step") or self.get_option("display_skipped_hosts"))
        self._is_brief_drill = is_drill and self._allows_brief
        self._shows_changes = options.get("diff") or (options.get("check") and not is_drill)
        self._failure_count = 0
        self._summary = []
        self._changes = {}
        self._undo = []

    def v2_playbook_on_play_start(self, play):
        self._show_status("")
        self._unnamed = play
        self._is_brief = self._allows_brief and run_facts.is_our_play(play)
        if self.get_option("display_skipped_hosts"):
            self._name_play()

    def _name_play(self):
        play = self._unnamed
        self._unnamed = None
        if play is None:
            return
        if not self._is_brief:
            self._has_named_full_play = True
            super().v2_playbook_on_play_start(play)
        elif play.get_name() not in self._shown:
            self._shown.add(play.get_name())
            minutes, seconds = divmod(int(time.monotonic() - self._began), 60)
            self._show("%2d:%02d  %s" % (minutes, seconds, play.get_name()))

    def v2_playbook_on_no_hosts_matched(self):
        if not self._is_brief:
            self._name_play()
            super().v2_playbook_on_no_hosts_matched()

    def v2_playbook_on_task_start(self, task, is_conditional):
        self._begin_task(task, is_handler=False)

    def v2_playbook_on_handler_task_start(self, task):
        self._begin_task(task, is_handler=True)

    def _begin_task(self, task, is_handler):
        """Show a task in the status line of a brief play; else name it now or at its result."""
        self._unnamed_task = task
        self._is_handler = is_handler
        if self._is_brief:
            if self._has_named_full_play:
                # An earlier play was shown in full, and the default callback remembers its last
                # task. This call prints nothing. Without it, a failure would get that task's name.
                super().v2_playbook_on_task_start(task, is_conditional=False)
            self._show_status(INDENT + task.get_name().rpartition(" : ")[2])
            return
        surely = not task.when and task.loop is None
        waits = self._unnamed is None and task.action in WAITING
        shows_all = all(map(self.get_option, SHOWING_ALL))
        if surely or waits or shows_all:
            self._name_task()

    def _name_task(self):
        """Print the names of the play and the task, unless that is done."""
        self._show_status("")
        self._name_play()
        task = self._unnamed_task
        self._unnamed_task = None
        if task is None:
            return
        if self._is_brief:
            return  # the default output knows no play then, and names a task with its result
        self._claims_to_show_all = True
        if self._is_handler:
            super().v2_playbook_on_handler_task_start(task)
        else:
            super().v2_playbook_on_task_start(task, is_conditional=False)
        self._claims_to_show_all = False

    def get_option(self, k, hostvars=None):
        """Return an option, but claim to show all results while `_name_task` prints a name.

        Only then does Ansible's default callback print a task's name at its start.
        """
        if self._claims_to_show_all and k in SHOWING_ALL:
            return True
        return super().get_option(k)

    def _name_task_if_shown(self, result):
        if result.result.get("changed") or self.get_option("display_ok_hosts"):
            self._name_task()

    def v2_on_file_diff(self, result):
        items = result.result.get("results", [result.result])
        if any(
            isinstance(item, dict) and item.get("diff") and item.get("changed") for item in items
        ):
            self._name_task()
        super().v2_on_file_diff(result)

    def v2_runner_on_skipped(self, result):
        if self.get_option("display_skipped_hosts"):
            self._name_task()
        super().v2_runner_on_skipped(result)

    def v2_runner_on_ok(self, result):
        """Keep a summary for the end, and print other results briefly, as lines, or in full."""
        lines = result.result.get("msg") if result.task.action in SAYING else None
        is_list = isinstance(lines, list) and all(isinstance(each, str) for each in lines)
        if is_list and "summary" in result.task.tags:
            self._summary = lines
        elif self._is_brief and not self._needs_full_result(result):
            self._show_briefly(result)
        elif is_list:
            self._show_lines(result, lines, "ok: [%s]", constants.COLOR_OK)
        else:
            self._name_task_if_shown(result)
            super().v2_runner_on_ok(result)

    def _needs_full_result(self, result):
        """Whether a result needs Ansible's full output even in a brief play.

        That is a change under --check or --diff, or a `debug` with `var`, as in `patch_tasks`.
        """
        if result.task.action in SAYING:
            return "var" in result.task.args
        return self._shows_changes and result.result.get("changed")

    def _show_briefly(self, result):
        self._name_play()
        self._show_warnings(result)
        if "results" in result.result:  # A loop has shown each of its items.
            return
        self._note_change(result)
        if deed := describe_deed(result):
            self._show(INDENT + deed)
        lines = read_message(result)
        if lines not in self._shown:
            self._shown.add(lines)
            for line in lines:
                self._show((INDENT + line).rstrip())

    def _note_change(self, result):
        if not result.result.get("changed") or result.task.check_mode:
            return
        subject = result.result.get("_ansible_item_label")
        subjects = self._changes.setdefault(name_task(result.task), {})
        subjects[subject if isinstance(subject, str) else result.host.get_name()] = None
        self._undo += [each for each in result.result.get("undo", ()) if each not in self._undo]

    def _list_changes(self):
        """The lines that say what a failed run has changed: its last tasks, and what to do."""
        tasks = ["    %s: %s" % (name, ", ".join(each)) for name, each in self._changes.items()]
        if len(tasks) > CHANGES_MAX:
            tasks = ["    %d earlier tasks" % (len(tasks) - CHANGES_MAX), *tasks[-CHANGES_MAX:]]
        return [
            "before it failed, this run made changes, which stay:",
            *tasks,
            "to finish it: fix the cause, and run it again",
            *("to undo it: " + command for command in reversed(self._undo)),
        ]

    def v2_runner_on_failed(self, result, ignore_errors=False):
        """Print a failed task.

        * A brief play hides a failure that it ignores.
        * The lines of an `assert` or `fail` with the tag `summary` are the run's verdict. They are
          kept for the end, and a brief play prints them only there.
        * A drill prints one line, except for its verdict, and for a loop (`results`), whose failed
          items have had their lines.
        * The message of another `assert` or `fail`, or of a command that our modules ran, is
          printed as lines, unless the failure is ignored or -v is given.
          Everything else gets Ansible's own output.
        """
        if self._is_brief and ignore_errors:
            return
        is_verdict = "summary" in result.task.tags and result.task.action in FAILING
        if is_verdict and isinstance(result.result.get("msg"), list):
            self._summary = result.result["msg"]
            if self._is_brief:
                return  # Ansible would print these lines twice more, as an error and as JSON.
        if self._is_brief_drill:
            is_shown_otherwise = (is_verdict and self._summary) or "results" in result.result
            if not is_shown_otherwise:
                self._show_drill_failure(result, "FAILED")
            return
        lines = read_failure(result)
        if lines and not ignore_errors and self.display.verbosity == 0:
            result.result.pop("exception", None)  # repeats the message
            self._show_lines(result, lines, "fatal: [%s]: FAILED!", constants.COLOR_ERROR)
        else:
            self._name_task()
            super().v2_runner_on_failed(result, ignore_errors)

    def v2_runner_on_unreachable(self, result):
        if self._is_brief_drill:
            if "results" not in result.result:  # the items of a loop were shown
                self._show_drill_failure(result, "UNREACHABLE")
        elif self._is_brief and result.task.ignore_unreachable:
            self._show_unreachable_host(result)
        else:
            self._name_task()
            super().v2_runner_on_unreachable(result)

    def _show_unreachable_host(self, result):
        """Report an unreachable host once. Skip delegated tasks, which failed on another host."""
        host = result.host.get_name()
        is_known = host in self._unreachable_hosts
        if is_known or result.task.delegate_to or "results" in result.result:
            return
        self._unreachable_hosts.add(host)
        self._name_play()
        line = "UNREACHABLE [%s]: %s" % (host, read_cause(result))
        self._show(INDENT + line, constants.COLOR_UNREACHABLE)

    def v2_runner_item_on_ok(self, result):
        if self._is_brief and not self._needs_full_result(result):
            self._show_briefly(result)
        else:
            self._name_task_if_shown(result)
            super().v2_runner_item_on_ok(result)

    def v2_runner_item_on_failed(self, result):
        if self._is_brief and result.task.ignore_errors:
            return
        if self._is_brief_drill:
            kind = "UNREACHABLE" if result.result.get("unreachable") else "FAILED"
            self._show_drill_failure(result, kind)
        elif self._is_brief and result.result.get("unreachable") and result.task.ignore_unreachable:
            self._show_unreachable_host(result)
        elif self._is_brief and (lines := read_failure(result)):
            self._show_lines(result, lines, "failed: [%s]", constants.COLOR_ERROR)
        else:
            self._name_task()
            super().v2_runner_item_on_failed(result)

    def _show_drill_failure(self, result, kind):
        self._name_play()
        self._failure_count += 1
        if self._failure_count > DRILL_FAILURES_MAX:
            return
        cause = read_cause(result)
        line = "%s [%s] %s: %s" % (kind, self.host_label(result), name_task(result.task), cause)
        self._show(INDENT + line, constants.COLOR_ERROR)

    def v2_runner_retry(self, result):
        if not self._is_brief:
            super().v2_runner_retry(result)

    def v2_playbook_on_include(self, included_file):
        if not self._is_brief:
            super().v2_playbook_on_include(included_file)

    def v2_playbook_on_stats(self, stats):
        self._show_status("")
        if not self._is_brief_drill:
            super().v2_playbook_on_stats(stats)
            if self._changes and (any(stats.failures.values()) or any(stats.dark.values())):
                self._summary = [*self._list_changes(), *self._summary]
        elif self._failure_count:
            self._summary = self._summary or [NO_VERDICT]
            hidden_count = self._failure_count - DRILL_FAILURES_MAX
            if hidden_count > 0:
                self._show("%sand %d more failures" % (INDENT, hidden_count))
        for line in self._summary:
            self.display.display(line)

    def _show(self, line, color=None):
        self._show_status("")
        self.display.display(line, color=color)

    def _show_status(self, text):
        """Replace the terminal's last line, and leave the cursor at its start."""
        if self._is_brief and sys.stdout.isatty():
            width = shutil.get_terminal_size().columns - 1
            sys.stdout.write("\033[K%s\r" % text[:width])
            sys.stdout.flush()

    def _show_lines(self, result, lines, head, color):
        is_unnamed = self._unnamed_task is not None
        self._name_task()
        if self._is_brief and is_unnamed:
            self.display.banner("TASK [%s]" % name_task(result.task).strip())
        self._show_warnings(result)
        text = "\n".join("    " + each if each else "" for each in lines)
        self.display.display("%s\n%s" % (head % self.host_label(result), text), color=color)

    def _show_warnings(self, result):
        for warning in result.result.pop("warnings", ()):
            self.display.warning(warning)
        for each in result.result.pop("deprecations", ()):
            details = {name: each.get(name) for name in ("version", "date", "collection_name")}
            self.display.deprecated(each["msg"], **details)
