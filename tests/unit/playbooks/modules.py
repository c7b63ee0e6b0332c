"""Runs the modules of playbooks/plugins/modules without Ansible, against responses from a table."""

import sys
from typing import Any
from unittest import mock

import pytest

from tests.unit.cli.live import Live
from tests.unit.playbooks.playbooks import Ended, FakeModule, plugin

NS = ["10.0.0.1:9876", "10.0.0.2:9876"]


class Played(FakeModule):
    """An AnsibleModule whose programs respond from a table; what they were asked is in `asked`."""

    def __init__(
        self, responses: dict[str, tuple[int, str, str]], *, check_mode: bool = False, **params: Any
    ) -> None:
        program = {"program": sys.executable, "nameservers": NS}  # it must exist, and is never run
        self.params = {**program, **params}
        self.results, self.check_mode, self.asked = responses, check_mode, list[str]()

    def run_command(self, command: list[str], data: str | None = None) -> tuple[int, str, str]:
        self.asked.append(" ".join(command[1:]).partition(" -n ")[0])
        assert command[-3:] == ["-n", ";".join(self.params["nameservers"]), "--json"]
        return self.results.get(self.asked[-1], (0, "{}", ""))


class OnCluster(Played):
    """A module whose commands really run, against this cluster."""

    def __init__(self, cluster: Live, **params: Any) -> None:
        super().__init__({}, **params)
        self.cluster = cluster

    def run_command(self, command: list[str], data: str | None = None) -> tuple[int, str, str]:
        result = self.cluster.run(*command[1:-3], "--json", stdin=data, code=None)
        return result.exit_code, result.stdout, result.stderr


def holdings_of(broker: str, *abandon: str) -> dict[str, Any]:
    """The parameters with which decommission.yml has rmq_command count a pair's messages."""
    return {"words": ["cluster", "holdings", broker], "options": {"abandon": list(abandon)}}


def run(name: str, played: FakeModule, **fakes: Any) -> dict[str, Any]:
    """Run a fresh copy of a module and return its response. `fakes` replace its global names."""
    module = plugin(f"modules/{name}.py")

    def with_defaults(argument_spec: dict[str, Any], **_: Any) -> FakeModule:
        for option, spec in argument_spec.items():
            played.params.setdefault(option, spec.get("default"))
        return played

    fakes["AnsibleModule"] = with_defaults
    with mock.patch.multiple(module, **fakes), pytest.raises(Ended):
        module.main()
    return played.result
