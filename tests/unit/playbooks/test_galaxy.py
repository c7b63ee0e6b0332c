"""The collection as ansible-galaxy installs it from the repository."""

import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from broker_trio import __version__
from broker_trio.ops.install.collection import COLLECTION_PATH, write_collection
from tests.unit.playbooks.collection import BOOKS, NO_SSH, mine, name_of, play
from tests.unit.playbooks.playbooks import PLAYBOOKS, ROOT, tree

__all__ = ["mine"]


@pytest.fixture(scope="module")
def collections(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Where the manual's command has installed it, from a repository that is gone since."""
    repository = tmp_path_factory.mktemp("repository")
    for name in ("playbooks", ".collections", "inventory/example"):
        shutil.copytree(ROOT / name, repository / name, symlinks=True)
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com"]
    for words in ("init", "add .", "commit --no-gpg-sign -m Add", "branch release"):
        subprocess.run([*git, *words.split()], cwd=repository, check=True, capture_output=True)

    page = (ROOT / "docs/operating/playbooks.md").read_text()
    (command,) = re.findall(r"(?m)^ansible-galaxy .*", page)
    command = command.replace("REF", "release").replace("URL", repository.as_uri())
    program, *arguments = shlex.split(command)
    home = tmp_path_factory.mktemp("ansible")
    environment = {k: v for k, v in os.environ.items() if not k.startswith("ANSIBLE_")}
    done = subprocess.run(
        [Path(sys.executable).with_name(program), *arguments],
        cwd=home, env=environment | {"ANSIBLE_HOME": str(home), "LC_ALL": "C.UTF-8"},
        stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert f"cluster:{__version__} was installed successfully" in done.stdout, done.stderr
    shutil.rmtree(repository)
    return home / "collections"


def test_collection_has_the_version_of_the_package() -> None:
    assert __version__ == tree(PLAYBOOKS / "galaxy.yml")["version"]


@pytest.mark.slow
def test_every_playbook_loads(collections: Path, mine: Path) -> None:
    done = play(collections, mine, "--syntax-check", *map(name_of, BOOKS))
    assert done.returncode == 0, done.stdout
    assert len(BOOKS) == done.stdout.count(f"playbook: {collections}/")


@pytest.mark.slow
def test_preflight_lacks_only_the_hosts(collections: Path, mine: Path) -> None:
    done = play(collections, mine, "broker_trio.cluster.preflight", *NO_SSH)
    assert (done.returncode, "cannot gather facts" in done.stdout) == (2, True), done.stdout
    assert "no alert rules" not in done.stdout


@pytest.mark.slow
def test_alert_rules_come_from_the_wheel(collections: Path, mine: Path) -> None:
    site_packages = mine.with_name("site-packages")
    write_collection(ROOT, site_packages / COLLECTION_PATH)
    (site_packages / "broker_trio").symlink_to(ROOT / "broker_trio")
    checks = [
        f"prometheus_rules[0] == '{site_packages / COLLECTION_PATH}/grafana/rules/backups.yml'",
        f"'.drills' | broker_trio.cluster.operator_path == '{mine.parent}/.drills'",
        f"('x' | broker_trio.cluster.role_template_path('base')).startswith('{collections}')",
        "nameserver_addresses[0] == '10.20.0.11:9876'",
    ]
    roles = [
        "broker_trio.cluster.variables",
        {"role": "broker_trio.cluster.prometheus", "when": False},
    ]
    tasks = [{"assert": {"that": checks}}]
    own = {"hosts": "ns1", "gather_facts": False, "roles": roles, "tasks": tasks}
    mine.with_name("own.yml").write_text(yaml.safe_dump([own]))
    done = play(collections, mine, "own.yml", *NO_SSH, PYTHONPATH=str(site_packages))
    assert (done.returncode, "All assertions passed" in done.stdout) == (0, True), done.stdout


@pytest.mark.slow
@pytest.mark.parametrize("playbook", ["site", "drills.kill_master"])
@pytest.mark.parametrize(
    ("file", "text", "cause"),
    [
        ("broker_trio/__init__.py", '__version__ = "0.13.0"', "has version 0.13.0"),
        ("sitecustomize.py", "import sys; sys.modules['broker_trio'] = None", "Python has none"),
    ],
    ids=["other version", "missing"],
)
def test_wrong_package_ends_the_run_with_one_message(
    collections: Path, mine: Path, playbook: str, file: str, text: str, cause: str
) -> None:
    packages = mine.with_name("packages")
    (packages / file).parent.mkdir(parents=True)
    (packages / file).write_text(text)
    name = f"broker_trio.cluster.{playbook}"
    done = play(collections, mine / "hosts.yml", name, *NO_SSH, PYTHONPATH=str(packages))
    output = " ".join(done.stdout.split())
    assert (done.returncode, output.count(cause), "TASK" in output) == (2, 1, False), done.stdout
    assert f"pip install 'broker-trio[ops] @ git+URL@v{__version__}'" in output
