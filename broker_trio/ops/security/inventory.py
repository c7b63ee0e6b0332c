"""Makes the CA and the secrets that an Ansible inventory lacks, for `secure` and `init`.

It never overwrites a file. The secrets go into `vault*.yml` files, for ansible-vault to encrypt.
"""

import re
import secrets
import shlex
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from broker_trio.ops.errors import SafetyRefusal
from broker_trio.ops.security.certificates import Authority
from broker_trio.ops.security.vault_files import (
    VARIABLES,
    had_secrets,
    read_variables,
    tls_directory,
    unencrypted,
    update_gitignore,
)

VAULTS: Final = {
    "vault_security.yml": ("vault_inner_secret", "vault_admin_secret", "vault_prometheus_secret"),
    "vault.yml": ("vault_broker_pair_key",),
}
LOGINS: Final = "vault_logins.yml"  # of `broker-trio init`
SECRET_BYTES: Final = 24
PUBLIC: Final = "ca.pem"


def secure_inventory(
    directory: Path, *, next_ca: bool = False, new_secrets: bool = False
) -> list[Path]:
    """Write what is missing, and return the new files. `next_ca` adds the CA for `rotate.yml`.

    A mark in its .gitignore shows that an inventory has had secrets before (`had_secrets`). Missing
    files are then lost ones, and their cluster may be running. So they are replaced only with
    `new_secrets`; otherwise this raises `SafetyRefusal`.
    """
    _refuse_to_hide_variables(directory)
    name = f"{directory.resolve().name} CA {datetime.now(UTC):%Y-%m-%d}"
    tls = tls_directory(directory)
    first_ca = {} if next_ca else _authority(tls, name)
    lacking = first_ca | _vaults(directory)
    if lacking and had_secrets(directory) and not new_secrets:
        raise SafetyRefusal(
            f"{directory} had secrets, but now lacks {', '.join(map(str, lacking))}: new secrets "
            "would not match a running cluster. If no cluster is deployed, add --new-secrets",
            f"ansible-playbook -i {shlex.quote(str(directory))} "
            "broker_trio.cluster.recover_secrets",
        )
    files = (_authority(tls / "next", name) if next_ca else {}) | lacking
    # The inventory has secrets, or is about to. Make git ignore them before any is written.
    if files or unencrypted(directory) or had_secrets(directory):
        update_gitignore(directory)
    for path, text in files.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        unfinished = path.with_name(f".{path.name}.part")
        unfinished.unlink(missing_ok=True)
        unfinished.touch(0o644 if path.name == PUBLIC else 0o600, exist_ok=False)
        unfinished.write_text(text)
        unfinished.rename(path)
    if files:
        # .gitignore makes an exception for each encrypted file. If a new, unencrypted file has
        # replaced a lost one of these, that exception must go.
        update_gitignore(directory)
    return list(files)


def _refuse_to_hide_variables(directory: Path) -> None:
    """Refuse if `group_vars/all.yml` exists: Ansible ignores it beside a directory `all`."""
    for ending in ("", ".yml", ".yaml", ".json"):
        single = directory / (VARIABLES + ending)
        if single.is_file():
            raise SafetyRefusal(
                f"{single} is a file, and the secrets need the directory {VARIABLES}/ in its place",
                f"move it to {directory / VARIABLES}/main.yml, and run this again",
            )


def _authority(path: Path, name: str) -> dict[Path, str]:
    certificate = path / PUBLIC
    key = path / "ca.key"
    if certificate.exists():
        return {}
    if key.exists():
        raise SafetyRefusal(
            f"{key} exists, but {PUBLIC} is missing",
            "copy /etc/broker-trio/tls/ca.pem from a host, or delete a key that was never deployed",
        )
    made = Authority.make(name)
    return {key: made.key, certificate: made.certificate}


def _vaults(directory: Path) -> dict[Path, str]:
    """Return the text of each missing vault file, by its path.

    Variables that another file sets are left out, because the new values would override them.
    """
    written = read_variables(directory)
    found = {}
    for file, names in VAULTS.items():
        missing = [name for name in names if not _is_set(name, written)]
        if missing and not (directory / VARIABLES / file).exists():
            lines = (f'{name}: "{secrets.token_hex(SECRET_BYTES)}"\n' for name in missing)
            found[directory / VARIABLES / file] = "---\n" + "".join(lines)
    return found


def _is_set(name: str, text: str) -> bool:
    """Whether YAML or JSON has the name as a key outside a comment, also indented or in quotes."""
    return re.search(rf"""(?m)^[^#\n]*(?<!\w){name}["']?\s*:""", text) is not None
