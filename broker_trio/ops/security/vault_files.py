"""Finds an Ansible inventory's files with secrets, and keeps the unencrypted ones out of git.

The inventory's `.gitignore` ignores all such files by pattern, and gets an *exception* (a line
`!/PATH`) for each one that ansible-vault has encrypted.
"""

import re
from pathlib import Path
from typing import Final

from broker_trio.ops.security.gitignore import ignore

VARIABLES: Final = "group_vars/all"
HIDDEN_TLS: Final = ".tls"
ENCRYPTED: Final = b"$ANSIBLE_VAULT"
MARK: Final = "# Secrets. Once ansible-vault has encrypted a file,"
"""How our lines in `.gitignore` begin. Files that users already have are found by it."""
HEADING: Final = f"{MARK} `broker-trio secure` lets git see it."
PATTERNS: Final = ("*.key", "*.secret", ".*.part", "vault*.yml")
TLS_CA: Final = re.compile(r"""(?m)^[ \t]*tls_ca:[ \t]*["']?([^"'#{\s]+)["']?\s*(?:#.*)?$""")


def read_variables(directory: Path) -> str:
    """The text of all files with variables of the group `all`."""
    paths = [path for path in sorted((directory / VARIABLES).rglob("[!.]*")) if path.is_file()]
    return "\n".join(path.read_text("utf-8-sig", errors="replace") for path in paths)


def tls_directory(directory: Path) -> Path:
    """The directory of the CA: that of `tls_ca`, else `.tls` if it exists, else `tls`."""
    if named := TLS_CA.findall(read_variables(directory)):
        return directory / Path(named[-1]).expanduser()
    return directory / (HIDDEN_TLS if (directory / HIDDEN_TLS).is_dir() else "tls")


def unencrypted(directory: Path) -> list[Path]:
    """The CAs' keys and the vaults that Ansible has encrypted neither whole nor by value."""
    return [path for path in _find_secret_files(directory) if ENCRYPTED not in path.read_bytes()]


def had_secrets(directory: Path) -> bool:
    """Whether secrets were ever made for this inventory, here or in another clone."""
    return any(line.startswith(MARK) for line in _read_gitignore(directory))


def hidden_from_git(directory: Path) -> list[str]:
    """The exceptions for encrypted files that our `.gitignore` lacks."""
    lines = _read_gitignore(directory)
    return [
        each for each in _list_exceptions(directory) if had_secrets(directory) and each not in lines
    ]


def update_gitignore(directory: Path) -> None:
    """Ignore all secrets, except for the files that are encrypted whole."""
    wanted = _list_exceptions(directory)
    outdated = {_write_exception(directory, path) for path in unencrypted(directory)}
    lines = _read_gitignore(directory)
    if outdated.intersection(lines):
        kept = "".join(f"{line}\n" for line in lines if line not in outdated)
        (directory / ".gitignore").write_text(kept, errors="surrogateescape")
    heading = [] if had_secrets(directory) else [HEADING]
    ignore(directory, [*heading, *PATTERNS, *wanted])


def _find_secret_files(directory: Path) -> list[Path]:
    keys = [tls_directory(directory) / name for name in ("ca.key", "next/ca.key")]
    vaults = sorted((directory / VARIABLES).glob("vault*.yml"))
    return [path for path in [*keys, *vaults] if path.is_file()]


def _list_exceptions(directory: Path) -> list[str]:
    return [
        _write_exception(directory, path)
        for path in _find_secret_files(directory)
        if path.is_relative_to(directory) and path.read_bytes().startswith(ENCRYPTED)
    ]


def _write_exception(directory: Path, path: Path) -> str:
    return f"!/{path.relative_to(directory) if path.is_relative_to(directory) else path}"


def _read_gitignore(directory: Path) -> list[str]:
    path = directory / ".gitignore"
    return path.read_text(errors="surrogateescape").splitlines() if path.exists() else []
