"""Makes the CA, the certificate and the secrets of `up --secure`, and the account `admin`.

The files lie in DIR/secure/ and are kept between runs, so that clients need no new settings.
"""

import secrets
import shlex
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Final

import tomli_w

from broker_trio.client.access.credentials import read_secret_file
from broker_trio.client.connect import connect
from broker_trio.client.errors import ClientError
from broker_trio.installation import install_hint
from broker_trio.model.access.account import CLUSTER_USER, Account
from broker_trio.model.tls import TlsSection
from broker_trio.ops.connection.identity import CommandIdentity, connect_as_server
from broker_trio.ops.errors import Failure
from broker_trio.ops.security.gitignore import ignore

ADMIN: Final = "admin"
NAMES: Final = ("127.0.0.1", "localhost")


@dataclass(frozen=True)
class SecureFiles:
    """The directory that holds the files."""

    directory: Path

    def make(self, *hosts: str) -> None:
        """Write what is missing, and a new certificate, also for `hosts`. Raises `Failure`."""
        try:
            # This module needs cryptography, which comes only with an extra.
            from broker_trio.ops.security.certificates import Authority  # noqa: PLC0415
        except ImportError as error:
            text = "--secure needs the package cryptography to create certificates"
            raise Failure(text, install_hint("cryptography")) from error
        self.directory.mkdir(mode=0o700, exist_ok=True)
        ignore(self.directory, ["*"])
        certificate = self.directory / "ca.pem"
        key = self.directory / "ca.key"
        if not certificate.exists():
            made = Authority.make("broker-trio up CA")
            _write(key, made.key)
            _write(certificate, made.certificate)
        names = tuple(dict.fromkeys([*NAMES, *(host.strip("[]") for host in hosts)]))
        try:
            issued = Authority(certificate.read_text(), key.read_text()).issue(names)
        except ValueError as error:
            advice = "restore it, or move it and ca.key aside: clients must then trust a new CA"
            raise Failure(f"{certificate}: {error}", advice) from error
        _write(self.directory / "server.pem", issued)
        for path in (self.directory / "inner.secret", self.directory / "admin.secret"):
            if not path.exists():
                _write(path, f"{secrets.token_hex(20)}\n")

    def sections(self, *, with_secret: bool = True) -> dict[str, dict[str, str]]:
        """The sections [auth] and [tls] of each server; the console gets no cluster secret."""
        auth = {"mode": "enforcing"}
        if with_secret:
            auth["inner_file"] = str(self.directory / "inner.secret")
        tls = {
            "mode": "enforcing",
            "certificate_file": str(self.directory / "server.pem"),
            "ca_file": str(self.directory / "ca.pem"),
        }
        return {"auth": auth, "tls": tls}

    def toml_lines(self, *, with_secret: bool = True) -> list[str]:
        """`sections`, as lines to append to a configuration file."""
        return tomli_w.dumps(self.sections(with_secret=with_secret)).split("\n")

    @cached_property
    def identity(self) -> CommandIdentity:
        """Return the identity with which `up` asks its servers, which is their own."""
        server = str(self.directory / "server.pem")
        ca = str(self.directory / "ca.pem")
        tls = TlsSection(mode="enforcing", certificate_file=server, ca_file=ca)
        return CommandIdentity(
            CLUSTER_USER, str(self.directory / "inner.secret"), connect=connect_as_server(tls)
        )

    @property
    def admin(self) -> dict[str, str]:
        """The options with which a client is the administrator."""
        secret_file = self.directory / "admin.secret"
        ca_file = self.directory / "ca.pem"
        return {"user": ADMIN, "secret_file": str(secret_file), "ca_file": str(ca_file)}

    def exports(self) -> list[str]:
        """Return the shell lines that make commands sign in as the administrator."""
        return [f"export BROKER_TRIO_{k.upper()}={shlex.quote(v)}" for k, v in self.admin.items()]

    async def put_admin(self, nameservers: list[str]) -> None:
        """Give the cluster its administrator, with the secret in the file. Raises `Failure`."""
        options = self.identity.account | {"ca_file": self.directory / "ca.pem"}
        try:
            admin = Account(ADMIN, read_secret_file(self.admin["secret_file"]), type="Super")
            async with connect(nameservers, **options) as mq:
                await mq.admin.accounts.apply([admin])
        except ClientError as error:
            raise Failure(f"the account {ADMIN} cannot be created: {error}") from error


def _write(path: Path, text: str) -> None:
    path.touch(mode=0o600)
    path.write_text(text)
