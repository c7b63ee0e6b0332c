"""Defines the settings of the console: the file of `broker-trio console --config FILE`."""

import re
from ipaddress import ip_network
from typing import Final, Literal

import msgspec

from broker_trio.model.addresses import CONSOLE_PORT, NAMESERVER_PORT, listen_problem
from broker_trio.model.settings.convert import ListenAddress, NameserverAddresses
from broker_trio.model.settings.units import Seconds
from broker_trio.model.tls import TlsSection

HOST: Final = re.compile(r"[\w.-]+|\[?[0-9A-Fa-f]*:[0-9A-Fa-f.]*:[0-9A-Fa-f:.]*\]?")


class ConsoleAuth(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Sign-in with the cluster's accounts.

    Set `mode` to the cluster's. Unless it is `disabled`, every page but the runbooks needs a
    sign-in; otherwise the console asks for one only if the cluster does.
    """

    mode: Literal["disabled", "permissive", "enforcing"] = "disabled"
    idle_s: Seconds = 1_800.0  # a session ends after this time without a request
    session_s: Seconds = 43_200.0  # a session ends at the latest this long after its sign-in


class ConsoleConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """All settings of the web console, which writes no files.

    Unless `tls.mode` is `disabled`, browsers get HTTPS only, and are never asked for a certificate.
    """

    listen: ListenAddress = f"127.0.0.1:{CONSOLE_PORT}"  # host:port to bind
    # host:port of the cluster's nameservers
    nameservers: NameserverAddresses = (f"127.0.0.1:{NAMESERVER_PORT}",)
    # host names allowed in a browser's URL, besides loopback and the host of `listen`
    hosts: tuple[str, ...] = ()
    forwarded_from: tuple[str, ...] = ()  # networks of balancers whose X-Forwarded-For is believed
    drills: str = ""  # the directory with the reports of drills
    timeout_s: Seconds = 3.0  # timeout of one request to the cluster
    via: dict[str, str] = {}  # maps a host that brokers advertise to the host to connect to
    allow_insecure_listen: bool = False  # listen beyond loopback without accounts and TLS
    log_json: bool = False  # log JSON instead of key=value
    auth: ConsoleAuth = ConsoleAuth()
    tls: TlsSection = TlsSection()


def check(config: ConsoleConfig) -> list[str]:
    """Problems of the settings beyond those of a single field; empty if there are none."""
    problems = config.tls.problems()
    if problem := listen_problem(config, "listen", config.listen):
        problems.append(problem)
    if not config.nameservers:
        problems.append('nameservers is empty: write ["HOST:9876"]')
    for network in config.forwarded_from:
        try:
            ip_network(network)
        except ValueError as error:
            problems.append(f"forwarded_from: {error}; write it as 10.30.4.0/24")
    times = {
        "timeout_s": config.timeout_s,
        "auth.idle_s": config.auth.idle_s,
        "auth.session_s": config.auth.session_s,
    }
    problems += [f"{name} must be above 0" for name, value in times.items() if value <= 0]
    return problems + [
        f"hosts: {host!r} is not a name or an IP address; write it without scheme and port"
        for host in config.hosts
        if not HOST.fullmatch(host)
    ]
