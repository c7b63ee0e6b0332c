"""The role `common` behaves as tasks of the role or playbook that uses it."""

import hashlib
import re

import pytest
from ansible.playbook.play import Play

from tests.unit.playbooks.playbooks import OURS, PLAYBOOKS, ROOT, plugin, tree
from tests.unit.playbooks.rendered import Rendered

RELEASE = "0.13.0-0a"


@pytest.fixture(scope="module")
def example() -> Rendered:
    return Rendered(ROOT / "inventory/example")


def list_tasks(play: Play) -> list:
    return [task for block in play.compile() for task in block.get_tasks()]


def test_shared_task_is_named_after_the_role_that_uses_it(example: Rendered) -> None:
    _, task = example.role("grpc_proxy")
    name = plugin("plugin_utils/task_names.py").name_task(task)
    assert name == "broker_trio.cluster.grpc_proxy : Fail if preflight has not run"


def test_import_in_a_playbook_keeps_its_variables_and_names_no_role(example: Rendered) -> None:
    role = {"name": "broker_trio.cluster.common", "tasks_from": "secret_files.yml"}
    steps = [{"import_role": role, "vars": {"secrets_moment": "restarted"}}, {"ping": {}}]
    data = {"hosts": "all", "vars": {"secrets_moment": "renew"}, "tasks": steps}
    play = Play.load(data, example.variables, example.loader)
    shared, later = (task for task in list_tasks(play) if not task.implicit)
    moments = [
        example.variables.get_vars(play=play, task=task)["secrets_moment"]
        for task in (shared, later)
    ]
    assert moments == ["restarted", "renew"]
    name = plugin("plugin_utils/task_names.py").name_task(shared)
    assert name == "Write secrets and certificates"


@pytest.mark.parametrize("role", OURS)
def test_end_role_is_not_cut_short_by_an_imported_role(role: str) -> None:
    """Ansible skips only to the next end of any role, and would run the tasks after that."""
    directory = PLAYBOOKS / "roles" / role / "tasks"
    stages = [task.get("ansible.builtin.import_tasks") for task in tree(directory / "main.yml")]
    text = "".join((directory / stage).read_text() for stage in stages if stage)
    assert "import_role" not in text.partition("meta: end_role")[2]


@pytest.mark.medium
def test_check_mode_hashes_each_file_by_its_own_text(example: Rendered) -> None:
    paths, texts, hashes = example.say(
        "broker-a0",
        "broker",
        "[broker_paths, broker_texts, broker_hashes]",
        broker_each=example.brokers("broker-a0")[0],
        wanted_release=RELEASE,
        ansible_check_mode=True,
    )
    assert hashes == {paths[name]: sha256(text) for name, text in texts.items()}


def test_check_mode_hashes_the_files_of_a_shared_server(example: Rendered) -> None:
    (task,) = tree(PLAYBOOKS / "roles/common/tasks/server_service.yml")
    (step,) = task["broker_trio.cluster.rmq_files"]["apply"]
    expression = step["hashes"].removeprefix("{{").removesuffix("}}")
    texts, hashes = example.say(
        "ns1",
        "grpc_proxy",
        f"[common_server_texts, {expression}]",
        wanted_release=RELEASE,
        ansible_check_mode=True,
    )
    without_list, found = re.subn(
        r"(?s)\nnameservers = \[.*?\n]", "\nnameservers = []", texts["settings"]
    )
    assert found == 1  # The server takes that list while it runs.
    assert hashes == {
        "/etc/systemd/system/broker-trio-proxy.service": sha256(texts["unit"]),
        "/etc/broker-trio/proxy/proxy.toml": sha256(without_list),
    }


def sha256(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()
