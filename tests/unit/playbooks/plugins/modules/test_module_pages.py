"""Each module's page (DOCUMENTATION, EXAMPLES, RETURN) says what it does, option for option."""

from typing import Any

import pytest

from playbooks.plugins.plugin_utils.rmq_inventory.shipped_yaml import parse_yaml
from tests.unit.playbooks.playbooks import PLAYBOOKS, plugin

MODULES = sorted(p.stem for p in (PLAYBOOKS / "plugins/modules").glob("*.py"))
DECLARATIVE = ("rmq_apply", "rmq_command")


class Asked(Exception):
    """The module has said which options it takes."""


def spec_of(module: Any, monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """The arguments with which it makes its AnsibleModule."""
    found: dict[str, Any] = {}

    def ask(**words: Any) -> None:
        found.update(words)
        raise Asked

    monkeypatch.setattr(module, "AnsibleModule", ask)
    with pytest.raises(Asked):
        module.main()
    return found


def same(reported: dict[str, Any], real: dict[str, Any], where: str) -> list[str]:
    """Where the page's options and the module's differ."""
    wrong = [f"{where}{name}" for name in reported.keys() ^ real.keys()]
    for name in reported.keys() & real.keys():
        page, option = reported[name], real[name]
        wrong += [
            f"{where}{name}.{key}: {page.get(key)!r}, {option.get(key)!r}"
            for key in ("type", "required", "default", "choices", "elements")
            if page.get(key) != option.get(key) and (page.get(key) or option.get(key))
        ]
        wrong += [] if page.get("description") else [f"{where}{name} has no description"]
        # In `{description: a, b}` YAML ends the text at the comma, and makes `b` an empty key.
        wrong += [f"{where}{name} is cut before {key!r}" for key in page if page[key] is None]
        inner = page.get("suboptions", {}), option.get("options", {})
        wrong += same(*inner, f"{where}{name}.")
    return wrong


@pytest.mark.parametrize("name", MODULES)
def test_module_documentation_matches_its_arguments(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    module = plugin(f"modules/{name}.py")
    page = parse_yaml(module.DOCUMENTATION)
    if not hasattr(module, "main"):  # Its action does all the work.
        options = plugin(f"action/{name}.py").OPTIONS
        spec = {"argument_spec": options, "supports_check_mode": True}
    else:
        spec = spec_of(module, monkeypatch)
    assert page["module"] == name
    assert same(page["options"], spec["argument_spec"], "") == []
    assert spec["supports_check_mode"] is True
    for mode in ("check_mode", "diff_mode"):
        assert page["attributes"][mode]["support"] in {"full", "partial", "none"}
        assert page["attributes"][mode]["description"]
    for task in parse_yaml(module.EXAMPLES):
        assert task[f"broker_trio.cluster.{name}"].keys() <= page["options"].keys()
    for reported in parse_yaml(module.RETURN).values():
        assert reported.keys() >= {"description", "returned", "type"}


@pytest.mark.parametrize("name", DECLARATIVE)
def test_declarative_modules_have_both_modes(name: str) -> None:
    """A dry run says what would change, and shows it."""
    page = parse_yaml(plugin(f"modules/{name}.py").DOCUMENTATION)
    assert [page["attributes"][mode]["support"] for mode in ("check_mode", "diff_mode")] == [
        "full",
        "full",
    ]
    assert page["options"].keys() & {"entries", "words"}


def test_every_module_is_used() -> None:
    """By a playbook, a role or a drill."""
    text = "".join(path.read_text() for path in PLAYBOOKS.rglob("*.yml"))
    assert [name for name in MODULES if f"{name}:" not in text] == []
