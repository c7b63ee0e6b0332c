"""A label in an alert's command is one word for the shell, whatever a client has called a group."""

import json
import re
import shlex
import subprocess
from pathlib import Path

import pytest

from tests.interop.monitored import binary
from tests.unit.grafana.rule_cases import shipped_annotations

LABEL = re.compile(r"\{\{ \$labels\.(\w+).*?\}\}")


def list_commands() -> list[str]:
    """The templates of all commands with a label, in any annotation."""
    found = set()
    for annotations in shipped_annotations().values():
        for name, text in annotations.items():
            starts = "^" if name in {"next", "playbook"} else "broker-trio |ansible-playbook "
            found |= set(filter(LABEL.search, re.findall(f"(?:{starts}).*", text)))
    return sorted(found)


@pytest.mark.medium
@pytest.mark.parametrize("value", ["billing", "%DLQ%a-b", "shop|id", "a b; $(id) 'c' `id` $0"])
def test_prometheus_quotes_labels_as_a_shell_needs_it(value: str, tmp_path: Path) -> None:
    commands = {f"c{number}": text for number, text in enumerate(list_commands())}
    assert any(text.startswith("broker-trio group why") for text in commands.values())
    labels = dict.fromkeys(LABEL.findall(" ".join(commands.values())), value)
    subject = "subject{" + ",".join(f"{name}={json.dumps(value)}" for name in labels) + "}"
    expected = {name: LABEL.sub(shlex.quote(value), text) for name, text in commands.items()}
    alert = {"exp_labels": labels, "exp_annotations": expected}
    test = {
        "interval": "1m",
        "input_series": [{"series": subject, "values": "1"}],
        "alert_rule_test": [{"alertname": "A", "eval_time": "0m", "exp_alerts": [alert]}],
    }
    rule = {"alert": "A", "expr": "subject", "annotations": commands}
    (tmp_path / "rules.yml").write_text(json.dumps({"groups": [{"name": "g", "rules": [rule]}]}))
    (tmp_path / "cases.yml").write_text(json.dumps({"rule_files": ["rules.yml"], "tests": [test]}))
    subprocess.run([binary("promtool"), "test", "rules", tmp_path / "cases.yml"], check=True)
