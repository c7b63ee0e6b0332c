"""Requests to the cluster's own servers avoid the environment's HTTP proxy; downloads use it."""

from collections.abc import Iterator
from typing import Any

import pytest

from playbooks.plugins.module_utils.rmq_system import unit_no_proxy
from tests.unit.playbooks.playbooks import PLAYBOOKS, ROOT, tree
from tests.unit.playbooks.rendered import Rendered

OF_THE_OPERATOR = ("{{ drill_grafana", "{{ alertmanager_url", "{{ grafana_key_url")


def arguments_in(node: Any, module: str) -> Iterator[dict[str, Any]]:
    if isinstance(node, dict) and module in node:
        yield node[module]
    elif isinstance(node, dict | list):
        for child in node.values() if isinstance(node, dict) else node:
            yield from arguments_in(child, module)


def calls_of(module: str) -> list[dict[str, Any]]:
    files = [path for path in PLAYBOOKS.rglob("*.yml") if module in path.read_text()]
    calls = list(arguments_in([tree(path) for path in files], module))
    assert calls
    return calls


@pytest.mark.parametrize(
    ("module", "default"),
    [("ansible.builtin.uri", True), ("broker_trio.cluster.rmq_silence", False)],
)
def test_no_task_asks_the_proxy_for_a_server_of_the_cluster(module: str, default: bool) -> None:
    proxied = [call["url"] for call in calls_of(module) if call.get("use_proxy", default)]
    assert [url for url in proxied if not url.startswith(OF_THE_OPERATOR)] == []


def test_downloads_use_the_proxy() -> None:
    assert [call for call in calls_of("ansible.builtin.get_url") if "use_proxy" in call] == []


def test_only_modules_for_the_operators_servers_can_use_a_proxy() -> None:
    clients = ("open_url", "fetch_url", "urllib.request", "curl ", "wget ")
    files = [path for kind in ("py", "sh", "j2") for path in PLAYBOOKS.rglob(f"*.{kind}")]
    found = {path.name for path in files if any(each in path.read_text() for each in clients)}
    assert found == {"rmq_grafana.py", "rmq_silence.py"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("environment", "kept"),
    [("LANG=C", ""), ("no_proxy=a", ",a"), ("NO_PROXY=$'*.b, c'\nno_proxy=a", ",*.b, c")],
)
def test_grafana_queries_prometheus_directly(environment: str, kept: str) -> None:
    facts = {"monitor1": {"no_proxy": unit_no_proxy(environment)}}
    hosts = Rendered(ROOT / "inventory/example", facts=facts)
    text = hosts.say("monitor1", "grafana", "lookup('template', 'drop-in.conf.j2')")
    assert f'\nEnvironment="NO_PROXY=10.20.0.31{kept}"\n' in text
