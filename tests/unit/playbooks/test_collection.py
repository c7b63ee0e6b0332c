"""The collection `broker_trio.cluster`, run without ansible.cfg and outside the checkout.

tests/fleet/test_install_page.py deploys with the one that pip has installed.
"""

import fcntl
import json
import re
import shutil
import sys
from pathlib import Path

import pytest
import yaml

from broker_trio.ops.errors import Failure
from broker_trio.ops.install.collection import COLLECTION_PATH, write_collection
from broker_trio.ops.install.project import copy_project
from tests.unit.playbooks.collection import BOOKS, NO_SSH, mine, name_of, play
from tests.unit.playbooks.playbooks import PLAYBOOKS, ROOT, filters, plugin, tree

pytestmark = pytest.mark.medium


__all__ = ["mine"]  # fixtures

# The other playbooks differ from kill_master only in their name. tests/fleet starts each of them,
# some only in check mode.
DRILLS = [PLAYBOOKS / f"drills/{name}.yml" for name in ("kill_master", "human", "heal")]


@pytest.fixture(scope="module")
def site_packages(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("site-packages")
    write_collection(ROOT, directory / COLLECTION_PATH)
    return directory


def test_no_play_depends_on_ansible_cfg_or_playbook_dir() -> None:
    """A collection has no ansible.cfg, and an operator's own play has another directory."""
    plays = [(path.name, each) for path in BOOKS for each in tree(path) if "hosts" in each]
    needed = {"any_errors_fatal", "gather_facts"}
    assert [(name, each["name"]) for name, each in plays if needed - each.keys()] == []
    files = [*PLAYBOOKS.rglob("*.yml"), *PLAYBOOKS.rglob("*.j2")]
    assert [path.name for path in files if "playbook_dir" in path.read_text()] == []


def test_wheel_has_the_files_of_the_checkouts_collection(site_packages: Path) -> None:
    """The wheel has copies where playbooks/ has links, and must lack none of them."""
    wheel = site_packages / COLLECTION_PATH

    def files(collection: Path) -> list[Path]:
        paths = [path for path in collection.rglob("*") if path.is_file() and path.suffix != ".pyc"]
        return [path.relative_to(collection) for path in paths]

    built = [name for name in files(wheel) if name.parts[0] not in ("grafana", "project")]
    for name in built:
        assert (PLAYBOOKS / name).read_bytes() == (wheel / name).read_bytes(), name
    sources = {(PLAYBOOKS / name).resolve() for name in files(PLAYBOOKS)}
    assert sources - {(PLAYBOOKS / name).resolve() for name in built} == {PLAYBOOKS / "ansible.cfg"}


def test_modules_filters_and_roles_have_their_full_names() -> None:
    """A short name may work from a checkout, and fail when installed."""
    short = re.compile(
        r"(?<!broker_trio\.cluster\.)\brmq_\w+:"
        r"|(?:- role:|_role:\s+\{?name:) (?!\W?broker_trio\.cluster\.).*"
        r"|^ *roles:(?!\s+- role:).*|ansible\.legacy",
        re.MULTILINE,
    )
    files = [*PLAYBOOKS.rglob("*.yml"), *PLAYBOOKS.rglob("*.j2"), *ROOT.glob("inventory/**/*.yml")]
    files.remove(PLAYBOOKS / "meta/runtime.yml")  # Its keys must be the names in the collection.
    assert [(path.name, name) for path in files for name in short.findall(path.read_text())] == []


@pytest.mark.slow
def test_every_playbook_loads_when_installed(site_packages: Path, mine: Path) -> None:
    names = [name_of(path) for path in BOOKS]
    done = play(site_packages, mine, "--syntax-check", *names)
    assert done.returncode == 0, done.stdout


@pytest.mark.slow
@pytest.mark.parametrize("drill", DRILLS, ids=lambda path: path.stem)
def test_installed_drill_runs_until_it_needs_a_host(
    site_packages: Path, mine: Path, drill: Path
) -> None:
    recap = mine.with_name("recap.json")
    words = (name_of(drill), "-e", "pair=broker-a", *NO_SSH)
    done = play(site_packages, mine, *words, BROKER_TRIO_RECAP=str(recap))
    tasks = {task for _, task, _ in json.loads(recap.read_text())["failed"]}
    others = {"heal": "Copy the fault script", "human": "List the drills"}
    first = others.get(drill.stem, "Read the release of the host")
    assert tasks == {first}, done.stdout
    lines = done.stdout.rpartition("as an inventory source\n")[2].splitlines()  # after tls/
    assert (len(lines) < 10, lines[-1].partition(":")[0]) == (True, "ERROR"), done.stdout
    assert f"] {first}: " in done.stdout


@pytest.mark.slow
@pytest.mark.parametrize("name", ["site", "drills.kill_master"])
def test_installed_playbook_respects_the_lock(site_packages: Path, mine: Path, name: str) -> None:
    lock_path = plugin("callback/recap_json.py").lock_path(mine / "hosts.yml")
    with Path(lock_path).open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        done = play(site_packages, mine, f"broker_trio.cluster.{name}", *NO_SSH)
    assert (done.returncode, "another run is changing" in done.stdout) == (3, True), done.stdout


@pytest.mark.slow
def test_restore_drill_runs_while_another_run_has_the_lock(site_packages: Path, mine: Path) -> None:
    lock_path = plugin("callback/recap_json.py").lock_path(mine / "hosts.yml")
    with Path(lock_path).open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        done = play(site_packages, mine, "broker_trio.cluster.restore_drill", *NO_SSH)
    assert "plan: restore the newest backup" in done.stdout, done.stdout


@pytest.mark.slow
def test_callback_enabled_by_name_does_not_lock_itself_out(site_packages: Path, mine: Path) -> None:
    enabled = {"ANSIBLE_CALLBACKS_ENABLED": "broker_trio.cluster.recap_json"}
    done = play(site_packages, mine, "broker_trio.cluster.drills.heal", *NO_SSH, **enabled)
    assert "UNREACHABLE" in done.stdout, done.stdout


@pytest.mark.slow
@pytest.mark.parametrize("ignored", [True, False])
def test_recap_lists_an_unreachable_host_as_failed_only_if_it_ends_the_play(
    site_packages: Path, mine: Path, ignored: bool
) -> None:
    task = {"name": "Ping", "ansible.builtin.ping": {}, "ignore_unreachable": ignored}
    own = {"hosts": "ns1", "gather_facts": False, "tasks": [task]}
    mine.with_name("own.yml").write_text(yaml.safe_dump([own]))
    path = mine.with_name("recap.json")
    enabled = {"ANSIBLE_CALLBACKS_ENABLED": "broker_trio.cluster.recap_json"}
    play(site_packages, mine, "own.yml", *NO_SSH, BROKER_TRIO_RECAP=str(path), **enabled)
    recap = json.loads(path.read_text())
    assert [row[:2] for row in recap["unreachable"]] == [["ns1", "Ping"]]
    assert [row[:2] for row in recap["failed"]] == ([] if ignored else [["ns1", "Ping"]])


@pytest.mark.slow
def test_destroy_command_of_the_scaling_page_passes_its_safety_check(
    site_packages: Path, mine: Path
) -> None:
    page = (ROOT / "docs/operating/scaling.md").read_text()
    (command,) = re.findall(r"broker_trio\.cluster\.destroy .*", page)
    done = play(site_packages, mine, *command.split(), "--check", *NO_SSH)
    assert "plan: destroy orders-prod on broker-b0, broker-b1;" in done.stdout, done.stdout


def test_playbooks_and_drills_enable_the_same_callbacks() -> None:
    def enabled(directory: Path) -> dict[str, str]:
        paths = directory.glob("callback_plugins/*.py")
        return {path.stem: path.read_text() for path in paths}

    ours = {path.stem for path in PLAYBOOKS.glob("plugins/callback/*.py")}
    assert enabled(PLAYBOOKS).keys() == ours - {"progress"} | {"default"}  # which is progress
    assert enabled(PLAYBOOKS / "drills") == enabled(PLAYBOOKS)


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
    cache = filters().bundle_cache_directory
    assert cache(["--python=3.12"]) == cache(["--python=3.12"]) != cache([])


@pytest.mark.slow
def test_own_play_uses_roles_modules_and_data_of_the_collection(
    site_packages: Path, mine: Path
) -> None:
    out = mine.with_name("out")
    local_path = "'.drills' | broker_trio.cluster.operator_path"
    content = "{{ [nameserver_addresses, prometheus_rules[0], " + local_path + "] | to_json }}"
    tasks = [
        {"import_role": {"name": "broker_trio.cluster.prometheus"}, "when": False},
        {"include_role": {"name": "broker_trio.cluster.runtime", "tasks_from": "service"}},
        {"copy": {"content": content, "dest": str(out)}, "check_mode": False},
    ]
    local = {
        "ansible_connection": "local", "ansible_python_interpreter": sys.executable,
        "runtime_root": str(mine.with_name("opt")), "runtime_release": "0.13.0-0a",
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
    assert rules == str(site_packages / COLLECTION_PATH / "grafana/rules/backups.yml")
    assert drills == str(mine.with_name(".drills"))
    assert "PRIVATE KEY-----\n" not in done.stdout


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "text", "problem"),
    [
        ("more.yml", "brokers:\n  hosts: [\n", "more.yml could not be parsed"),
        ("more.yml", "brokers:\n  hosts:\n    a0: {}\n    a0: {}\n", "more.yml has a0 twice"),
        ("group_vars/all/more.yml", "a: 1\nb:\xa02\nc: 3\n", "it has a no-break space"),
        ("shop.secret", "word\n", "shop.secret was taken for a list of hosts"),
    ],
)
@pytest.mark.parametrize("playbook", ["preflight", "drills.kill_master"])
def test_misread_inventory_ends_the_run_before_any_task(
    site_packages: Path, mine: Path, name: str, text: str, problem: str, playbook: str
) -> None:
    (mine / name).write_text(text)
    done = play(site_packages, mine, f"broker_trio.cluster.{playbook}", *NO_SSH)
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
    assert re.search(
        r"is not one of sync, async\n *group all: unknown variable broker_flsh", done.stdout
    )
