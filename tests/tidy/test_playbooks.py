"""The playbooks name their files, keep roles self-contained, and compare releases in one module."""

import re
from pathlib import Path

import pytest

PLAYBOOKS = Path(__file__).parents[2] / "playbooks"
FEATURES = PLAYBOOKS / "plugins/plugin_utils/rmq_inventory/releases.py"
BY_POSITION = re.compile(r"_(files|texts|paths)(\[-?\d*:|\[-?\d|\.\d)")
OUT_OF_ROLE = re.compile(r"\.\./")
RELEASE_NUMBER = re.compile(r"""["']0\.\d+(\.\d+)?["']|(SINCE =|[<>]=?) [\[(]0, \d""")
COMPARED_IN_JINJA = re.compile(r"(?<!ansible_version\.full) is (not )?version\(")
IMPORT_OF_PACKAGE = re.compile(r"^\s*(from|import) broker_trio\b")


def find(pattern, *globs):
    """The lines that match, in the files that the globs name."""
    paths = sorted({path for glob in globs for path in PLAYBOOKS.glob(glob)} - {FEATURES})
    assert paths
    return [
        f"{path.relative_to(PLAYBOOKS)}:{number}"
        for path in paths
        for number, line in enumerate(path.read_text().splitlines(), 1)
        if pattern.search(line)
    ]


def test_no_file_is_addressed_by_position():
    assert find(BY_POSITION, "**/*.yml", "**/*.j2") == []


def test_no_path_leads_out_of_a_role():
    assert find(OUT_OF_ROLE, "roles/**/*.yml", "roles/**/*.j2") == [], "use the role common"


def test_only_one_module_compares_releases():
    found = find(RELEASE_NUMBER, "plugins/**/*.py") + find(COMPARED_IN_JINJA, "**/*.yml", "**/*.j2")
    assert found == [], f"name the check in {FEATURES.name}"


@pytest.mark.parametrize(
    ("pattern", "line"),
    [
        (BY_POSITION, "path: {{ broker_files[2] }}"),
        (BY_POSITION, "{{ grafana_files[:2] }}"),
        (OUT_OF_ROLE, "{{ role_path }}/../../tasks/packages.yml"),
        (RELEASE_NUMBER, 'HOOK_SINCE = "0.8"'),
        (RELEASE_NUMBER, "LITE_SINCE = [0, 9]"),
        (RELEASE_NUMBER, "if version_of(release) < [0, 7]:"),
        (COMPARED_IN_JINJA, "when: release is version('0.8', '<')"),
    ],
)
def test_each_kind_of_mistake_is_found(pattern, line):
    assert pattern.search(line)


def test_no_module_imports_the_package():
    """A bare host lacks it. Two of these files are links into the package, where that is easy."""
    assert find(IMPORT_OF_PACKAGE, "plugins/modules/*.py", "plugins/module_utils/*.py") == []
