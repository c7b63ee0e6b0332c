"""Tests that the sources of a bundle's wheel include the licence that its metadata names."""

import tomllib
from pathlib import Path

from broker_trio.ops.install.project import copy_project

ROOT = Path(__file__).parents[2]


def test_bundle_has_the_licence(tmp_path):
    copy = copy_project(ROOT, tmp_path)
    (name,) = tomllib.loads((copy / "pyproject.toml").read_text())["project"]["license-files"]
    assert (copy / name).read_text() == (ROOT / "LICENSE").read_text()
