"""Defines the settings of a nameserver: the file of `broker-trio nameserver --config FILE`.

    listen = "127.0.0.1:9876"                [http]      address of /metrics, /livez, /readyz
    data = "/var/lib/broker-trio/…"          [routes]    timeouts and limits of the route table
    allow_insecure_listen = false            [hot]       switches that requests may change
                                             [remoting]  limits of connections
                                             [witness]   the other nameservers that watch pairs

UPDATE_NAMESRV_CONFIG may change only the switches in `[hot]`, never a path, an address or a limit.
On the wire they have Apache's names. A change lasts until the next start: the server never writes
the operator's file.
"""

import msgspec

from broker_trio.model.access.config import AuthSection, auth_problems
from broker_trio.model.addresses import NAMESERVER_PORT, listener_problems
from broker_trio.model.settings.convert import ListenAddress, NameserverAddresses
from broker_trio.model.settings.units import Milliseconds, Seconds
from broker_trio.model.tls import TlsSection
from broker_trio.remoting.limits import RemotingLimits


class NameserverHttp(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The HTTP listener for /metrics, /livez, /readyz and /configz. Empty address = none."""

    address: ListenAddress = "127.0.0.1:9878"  # host:port to bind
    series_max: int = 50_000  # the limit on time series in one scrape


class RoutesSection(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """When a silent broker is dropped, and how large the route table may grow."""

    heartbeat_timeout_s: Seconds = 120.0  # a broker silent for longer is dropped
    scan_interval_s: Seconds = 5.0  # time between two checks for silent brokers
    not_ready_s: Seconds = 45.0  # how long hot.need_wait_for_service withholds routes after a start
    brokers_max: int = 4_096  # the limit on broker addresses, in all clusters together
    topics_max: int = 200_000  # the limit on topics, on all brokers together
    entries_max: int = 1_000_000  # the limit on topics, counted once for each broker that has them
    topics_per_registration_max: int = 100_000  # the limit on topics in one broker's registration


class HotSection(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Switches that may change at run time. Defaults are Apache's."""

    order_message_enable: bool = False  # add a topic's order configuration to its route
    return_order_topic_config_to_broker: bool = True  # send order configurations to brokers
    enable_all_topic_list: bool = True  # serve the list of all topics
    enable_topic_list: bool = True  # serve partial topic lists, such as a cluster's
    support_acting_master: bool = False  # let routes show an Apache slave as acting master
    delete_topic_with_broker_registration: bool = False  # drop topics that a registration omits
    need_wait_for_service: bool = False  # serve no routes for routes.not_ready_s after a start


class WitnessSection(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """How this nameserver keeps the epoch records, which name the master of each pair.

    A nameserver that has lost its file recovers the records from `others`. Without `others`, only
    an operator can replace them. Set `new` for the very first start of a cluster, in an empty
    directory, and never again.
    """

    # host:port of each other nameserver; a running nameserver takes a new list from its file
    others: NameserverAddresses = ()
    new: bool = False  # start with no epoch records; only for a cluster's first start
    lease_ms: Milliseconds = 6_000  # must equal the brokers' replication.lease_ms
    heartbeat_ms: Milliseconds = 1_000  # must equal the brokers' replication.heartbeat_ms


class NameserverConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """All settings of one nameserver. Directory `data` holds its files, such as `witness.cbor`.

    `name` and `cluster_name` are labels of its metrics; the default of `name` is its address.
    """

    listen: ListenAddress = f"127.0.0.1:{NAMESERVER_PORT}"  # host:port to bind
    name: str = ""  # the label `node_id` of the nameserver's metrics
    cluster_name: str = "DefaultCluster"  # the label `cluster` of the nameserver's metrics
    data: str = "/var/lib/broker-trio/nameserver"  # the directory for the nameserver's files
    allow_insecure_listen: bool = False  # listen beyond loopback without accounts and TLS
    log_json: bool = False  # log JSON instead of key=value
    http: NameserverHttp = NameserverHttp()
    routes: RoutesSection = RoutesSection()
    hot: HotSection = HotSection()
    remoting: RemotingLimits = RemotingLimits()
    tls: TlsSection = TlsSection()
    witness: WitnessSection = WitnessSection()
    auth: AuthSection = AuthSection()


def check(config: NameserverConfig) -> list[str]:
    """Problems of the settings beyond those of a single field; empty if there are none."""
    problems = listener_problems(config, config.listen, config.http.address)
    problems += auth_problems(config.auth)
    problems += config.tls.problems()
    routes = config.routes
    problems.extend(
        f"routes.{field.name} must be above 0"
        for field in msgspec.structs.fields(RoutesSection)
        if getattr(routes, field.name) <= 0 and field.name != "not_ready_s"
    )
    witness = config.witness
    if witness.lease_ms < witness.heartbeat_ms or witness.heartbeat_ms < 1:
        problems.append(
            f"witness.lease_ms = {witness.lease_ms} must be at least witness.heartbeat_ms = "
            f"{witness.heartbeat_ms}, which must be above 0"
        )
    if len(set(witness.others)) != len(witness.others):
        problems.append("witness.others names a nameserver twice")
    if routes.scan_interval_s > routes.heartbeat_timeout_s:
        problems.append(
            f"routes.scan_interval_s = {routes.scan_interval_s} is longer than "
            f"routes.heartbeat_timeout_s = {routes.heartbeat_timeout_s}: timeouts would be "
            "detected late"
        )
    return problems
