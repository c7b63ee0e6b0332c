"""Defines the settings of the canary: the file of `broker-trio canary --config FILE`."""

import re
from typing import Final, Literal

import msgspec

from broker_trio.model.addresses import CANARY_PORT, NAMESERVER_PORT, listen_problem
from broker_trio.model.names import CANARY_ACCOUNT
from broker_trio.model.parse.addresses import split_address
from broker_trio.model.settings.convert import ListenAddress, NameserverAddresses
from broker_trio.model.settings.units import Seconds
from broker_trio.model.tls import TlsSection

SHA256: Final = re.compile(r"[0-9a-f]{64}")
SECONDS_MIN: Final = 0.1
SECONDS_MAX: Final = 10.0  # CanaryFailing must not page for a single probe.


class CanaryAuth(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The canary's account, and who may read its metrics. Set `mode` to the cluster's.

    The canary does not know the cluster's accounts. With `enforcing`, /metrics needs a password
    whose digest is in `scrape_secret_sha256`.
    """

    mode: Literal["disabled", "permissive", "enforcing"] = "disabled"
    user: str = CANARY_ACCOUNT  # the account that the canary signs in with
    secret_file: str = ""  # the file with that account's secret; a new secret needs no restart
    scrape_secret_sha256: tuple[str, ...] = ()  # hex digests of the passwords for /metrics


class CanaryConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """All settings of the canary, which writes no files."""

    listen: ListenAddress = f"127.0.0.1:{CANARY_PORT}"  # host:port to bind, for /metrics
    nameservers: NameserverAddresses = (f"127.0.0.1:{NAMESERVER_PORT}",)  # host:port of each
    proxies: dict[str, str] = {}  # host:port of each gRPC proxy, by its node_id in Prometheus
    name: str = ""  # unique among the cluster's canaries; by default the host's name and the port
    cluster_name: str = "DefaultCluster"  # the label `cluster` of the canary's metrics
    interval_s: Seconds = 1.0  # time between two probes of the same path
    timeout_s: Seconds = 3.0  # a probe fails if it takes longer
    allow_insecure_listen: bool = False  # listen beyond loopback without accounts and TLS
    log_json: bool = False  # log JSON instead of key=value
    auth: CanaryAuth = CanaryAuth()
    tls: TlsSection = TlsSection()


def check(config: CanaryConfig) -> list[str]:
    """Problems of the settings beyond those of a single field; empty if there are none."""
    problems = config.tls.problems()
    if problem := listen_problem(config, "listen", config.listen):
        problems.append(problem)
    if not config.nameservers:
        problems.append('nameservers is empty: write ["HOST:9876"]')
    for name, address in config.proxies.items():
        try:
            split_address(address)
        except ValueError as error:
            problems.append(f"proxies.{name}: {error}")
    for name, seconds in (("interval_s", config.interval_s), ("timeout_s", config.timeout_s)):
        if not SECONDS_MIN <= seconds <= SECONDS_MAX:
            problems.append(f"{name} = {seconds:g}, allowed are {SECONDS_MIN:g} to {SECONDS_MAX:g}")
    auth = config.auth
    if auth.mode != "disabled" and not (auth.user and auth.secret_file):
        problems.append(f'auth.mode = "{auth.mode}" needs auth.user and auth.secret_file')
    if not all(map(SHA256.fullmatch, auth.scrape_secret_sha256)):
        problems.append("auth.scrape_secret_sha256: write what `printf %s SECRET | sha256sum` says")
    return problems
