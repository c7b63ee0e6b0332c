"""Finds the cluster of a `connect` that names none, as the command line does.

    BROKER_TRIO_NAMESERVER, _USER, …  ─▶  BROKER_TRIO_PROFILE or the default one  ─▶  127.0.0.1:9876

An account or TLS settings in the program's own options take precedence. Unlike a command, an
application never reads the files of this host's servers.
"""

from dataclasses import replace
from typing import Any, Final

from broker_trio.client.access.profiles import merge_profile
from broker_trio.client.errors import InvalidArgument
from broker_trio.client.options import Options
from broker_trio.model.addresses import NAMESERVER_PORT
from broker_trio.model.parse.addresses import read_cluster_url
from broker_trio.runtime.ambient import variable

LOCAL_NAMESERVER: Final = f"127.0.0.1:{NAMESERVER_PORT}"
ACCOUNT_OPTIONS: Final = ("user", "secret_file")
TLS_OPTIONS: Final = ("tls", "ca_file", "certificate_file", "tls_names")
YES: Final = ("1", "true", "t", "yes", "y", "on")
NO: Final = ("0", "false", "f", "no", "n", "off")


def complete_from_environment(options: Options) -> Options:
    """The options with nameservers, and with their account and TLS. Raises `InvalidArgument`."""
    try:
        nameservers, is_tls_url = read_cluster_url(
            variable("BROKER_TRIO_NAMESERVER"), NAMESERVER_PORT
        )
    except ValueError as error:
        raise InvalidArgument(f"BROKER_TRIO_NAMESERVER: {error}") from error
    given = _read_identity_variables()
    if is_tls_url:
        if given.get("tls") is False or options.tls is False:
            raise InvalidArgument("BROKER_TRIO_NAMESERVER asks for TLS, which is switched off")
        given["tls"] = True
    try:
        nameservers, found = merge_profile(nameservers, variable("BROKER_TRIO_PROFILE"), given)
    except ValueError as error:
        raise InvalidArgument(str(error)) from error
    # Take the account only if the program gave no user, and TLS only if it left `tls` open. If the
    # environment switches TLS off, a profile's certificate files are left out, since they need TLS.
    wanted: list[str] = []
    if not options.user:
        wanted += ACCOUNT_OPTIONS
    if options.tls is None:
        wanted += ["tls"] if found.get("tls") is False else TLS_OPTIONS
    changes = {name: found[name] for name in wanted if name in found}
    if bool(changes.get("user")) != bool(changes.get("secret_file")):
        raise InvalidArgument("an account needs both BROKER_TRIO_USER and BROKER_TRIO_SECRET_FILE")
    return replace(options, nameservers=nameservers or LOCAL_NAMESERVER, **changes)


def _read_identity_variables() -> dict[str, Any]:
    given: dict[str, Any] = {}
    for name in ("user", "secret_file", "ca_file"):
        if value := variable(f"BROKER_TRIO_{name.upper()}"):
            given[name] = value
    if tls := variable("BROKER_TRIO_TLS").strip().lower():
        if tls not in (*YES, *NO):
            raise InvalidArgument(f"BROKER_TRIO_TLS = {tls!r}: write true or false")
        given["tls"] = tls in YES
    return given
