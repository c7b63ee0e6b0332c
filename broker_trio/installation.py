"""Names the command that adds a missing package to this installation.

Errors about an optional dependency include this hint. It names the missing packages themselves,
and never our own package with an extra: ours is in no package index, so anybody could publish one
there under that name.
"""

import shlex
import sys
from importlib.util import find_spec
from pathlib import Path


def install_hint(*requirements: str) -> str:
    """How to add packages to the running Python, in the way of the tool that installed it."""
    prefix = Path(sys.prefix)
    python = shlex.quote(sys.executable)
    packages = shlex.join(requirements)
    if (prefix / "pipx_metadata.json").is_file():
        return f"pipx inject {shlex.quote(prefix.name)} {packages}"
    if _is_made_by_uv(prefix):
        # uvx keeps its environments in uv's cache, which nobody may change.
        if prefix.parent.name.startswith("archive-v"):
            options = " ".join(f"--with {shlex.quote(each)}" for each in requirements)
            return f"run uvx again with {options}"
        # In a project, `uv sync` removes every package that its files do not list.
        if (prefix.parent / "uv.lock").is_file():
            return f"uv add --project {shlex.quote(str(prefix.parent))} {packages}"
        return f"uv pip install --python {python} {packages}"
    if find_spec("pip") is None:
        return f"pip --python {python} install {packages}"
    return f"{python} -m pip install {packages}"


def _is_made_by_uv(prefix: Path) -> bool:
    """Tell whether uv has made this environment.

    `uv tool`, `uv sync` and `uv venv` note their version in the environment's settings.
    """
    settings = prefix / "pyvenv.cfg"
    if not settings.is_file():
        return False
    lines = settings.read_text(errors="replace").splitlines()
    return any(line.startswith("uv =") for line in lines)
