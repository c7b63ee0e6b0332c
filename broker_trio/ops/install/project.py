"""Gathers the sources from which `broker-trio bundle` builds the wheel for a cluster's hosts.

They come from a checkout or from the installed package. Both give the same files, and therefore the
same release. The playbooks are left out, because hosts do not need them.
"""

import shutil
from pathlib import Path
from typing import Final

from broker_trio.ops.errors import Failure
from broker_trio.ops.install.collection import BUILD_FILES, COLLECTION_PATH, PROJECT, copy_matches

INSTALLED: Final = Path(__file__).parents[3]  # a checkout, or site-packages


def copy_project(project: Path | None, target: Path) -> Path:
    """Fill `target` so that it builds our wheel, and return it. Raises `Failure`."""
    root = project or INSTALLED
    paths = (root / COLLECTION_PATH / PROJECT, root)
    build_files = next((each for each in paths if (each / "pyproject.toml").is_file()), None)
    if build_files is None:
        raise Failure(
            f"{root} has neither pyproject.toml nor our collection, so no bundle can be built",
            "broker-trio bundle OUT --project CHECKOUT",
        )
    ignored = shutil.ignore_patterns("__pycache__", ".*")
    shutil.copytree(root / "broker_trio", target / "broker_trio", ignore=ignored)
    copy_matches(build_files, BUILD_FILES, target)
    return target
