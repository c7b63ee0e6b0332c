"""Keeps secrets out of whatever Git repository their directory is in."""

from collections.abc import Iterable
from pathlib import Path


def ignore(directory: Path, patterns: Iterable[str]) -> None:
    """Append the lines that the directory's `.gitignore` lacks."""
    path = directory / ".gitignore"
    text = path.read_bytes() if path.exists() else b""
    missing = [line for line in map(str.encode, patterns) if line not in text.splitlines()]
    if missing:
        start = b"\n" if text and not text.endswith(b"\n") else b""
        with path.open("ab") as file:
            file.write(start + b"".join(line + b"\n" for line in missing))
