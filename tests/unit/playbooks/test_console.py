"""What the playbooks write for the web console, and what they refuse, without any host."""

import hashlib
import shutil
import tomllib
from pathlib import Path

import pytest
import yaml

from broker_trio.console.config import ConsoleConfig, check
from broker_trio.model.settings.load import load
from broker_trio.ops.security.inventory import secure_inventory
from playbooks.plugins.plugin_utils.rmq_inventory.shipped_yaml import parse_yaml
from tests.unit.playbooks.playbooks import PLAYBOOKS, ROOT, filters, inventory_module, plugin, tree
from tests.unit.playbooks.rendered import Rendered, with_variables

pytestmark = pytest.mark.medium


OWN_HOST = (
    "consoles:\n  hosts:\n    web: {ansible_host: 10.20.0.41, console_names: [mq.example.org]}\n"
)
RELEASE = "0.13.0-0a"
f = filters()


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The example, with a second console on a host of its own."""
    mine = shutil.copytree(ROOT / "inventory/example", tmp_path_factory.mktemp("console") / "mine")
    secure_inventory(mine)
    (mine / "web.yml").write_text(OWN_HOST)
    return mine


@pytest.fixture(scope="module")
def hosts(directory: Path) -> Rendered:
    return Rendered(directory)


def test_the_console_accepts_its_settings(hosts: Rendered) -> None:
    texts = hosts.say("web", "console", "common_server_texts", wanted_release=RELEASE)
    unit, text = texts["unit"], texts["settings"]
    config = load(ConsoleConfig, text, {}, check)
    assert (config.listen, len(config.nameservers)) == ("10.20.0.41:9880", 3)
    assert "enforcing" == config.auth.mode == config.tls.mode
    assert {"web", "mq.example.org"} <= set(config.hosts)
    assert f"\nExecStart=/opt/broker-trio/{RELEASE}/bin/broker-trio console --config " in unit
    assert hosts.say("web", "console", "console_server.url") == "https://10.20.0.41:9880"


def test_the_console_of_an_open_cluster_needs_no_certificate(
    directory: Path, tmp_path: Path
) -> None:
    hosts = with_variables(directory, tmp_path, "[all:vars]\nallow_insecure_listen=true\n")
    text = hosts.say("web", "console", "common_server_texts.settings", wanted_release=RELEASE)
    assert load(ConsoleConfig, text, {}, check).allow_insecure_listen
    assert not {"auth", "tls"} & set(tomllib.loads(text))
    assert hosts.say("web", "console", "console_server.url").startswith("http://")


def annotations_of(hosts: Rendered, *, is_exported: bool) -> dict[str, dict[str, str]]:
    """Of the rules that our Prometheus gets, or an existing one, by alert."""
    if is_exported:
        destination = {"folder": "", "owner": "", "group": ""}
        expression = "hostvars | broker_trio.cluster.export_files(groups, place, {})"
        files = hosts.say("ns1", "prometheus", expression, place=destination)
    else:
        files = hosts.say("monitor1", "prometheus", "prometheus_files")
    trees = [parse_yaml(each["content"]) for each in files if "/rules" in each["path"]]
    rules = [rule for found in trees for group in found["groups"] for rule in group["rules"]]
    return {e["alert"]: e["annotations"] for e in rules if "alert" in e}


@pytest.mark.parametrize("is_exported", [False, True])
@pytest.mark.parametrize(
    ("variables", "base"),
    [
        ("", "https://10.20.0.31:9880/runbooks/"),
        ("allow_insecure_listen=true", "http://10.20.0.31:9880/runbooks/"),
        (
            "console_names=['mq.example', 'b']\nconsole_port=8443",
            "https://mq.example:8443/runbooks/",
        ),
        ("prometheus_runbooks='https://wiki.example/?q=a: #'", "https://wiki.example/?q=a: #"),
    ],
)
def test_alerts_link_to_the_first_console_unless_the_inventory_names_a_url(
    directory: Path, tmp_path: Path, variables: str, base: str, *, is_exported: bool
) -> None:
    hosts = with_variables(directory, tmp_path, f"[all:vars]\n{variables}\n")
    alerts = annotations_of(hosts, is_exported=is_exported)
    assert "BrokerMasterDown" in alerts
    for name, annotations in alerts.items():
        assert annotations["runbook_url"] == base + name
        assert annotations["symptoms_url"] == base + "Symptoms"


@pytest.mark.parametrize("is_exported", [False, True])
def test_without_a_console_no_alert_has_a_link(tmp_path: Path, *, is_exported: bool) -> None:
    mine = shutil.copytree(ROOT / "inventory/example", tmp_path / "mine")
    secure_inventory(mine)
    groups = tree(mine / "hosts.yml")
    del groups["consoles"]
    (mine / "hosts.yml").write_text(yaml.safe_dump(groups))
    alerts = annotations_of(Rendered(mine), is_exported=is_exported)
    names = {name for annotations in alerts.values() for name in annotations}
    assert names & {"runbook_url", "symptoms_url", "symptoms"} == {"symptoms"}


def test_the_firewall_admits_operators_and_clients_to_the_console(tmp_path: Path) -> None:
    mine = shutil.copytree(ROOT / "inventory/example", tmp_path / "mine")
    (mine / "web.yml").write_text(OWN_HOST)
    (mine / "host_vars").mkdir(exist_ok=True)
    networks = "base_client_networks: [10.30.0.0/16]\nbase_operator_networks: [10.40.0.0/24]\n"
    (mine / "host_vars/web.yml").write_text(networks)
    template = PLAYBOOKS / "roles/base/templates/firewall.nft.j2"
    table = Rendered(mine).say("web", "base", f"lookup('template', '{template}')")
    admitted = plugin("module_utils/rmq_system.py").admitted
    found = admitted(table, hashlib.sha256(table.encode()).hexdigest())
    assert {"10.30.0.0/16", "10.40.0.0/24"} <= set(found["9880"])


def test_a_console_gets_a_certificate_for_its_names_but_no_secret(hosts: Rendered) -> None:
    (play,) = tree(PLAYBOOKS / "consoles.yml")
    (task,) = tree(PLAYBOOKS / "roles/common/tasks/secret_files.yml")
    files = hosts.say(
        "web", "runtime", task["broker_trio.cluster.rmq_files"]["files"].strip("{}"),
        secrets_moment=play["vars"]["secrets_moment"],
    )  # fmt: skip
    assert [Path(one["path"]).name for one in files] == ["ca.pem", "server.pem"]
    variables = {"inventory_hostname": "web", "group_names": ["consoles"], "console_names": ["mq"]}
    assert inventory_module("security.files").names_of(variables) == ["web", "mq"]


def test_firewalls_admit_the_console_and_its_visitors(hosts: Rendered) -> None:
    assert "10.20.0.41" in hosts.say("broker-a0", "base", "base_allowed.v4")
    rules = hosts.say("web", "base", "base_firewall_files[0].content").splitlines()
    assert any("{ 9880 }" in line and "10.30.0.0/16" in line for line in rules)
    assert 9880 not in hosts.say("ns1", "base", "base_ports")


@pytest.mark.parametrize(
    ("line", "problem"),
    [
        ("ns1", None),
        ("ns1 console_port=9878", "ns1: console_port 9878 is a port of a server"),
        ("web console_port=high", "web: console_port: "),
        ("web console_names=https://mq", "web: console_names: 'https://mq' is not a name"),
    ],
)
def test_preflight_names_a_mistake(
    directory: Path, tmp_path: Path, line: str, problem: str
) -> None:
    hosts = with_variables(directory, tmp_path, f"[consoles]\n{line}\n")
    found = hosts.say("ns1", "base", "hostvars | broker_trio.cluster.cluster_problems(groups, {})")
    assert [True] * bool(problem) == [text.startswith(problem) for text in found], found


def test_a_running_console_does_not_take_its_own_port(monkeypatch: pytest.MonkeyPatch) -> None:
    module = plugin("modules/rmq_host.py")
    monkeypatch.setattr(
        module, "listeners", lambda: {9880: "broker-trio-console.service", 80: "nginx.service"}
    )
    monkeypatch.setattr(module, "owner_of", str)
    assert module.taken([80, 9880]) == {"80": "nginx.service"}


def test_only_a_rotation_of_the_ca_needs_the_consoles() -> None:
    groups = {"nameservers": [], "brokers": [], "consoles": ["web"]}
    assert f.rotation_problems({"web": {}}, groups, [], "inner") == []
    assert "--limit leaves out web" in f.rotation_problems({"web": {}}, groups, [], "ca")[0]
    assert (
        "first run ansible-playbook -i INVENTORY broker_trio.cluster.site"
        in f.rotation_problems({"web": {}}, groups, ["web"], "ca")[0]
    )


def test_results_of_earlier_plays_are_not_unknown_variables(directory: Path) -> None:
    facts = {
        "python": "3.11", "systemd": 252, "asked_at": 0, "volumes": {},
        "has_address": True,
    }  # fmt: skip
    hosts = Rendered(directory, facts={"web": facts})
    hosts.variables.set_nonpersistent_facts("ns1", {"base_effect": {}})  # site.yml registers it
    tasks = tree(PLAYBOOKS / "tasks/stateless/check_host.yml")
    (task,) = [one for one in tasks if one["name"] == "Fail if there are problems"]
    given = {"host_tls_problems": [], "wanted_release": RELEASE}
    assert hosts.say("web", "base", task["vars"]["problems_here"].strip("{}"), **given) == []
