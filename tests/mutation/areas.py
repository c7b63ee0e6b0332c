"""Finds the modules that paths or a diff name, and the test files of their area."""

import re
import subprocess
from collections.abc import Iterable
from functools import cache
from pathlib import Path

from tests.mutation.injection import module_name

HUNK = re.compile(r"^@@ \S+ \+(\d+)(?:,(\d+))? @@", re.MULTILINE)


def sort_files(files: Iterable[str]) -> list[str]:
    """Keep a directory's files together, or pytest loses the fixtures of its conftest.py."""
    return sorted(set(files), key=lambda file: (Path(file).parent.parts, file))


def list_files(paths: Iterable[str | Path], pattern: str) -> list[str]:
    """The named files, and those in the named directories that match `pattern`."""
    files = []
    for path in paths:
        relative = Path(path).resolve().relative_to(Path.cwd())
        files += relative.rglob(pattern) if relative.is_dir() else [relative]
    return sort_files(map(str, files))


def _git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], capture_output=True, text=True, check=True).stdout


def find_changes(revision: str, pattern: str) -> dict[str, set[int]]:
    """The lines that are new since the branch left `revision`, committed or not, by file."""
    base = _git("merge-base", revision, "HEAD").strip()
    diff = "diff", "--no-ext-diff", "--no-color", "--diff-filter=d", base
    changes = {}
    for file in _git(*diff, "--name-only", "--", pattern).splitlines():
        hunks = HUNK.findall(_git(*diff, "--unified=0", "--", file))
        changes[file] = {int(first) + n for first, count in hunks for n in range(int(count or 1))}
    for file in _git("ls-files", "--others", "--exclude-standard", "--", pattern).splitlines():
        changes[file] = set(range(1, len(Path(file).read_text().splitlines()) + 1))
    return changes


def _mirror(module: str) -> Path:
    return Path("tests/unit", *Path(module).parent.parts[1:])


def list_area_tests(modules: list[str]) -> list[str]:
    """The test files in the modules' directories of tests/unit, and those that import a module."""
    mirrors = set(map(_mirror, modules))
    imports = [f"from {module_name(module)} import" for module in modules]
    return sort_files(
        str(file)
        for file in Path("tests").rglob("test_*.py")
        if file.parent in mirrors or any(map(file.read_text().count, imports))
    )


@cache
def distance(module: str, test_file: str) -> int:
    """0 for a test file that is named after the module, 1 for one beside that, and else 2."""
    if Path(test_file).parent != _mirror(module):
        return 2
    return 0 if Path(test_file).name.startswith(f"test_{Path(module).stem}") else 1
