"""Writes the rules that Prometheus loads, as YAML for `python -m grafana.src`.

Each alert gets annotations that link to its runbook and panel. The annotation `next` is the first
usable command of its runbook, with the alert's labels in place of example names such as `broker-a`.
"""

import re
from collections.abc import Container
from typing import Final

from broker_trio.ops.runbooks import SYMPTOMS
from grafana.src.alerts.alert import AlertRule
from grafana.src.alerts.names import with_names
from grafana.src.dashboards.builder import panel_id
from grafana.src.promtool import quoted
from grafana.src.recording import RecordingRule
from grafana.src.runbooks import PLACEHOLDERS


def alert_rule(alert: AlertRule) -> str:
    """One alert of a file."""
    commands = "".join(
        f"          {name}: {quoted(quote_labels(command))}\n"
        for name, command in page_commands(alert).items()
    )
    return (
        f"      - alert: {alert.name}\n"
        f"        expr: {quoted(alert.shipped_expr)}\n"
        f"        for: {alert.wait}\n"
        f"        labels: {{severity: {alert.severity}}}\n"
        "        annotations:\n"
        f"          summary: {quoted(with_names(alert.summary))}\n"
        f"          description: {quoted(with_names(quote_commands(alert.description)))}\n"
        f"{commands}"
        f"          dashboard: {alert.dashboard}\n"
        f"          panel: {quoted(alert.panel)}\n"
        f"          panel_url: {quoted(panel_url(alert))}\n"
        f"          runbook: broker-trio runbook {alert.name}\n"
        f"          runbook_url: {quoted(runbook_url(alert.name))}\n"
        f"          symptoms: broker-trio runbook {SYMPTOMS}\n"
        f"          symptoms_url: {quoted(runbook_url(SYMPTOMS))}\n"
    )


SHELL_WORD: Final = (
    r"""reReplaceAll "'" `'"'"'` | reReplaceAll `(?s)^.*[^\w@%+=:,./-].*$` "'$0'" """
)
"""`shlex.quote` in a Go template. Any client may create a group named `shop|id`."""


def quote_labels(command: str) -> str:
    """Return the template of a command, in which a shell takes each label for one word."""
    return re.sub(
        r"(\{\{ \$labels\.\w+ )\}\}", lambda label: f"{label[1]}| {SHELL_WORD}}}}}", command
    )


def quote_commands(description: str) -> str:
    """Apply `quote_labels` to the command with which a description may end."""
    return re.sub(r"broker-trio .*", lambda command: quote_labels(command[0]), description)


def runbook_url(name: str) -> str:
    """A template that is empty unless Prometheus has the external label `runbooks`, a base URL.

    The playbooks write the URL in its place, or leave the annotation out.
    """
    return "{{ with $externalLabels.runbooks }}{{ . }}" + name + "{{ end }}"


def panel_url(alert: AlertRule) -> str:
    """A template for the link to the alert's panel, empty without the external label `grafana`."""
    path = f"/d/{alert.dashboard}?viewPanel={panel_id(alert.panel)}"
    cluster = "{{ with $labels.cluster }}&var-cluster={{ urlquery . }}{{ end }}"
    return "{{ with $externalLabels.grafana }}{{ . }}" + path + cluster + "{{ end }}"


EXAMPLES: Final = {
    "broker-a": ("node_id", "broker_name", "pair"),
    "billing": ("consumer_group",),
    "orders": ("topic",),
    "DRILL": ("drill",),
    "CLUSTER": ("cluster",),
}
"""What runbooks write for a name, and the labels of an alert that have it, the best first."""
HOST_PROGRAMS: Final = "amtool|df|grep|journalctl|promtool|systemctl|vmstat"
"""Programs whose commands may become `next` if a runbook has no usable `broker-trio` command."""


def page_commands(alert: AlertRule) -> dict[str, str]:
    """Return the annotations `next` and `playbook`: the first commands of the alert's runbook.

    A command that the reader would have to complete is left to the runbook. Raises `ValueError`
    if no command remains for `next`.
    """
    texts = with_names(alert.summary + alert.description)
    labels = {"cluster", *re.findall(r"\$labels\.(\w+)", texts)}
    candidates = commands_of(alert, "broker-trio") + commands_of(alert, HOST_PROGRAMS)
    completed = [text for command in candidates if (text := with_labels(command, labels))]
    if not completed:
        raise ValueError(f"{alert.name} needs a step whose command its labels can complete")
    found = {"next": completed[0]}
    playbooks = commands_of(alert, "ansible-playbook")
    if playbooks and (playbook := with_labels(playbooks[0], labels)):
        found["playbook"] = playbook
    return found


def commands_of(alert: AlertRule, programs: str) -> list[str]:
    """The commands in an alert's steps whose program matches a pattern, in their order."""
    return re.findall(rf"`((?:{programs}) [^`]+)`", " ".join(alert.all_steps))


def with_labels(command: str, known: Container[str]) -> str:
    """Replace a command's example names with `known` labels. Return "" if one has no such label."""
    if any(re.search(rf"\b{word}\b", command) for word in PLACEHOLDERS):
        return ""
    if re.search(r"\bbroker-a/\d", command):  # No label says which replica is meant.
        return ""
    for example, labels in EXAMPLES.items():
        label = next((label for label in labels if label in known), "")
        if re.search(rf"\b{example}\b", command) and not label:
            return ""
        command = re.sub(rf"\b{example}\b", f"{{{{ $labels.{label} }}}}", command)
    return command


def recording_rule(rule: RecordingRule) -> str:
    """One recording rule of a file."""
    return f'      - record: "{rule.name}"\n        expr: {quoted(rule.expr)}\n'
