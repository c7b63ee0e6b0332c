"""The filters' names: today's in our files, and those of 0.9.0 in operators' plays."""

import hashlib
import re
from pathlib import Path

import pytest
import yaml

from broker_trio.ops.install.collection import COLLECTION_PATH, write_collection
from tests.unit.playbooks.collection import play
from tests.unit.playbooks.playbooks import PLAYBOOKS, ROOT, filters, tree

OLD_NAMES = sorted(tree(PLAYBOOKS / "meta/runtime.yml")["plugin_routing"]["filter"])


def test_no_name_of_0_9_0_has_lost_its_redirect() -> None:
    digest = hashlib.sha256(" ".join(OLD_NAMES).encode()).hexdigest()
    assert (len(OLD_NAMES), digest[:16]) == (146, "166cfe445c1d3362")


def test_playbooks_use_only_todays_full_names() -> None:
    """Ansible notices a wrong name only when it evaluates that expression."""
    files = [*PLAYBOOKS.rglob("*.yml"), *PLAYBOOKS.rglob("*.j2"), *ROOT.glob("inventory/**/*.yml")]
    text = "\n".join(path.read_text() for path in files if path.name != "runtime.yml")
    names = vars(filters()).keys()
    assert re.findall(r"\bbt_\w+", text) == []
    assert set(re.findall(r"(?:\|\s*|map\(')broker_trio\.cluster\.(\w+)", text)) - names == set()
    assert set(re.findall(r"(?:\| |map\(')(\w+)", text)) & names == set()


@pytest.mark.slow
def test_names_of_0_9_0_work_in_full_and_short(tmp_path: Path) -> None:
    write_collection(ROOT, tmp_path / COLLECTION_PATH)
    names = [*OLD_NAMES, *(f"broker_trio.cluster.{name}" for name in OLD_NAMES)]
    checks = [
        f"{[*names, 'bt_nothing']} | reject('filter') == ['bt_nothing']",
        "'x' | bt_local == 'x' | broker_trio.cluster.operator_path",
        "'x' | broker_trio.cluster.bt_local == 'x' | broker_trio.cluster.operator_path",
    ]
    book = [
        {"import_playbook": "broker_trio.cluster.preflight", "when": False},
        {"hosts": "other", "gather_facts": False, "tasks": [{"assert": {"that": checks}}]},
    ]
    (tmp_path / "own.yml").write_text(yaml.safe_dump(book))
    (tmp_path / "hosts").write_text("other ansible_connection=local\n")
    done = play(tmp_path, tmp_path / "hosts", "own.yml")
    assert (done.returncode, "All assertions passed" in done.stdout) == (0, True), done.stdout
