"""Reads the secrets, certificates and modes of a host, and its programs' pages as the inner identity."""

from __future__ import annotations

import base64
import contextlib
import glob
import hmac
import http.client
import os
import re
import ssl
from typing import Any

ETC = "/etc/broker-trio"
SECRETS = ETC + "/secrets"
CREDENTIALS = ETC + "/credentials"  # of an open cluster, for LoadCredential=
INNER_FILE = SECRETS + "/inner"
CA_FILE = ETC + "/tls/ca.pem"
CERTIFICATE_FILE = ETC + "/tls/server.pem"
PAIR_KEY = ".pair-key"
NEXT = ".next"
INNER = "broker-trio"
NO_CHECK_TIME = 0x200000  # OpenSSL's flag: an expired certificate must not block its own renewal
PAGE_BYTES_MAX = 64 << 20


def text_of(path: str) -> str:
    """A file's text; empty where there is none."""
    try:
        with open(path, encoding="utf-8", errors="surrogateescape", newline="") as file:
            return file.read()
    except FileNotFoundError:
        return ""


def known_as(secret: str) -> str:
    """The digest by which a program names a secret in its access report."""
    return hmac.new(secret.encode(errors="surrogateescape"), b"known", "sha256").hexdigest()[:8]


def secrets_of(path: str) -> list[str]:
    """The secrets of an inner file or of a pair's two key files, the one that signs first."""
    if path.endswith(PAIR_KEY):
        return list(dict.fromkeys(key for key in (text_of(path), text_of(path + NEXT)) if key))
    return [line.strip() for line in text_of(path).splitlines() if line.strip()]


def certificates_in(text: str) -> list[str]:
    """Each certificate of a PEM text, and no key."""
    found = re.findall(r"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----", text)
    return [each.replace("\r", "") + "\n" for each in found]


def settings(folder: str = "") -> dict[str, dict[str, Any]]:
    """The settings of this host's programs, by instance."""
    found = {}
    for path in sorted(glob.glob(ETC + folder + "/*.toml")):
        import tomllib  # noqa: PLC0415 - preflight also reads bare hosts whose Python is too old

        with contextlib.suppress(tomllib.TOMLDecodeError):  # site.yml writes it again
            found[os.path.basename(path).removesuffix(".toml")] = tomllib.loads(text_of(path))
    return {name: each for name, each in found.items() if "listen" in each}


def mode_of(config: dict[str, Any], section: str) -> str:
    return str(config.get(section, {}).get("mode", "disabled"))


def security_facts() -> dict[str, Any]:
    """Modes, certificates and digests of secrets, as they are on disk."""
    programs = {}
    for name, config in settings().items():
        pair = config.get("replication", {})
        folder = SECRETS if "next_key_file" in pair else CREDENTIALS
        programs[name] = {
            "auth": mode_of(config, "auth"),
            "tls": mode_of(config, "tls"),
            "floating": pair.get("floating_address", ""),
            "pair": [known_as(key) for key in secrets_of(f"{folder}/{name}{PAIR_KEY}")],
        }
    served = text_of(CERTIFICATE_FILE)
    # A key that is missing, or that others could read, is replaced together with its certificate.
    is_sound = "PRIVATE KEY" in served and os.stat(CERTIFICATE_FILE).st_mode & 0o777 == 0o640
    return {
        "programs": programs,
        "inner": [known_as(secret) for secret in secrets_of(INNER_FILE)],
        "ca": certificates_in(text_of(CA_FILE)),
        "certificate": certificates_in(served) if is_sound else [],
    }


def get_page(address: str, page: str, timeout: float) -> tuple[int, str]:
    """Status and text of a program's HTTP page. Raises `OSError`."""
    config = next(iter((settings() or settings("/proxy")).values()), {})
    mode = mode_of(config, "tls")
    try:
        return _get(address, page, timeout, config, mode != "disabled")
    except (ssl.SSLError, ConnectionResetError) as error:
        if mode != "permissive" or isinstance(error, ssl.SSLCertVerificationError):
            raise
        return _get(address, page, timeout, config, False)  # it has not restarted with TLS yet


def _get(
    address: str, page: str, timeout: float, config: dict[str, Any], with_tls: bool
) -> tuple[int, str]:
    with contextlib.closing(http.client.HTTPConnection(address, timeout=timeout)) as link:
        link.connect()
        if with_tls:
            tls = config["tls"]
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.load_verify_locations(tls["ca_file"])
            context.load_cert_chain(tls["certificate_file"])
            context.verify_flags |= NO_CHECK_TIME | ssl.VERIFY_X509_PARTIAL_CHAIN  # as programs
            name = tls.get("names", {}).get(link.host, link.host)
            link.sock = context.wrap_socket(link.sock, server_hostname=name)
        headers = {}
        is_private = with_tls or link.sock.getsockname()[0] == link.sock.getpeername()[0]
        if mode_of(config, "auth") != "disabled" and is_private:
            login = ":".join([INNER, *secrets_of(config["auth"]["inner_file"])[:1]])
            headers["Authorization"] = "Basic " + base64.b64encode(login.encode()).decode()
        try:
            link.request("GET", "/" + page, headers=headers)
            with link.getresponse() as answer:
                return answer.status, answer.read(PAGE_BYTES_MAX).decode(errors="replace")
        except http.client.HTTPException as error:
            raise OSError(f"no HTTP answer: {error!r}") from error
