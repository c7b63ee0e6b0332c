"""Defines and checks the section [auth], which brokers and nameservers share."""

from typing import Literal

import msgspec


class AuthSection(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Accounts and their rights.

    `permissive` allows all requests and records those that `enforcing` would refuse. `inner_file`
    holds the cluster secrets, with which servers authenticate to each other, one per line: the
    first signs, and all are accepted. It is read again when it changes.
    """

    mode: Literal["disabled", "permissive", "enforcing"] = "disabled"
    # file with the cluster secret, with which servers authenticate to each other
    inner_file: str = ""

    @property
    def is_on(self) -> bool:
        return self.mode != "disabled"


def auth_problems(auth: AuthSection) -> list[str]:
    """The mistakes in the section [auth]."""
    if not auth.is_on or auth.inner_file:
        return []
    return [
        f'auth.mode = "{auth.mode}" needs auth.inner_file, the same file at every broker and '
        "nameserver; copy it, or for a new cluster: "
        "(umask 077; set -C; openssl rand -hex 32 > FILE)"
    ]
