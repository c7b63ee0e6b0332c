"""A scope follows the modules and tests that are moved or renamed."""

from pathlib import Path

from tests.mutation.scopes import SCOPES

ROOT = Path(__file__).parents[2]


def test_scopes_name_only_files_that_exist():
    patterns = [one for scope in SCOPES.values() for one in (*scope.modules, *scope.tests)]
    assert [pattern for pattern in patterns if not any(ROOT.glob(pattern))] == []
