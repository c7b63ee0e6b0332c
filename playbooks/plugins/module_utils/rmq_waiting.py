"""Lets an Ansible module wait for as long as work progresses, and show that progress.

Modules such as rmq_state use it for work of unknown length, as when a broker recovers its store or
a slave copies its master's log.

Ansible shows nothing until a module exits. So `Wait.report` ends the module with its lines of
`progress` and its state, `resume`. The action plugin rmq_progress prints the lines, and runs the
module again with that state. It also puts `report_s` there, the seconds between two reports.

Work progresses when less of it remains than ever before. So a slave that falls further behind makes
no progress, and neither does a recovery that crashes and begins again.
"""

import json
import time

from .rmq_meter import WorkMeter, describe_time_left
from .rmq_secured import get_page

RESUME = {"resume": {"type": "dict"}}


class Wait:
    """One wait, over all runs of its module. Whatever is put into `state` is kept between them."""

    def __init__(self, module):
        self.module = module
        self.state = dict(module.params.get("resume") or {})
        self.resumed_at = time.monotonic()
        self.state.setdefault("began_at", self.resumed_at)
        self.state.setdefault("progressed_at", self.resumed_at)
        self.state.setdefault("work", {})

    @property
    def can_report(self):
        """Whether the action rmq_progress runs this module. That needs the module's full name."""
        return "report_s" in self.state

    @property
    def waited_s(self):
        return time.monotonic() - self.state["began_at"]

    @property
    def stalled_s(self):
        return time.monotonic() - self.state["progressed_at"]

    def note_progress(self):
        self.state["progressed_at"] = time.monotonic()

    def measure(self, name, remainder):
        """Note how much remains of the work with this name, and return the time left as text."""
        work = self.state["work"].setdefault(name, {"least": None, "samples": []})
        if work["least"] is None or remainder < work["least"]:
            work["least"] = remainder
            self.note_progress()
        seconds = WorkMeter(work["samples"]).estimate_seconds(remainder, time.monotonic())
        return describe_time_left(seconds)

    def report(self, lines):
        """End this run of the module if it is time to show these lines."""
        if not lines or not self.can_report:
            return
        if time.monotonic() - self.resumed_at >= self.state["report_s"]:
            self.module.exit_json(changed=False, progress=lines, resume=self.state)


def read_readiness(http, wait):
    """Return why a server is not ready, and how far its recovery is, or "". Raises `OSError`."""
    status, body = get_page(http, "readyz", timeout=5)
    if status == 200:
        return "", ""
    try:
        page = json.loads(body)
        reasons = ", ".join(page["reasons"])
    except (ValueError, KeyError):
        return "%s is not ready: status %s" % (http, status), ""
    problem = "%s is not ready: %s" % (http, reasons)
    recovery = ""
    for phase, share in page.get("progress", {}).items():
        time_left = wait.measure("%s %s" % (http, phase), 1 - share)
        if phase != "done":
            recovery = "%s (%s, %d %%, %s)" % (problem, phase, 100 * share, time_left)
    return problem, recovery
