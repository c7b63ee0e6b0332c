"""The collection `broker_trio.cluster`, run without ansible.cfg and outside the checkout.

tests/fleet/test_install_page.py deploys with the one that pip has installed.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from broker_trio.ops.errors import Failure
from broker_trio.ops.install.collection import PLACE, write_collection
from broker_trio.ops.install.project import copy_project
from broker_trio.ops.security.inventory import secure_inventory
from tests.unit.ops.playbooks import PLAYBOOKS, ROOT, filters, tree

BOOKS = sorted([*PLAYBOOKS.glob("*.yml"), *PLAYBOOKS.glob("drills/*.yml")])
NO_SSH = ("-e", "ansible_ssh_executable=/bin/false")


@pytest.fixture(scope="module")
def site_packages(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("site-packages")
    write_collection(ROOT, folder / PLACE, "0.8.0", editable=False)
    return folder


@pytest.fixture
def mine(tmp_path: Path) -> Path:
    """An inventory as released, with its CA in tls/."""
    shutil.copytree(ROOT / "inventory/example", tmp_path / "mine")
    secure_inventory(tmp_path / "mine")
    return tmp_path / "mine"


def play(
    site_packages: Path, inventory: Path, *words: str, **variables: str
) -> subprocess.CompletedProcess[str]:
    environment = {k: v for k, v in os.environ.items() if not k.startswith("ANSIBLE_")}
    environment |= {"ANSIBLE_COLLECTIONS_PATH": str(site_packages), "LC_ALL": "C.UTF-8"}
    return subprocess.run(
        [Path(sys.executable).with_name("ansible-playbook"), "-i", inventory, *words],
        cwd=inventory.parent, env=environment | variables, stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False,
    )  # fmt: skip


def test_no_play_depends_on_ansible_cfg_or_playbook_dir() -> None:
    """A collection has no ansible.cfg, and an operator's own play has another directory."""
    plays = [(path.name, each) for path in BOOKS for each in tree(path) if "hosts" in each]
    needed = {"any_errors_fatal", "gather_facts"}
    assert [(name, each["name"]) for name, each in plays if needed - each.keys()] == []
    files = [*PLAYBOOKS.rglob("*.yml"), *PLAYBOOKS.rglob("*.j2")]
    assert [path.name for path in files if "playbook_dir" in path.read_text()] == []


@pytest.mark.parametrize("editable", [False, True])
def test_every_playbook_has_a_name_in_the_collection(editable: bool, tmp_path: Path) -> None:
    write_collection(ROOT, tmp_path, "0.8.0", editable=editable)
    for path in BOOKS:
        named = tmp_path / "playbooks" / path.relative_to(PLAYBOOKS)
        imported = named.parent / tree(named)[0]["ansible.builtin.import_playbook"]
        assert imported.read_text() == path.read_text()
        assert imported.resolve().is_relative_to(ROOT if editable else tmp_path)


def test_installed_package_has_the_same_sources_as_the_checkout(
    site_packages: Path, tmp_path: Path
) -> None:
    """So both build the same release."""

    def files(project: Path, name: str) -> set[Path]:
        copy = copy_project(project, tmp_path / name)
        return {path.relative_to(copy) for path in copy.rglob("*")}

    with pytest.raises(Failure, match=r"neither pyproject\.toml nor our collection"):
        copy_project(tmp_path, tmp_path / "none")
    excluded = shutil.ignore_patterns("*.[ch]", "build_hook.py", "__pycache__")
    shutil.copytree(ROOT / "broker_trio", site_packages / "broker_trio", ignore=excluded)
    assert files(ROOT, "checkout") == files(site_packages, "installed")


def test_failed_build_is_reported_with_its_cause() -> None:
    problem = filters().bundle_facts("", "no such index")["problem"]
    assert problem.startswith("the bundle could not be built: no such index; ")


def test_other_options_get_another_bundle() -> None:
    cache = filters().bundle_cache
    assert cache(["--python=3.12"]) == cache(["--python=3.12"]) != cache([])


@pytest.mark.slow
def test_own_play_uses_roles_modules_and_data_of_the_collection(
    site_packages: Path, mine: Path
) -> None:
    out = mine.with_name("out")
    content = "{{ [nameserver_addresses, prometheus_rules[0], '.drills' | bt_local] | to_json }}"
    tasks = [
        {"import_role": {"name": "broker_trio.cluster.prometheus"}, "when": False},
        {"include_role": {"name": "broker_trio.cluster.runtime", "tasks_from": "service"}},
        {"copy": {"content": content, "dest": str(out)}, "check_mode": False},
    ]
    local = {
        "ansible_connection": "local", "ansible_python_interpreter": sys.executable,
        "runtime_root": str(mine.with_name("opt")), "runtime_release": "0.8.0-0a",
        "host_now": {"facts": {"units": {}}},
    }  # fmt: skip
    own = {"hosts": "ns1", "gather_facts": False, "vars": local, "tasks": tasks}
    book = [
        {"import_playbook": "broker_trio.cluster.preflight", "when": False},
        own | {"roles": ["broker_trio.cluster.variables"]},
    ]
    mine.with_name("own.yml").write_text(yaml.safe_dump(book))
    progress = {"ANSIBLE_STDOUT_CALLBACK": "broker_trio.cluster.progress"}
    done = play(site_packages, mine, "own.yml", "--check", "--limit=ns1", *NO_SSH, **progress)
    assert done.returncode == 0, done.stdout
    nameservers, rules, drills = yaml.safe_load(out.read_text())
    assert nameservers[0] == "10.20.0.11:9876"
    assert rules == str(site_packages / PLACE / "grafana/rules/brokers.yml")
    assert drills == str(mine.with_name(".drills"))
    assert "PRIVATE KEY-----\n" not in done.stdout


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "text", "problem"),
    [
        ("more.yml", "brokers:\n  hosts: [\n", "more.yml could not be parsed"),
        ("more.yml", "brokers:\n  hosts:\n    a0: {}\n    a0: {}\n", "more.yml has a0 twice"),
        ("shop.secret", "word\n", "shop.secret was taken for a list of hosts"),
    ],
)
def test_misread_inventory_ends_the_run_before_any_task(
    site_packages: Path, mine: Path, name: str, text: str, problem: str
) -> None:
    (mine / name).write_text(text)
    done = play(site_packages, mine, "broker_trio.cluster.preflight", *NO_SSH)
    assert (done.returncode, "TASK" in done.stdout) == (2, False), done.stdout
    assert problem in " ".join(done.stdout.split())


@pytest.mark.slow
def test_no_bundle_is_built_for_hosts_that_cannot_be_read(site_packages: Path, mine: Path) -> None:
    cache = mine.with_name("cache")
    done = play(site_packages, mine, "broker_trio.cluster.site", *NO_SSH, XDG_CACHE_HOME=str(cache))
    assert (done.returncode, "cannot gather facts" in done.stdout) == (2, True), done.stdout
    assert "runtime_bundle" not in done.stdout
    assert not cache.exists()


@pytest.mark.slow
@pytest.mark.parametrize("callback", ["default", "broker_trio.cluster.progress"])
def test_each_problem_of_preflight_has_its_own_line(
    site_packages: Path, mine: Path, callback: str
) -> None:
    words = ("broker_trio.cluster.preflight", "-e", "broker_mode=snyc broker_flsh=1", *NO_SSH)
    done = play(site_packages, mine, *words, ANSIBLE_STDOUT_CALLBACK=callback)
    assert done.returncode == 2, done.stdout
    assert re.search(r"; write sync\n *group all: unknown variable broker_flsh", done.stdout)
