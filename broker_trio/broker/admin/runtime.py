"""Handles the admin requests that read or change the broker's settings and show its statistics.

UPDATE_BROKER_CONFIG can change two kinds of settings. The live settings (retention, disk limits and
quotas) are saved, and reach the slave: see retention/settings.py. The few switches of `Settings`
change only on this replica, and only until its restart.

A name that stands for a path, a command or an address gets NO_PERMISSION (16) whatever its value.
A change of any other known setting gets SYSTEM_ERROR (1), since it would have no effect. Unknown
names are ignored, as in RocketMQ.

The requests to clean consume queues succeed and do nothing: retention does their work every few
seconds.
"""

import re
from collections.abc import Callable
from typing import Any, Final, final

import msgspec
import structlog

from broker_trio.broker.admin import runtime_table
from broker_trio.broker.admin.retention.settings import LiveSettingsAdmin
from broker_trio.broker.admin.shown import shown_settings
from broker_trio.broker.config import Settings
from broker_trio.broker.counters import BrokerStats, Span
from broker_trio.broker.produce.delays import DelayedDelivery
from broker_trio.broker.registrar import BrokerIdentity
from broker_trio.broker.role import BrokerRole
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.settings.live import LIVE_KEYS, find_live_name
from broker_trio.remoting.dispatch import Later, Request, Response, Route
from broker_trio.runtime.address_list import AddressList
from broker_trio.runtime.seams import Clock, Disk
from broker_trio.store.store import Store
from broker_trio.wire.access.rights import ADMINISTRATORS, GET_CLUSTER, UPDATE_CLUSTER
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.bodies.route import encode_kv_table
from broker_trio.wire.bodies.stats import BrokerStatsData, BrokerStatsItem
from broker_trio.wire.bodies.topic_config import encode_data_version
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.headers.admin import (
    GetBrokerConfigResponseHeader,
    ViewBrokerStatsDataRequestHeader,
)
from broker_trio.wire.headers.base import to_ext
from broker_trio.wire.java_properties import format_config
from broker_trio.wire.records.record import store_timestamp_of

log = structlog.get_logger()

CONFIG_BYTES_MAX: Final = 64 << 10
BLACK_LISTED: Final = re.compile(
    r"path|dir$|home|command|addr|host|brokerIP|listenPort|BlackList|credential|secret",
    re.IGNORECASE,
)
"""Names that stand for a path, a command, an address or a secret."""
MINUTE_S = 60.0
HOUR_S = 3600.0
DAY_S = 86_400.0
SIZES: Final = {"TOPIC_PUT_SIZE": "TOPIC_PUT_NUMS", "GROUP_GET_SIZE": "GROUP_GET_NUMS"}


@final
class RuntimeAdmin:
    """Handles the requests of tools and exporters about the broker as a whole."""

    def __init__(
        self,
        *,
        disk: Disk,
        store: Store,
        role: BrokerRole,
        clock: Clock,
        topics: BrokerTopics,
        schedule: DelayedDelivery,
        stats: BrokerStats,
        settings: Settings,
        live_admin: LiveSettingsAdmin,
        identity: BrokerIdentity,
        nameservers: AddressList,
        timers: Callable[[], dict[str, str]],
    ) -> None:
        self._disk = disk
        self._store = store
        self._clock = clock
        self._topics = topics
        self._schedule = schedule
        self._stats = stats
        self._settings = settings
        self._live_admin = live_admin
        self._config = live_admin.live.config  # Only settings that never change are read here.
        self._identity = identity
        self._nameservers = nameservers
        self._role = role
        self._timers = timers

    def routes(self) -> tuple[Route[Any], ...]:
        code = RequestCode
        nothing = "responds with 0; retention does this automatically"
        return (
            Route(code.UPDATE_BROKER_CONFIG, None, self.update_config, ADMINISTRATORS, "configures",
                  note="retention, disk limits, quotas and a few switches"),
            Route(code.GET_BROKER_CONFIG, None, self.get_config, GET_CLUSTER, "reads"),
            Route(code.GET_BROKER_RUNTIME_INFO, None, self.runtime_info, GET_CLUSTER, "reads"),
            Route(code.VIEW_BROKER_STATS_DATA, ViewBrokerStatsDataRequestHeader, self.stats_data,
                  GET_CLUSTER, "reads"),
            Route(code.CLEAN_EXPIRED_CONSUMEQUEUE, None, self.cleaned, UPDATE_CLUSTER, "configures",
                  "partial", nothing),
            Route(code.CLEAN_UNUSED_TOPIC, None, self.cleaned, UPDATE_CLUSTER, "configures",
                  "partial", nothing),
        )  # fmt: skip

    # -- configuration -------------------------------------------------------------------------

    def properties(self) -> dict[str, str]:
        """The current settings under Apache's names."""
        levels_s = self._store.queues.delay_levels.seconds
        replica = self._role.replica
        in_force = self._nameservers.addresses
        config = msgspec.structs.replace(self._live_admin.live.config, nameservers=in_force)
        return shown_settings(config, self._settings, self._identity, replica, levels_s)

    def get_config(self, _request: Request, _header: None) -> Response:
        """GET_BROKER_CONFIG (26): the settings as Java properties."""
        version = encode_data_version(self._topics.data_version, Serialize.JSON).decode()
        header = GetBrokerConfigResponseHeader(version=version)
        return Response(ext=to_ext(header), body=format_config(self.properties()))

    def update_config(self, request: Request, _header: None) -> Response | Later:
        """UPDATE_BROKER_CONFIG (25): change all of the given settings, or none."""
        changes = parse_properties_text(request.command.body)
        present = self.properties()
        for name, value in changes.items():
            # Live settings are checked by `read_changes` below. They bypass the black list, because
            # a quota's name includes a topic or an account, which may contain a word like "host".
            if find_live_name(name):
                continue
            if BLACK_LISTED.search(name):
                raise Refused(ResponseCode.NO_PERMISSION, f"{name} can not be changed by a request")
            if name in present and name not in HOT and present[name] != value:
                raise Refused(
                    ResponseCode.SYSTEM_ERROR,
                    f"{name} is read at start only; these may change: {', '.join(CHANGEABLE)}",
                )
        wanted = {name: value for name, value in changes.items() if name in HOT}
        fresh = {HOT[name][0]: _convert_setting(name, value) for name, value in wanted.items()}
        live_values = self._live_admin.read_changes(changes)
        result = self._live_admin.change(request, live_values) if live_values else Response()
        present = self.properties()
        for attribute, setting in fresh.items():
            setattr(self._settings, attribute, setting)
        subject = f"Broker:{self._config.broker_name}"
        request.notes.compare(subject, before=present, after=self.properties())
        if wanted:
            log.info("broker.settings_changed", peer=request.session.peer_address, **wanted)
        # Three switches affect routes. The first two create or resize the template of auto-created
        # topics, and a new permission makes the broker register all topics again.
        if "auto_create_topic_enable" in fresh:
            self._topics.create_system_topics(self._config.cluster_name, self._config.broker_name)
        if "default_topic_queue_nums" in fresh:
            self._topics.resize_template()
        if "broker_permission" in fresh:
            self._topics.touch()
        return result

    # -- state ---------------------------------------------------------------------------------

    def runtime_info(self, request: Request, _header: None) -> Later:
        """GET_BROKER_RUNTIME_INFO (28): the state of process, traffic, store and delay levels."""
        serialize = request.command.serialize

        async def later() -> Response:
            first = await self._store.reader.record_at(self._store.log.min_offset)
            earliest = -1 if first is None else store_timestamp_of(first)
            uptime = int(self._clock.monotonic() - self._stats.started)
            table = {
                **runtime_table.process(
                    self._stats.boot_timestamp_ms, uptime, active=self._role.is_master()
                ),
                **runtime_table.traffic(self._stats, self._store.stats.put_ms_max),
                **runtime_table.storage(self._store, self._stats, self._disk.usage(), earliest),
                **runtime_table.schedule(self._schedule.progress()),
                **self._timers(),
            }
            return Response(body=encode_kv_table(table, serialize))

        return later

    def stats_data(self, request: Request, header: ViewBrokerStatsDataRequestHeader) -> Response:
        """VIEW_BROKER_STATS_DATA (315): a counter's minute, hour and day; refused while it is 0."""
        name = header.stats_name
        key = header.stats_key
        if name.startswith("BROKER_") and key == self._config.cluster_name:
            key = ""
        if not self._stats.has(name, key):
            raise Refused(
                ResponseCode.SYSTEM_ERROR, f"The stats <{name}> <{header.stats_key}> not exist"
            )
        items = [self._item(name, key, seconds) for seconds in (MINUTE_S, HOUR_S, DAY_S)]
        return Response(body=encode_body(BrokerStatsData(*items), request.command.serialize))

    def _item(self, name: str, key: str, seconds: float) -> BrokerStatsItem:
        span = self._stats.span(name, key, seconds)
        events: Span = self._stats.span(SIZES.get(name, name), key, seconds)
        average = span.sum / events.sum if events.sum else 0.0
        return BrokerStatsItem(int(span.sum), round(span.rate, 3), round(average, 3))

    def cleaned(self, _request: Request, _header: None) -> Response:
        """CLEAN_EXPIRED_CONSUMEQUEUE and CLEAN_UNUSED_TOPIC: do nothing."""
        return Response()


HOT: Final = {
    field.encode_name: (field.name, field.type) for field in msgspec.structs.fields(Settings)
}
"""The attribute and type of each setting that UPDATE_BROKER_CONFIG may change, by Apache's name."""
CHANGEABLE: Final = (*LIVE_KEYS, *sorted(HOT))


def parse_properties_text(data: bytes) -> dict[str, str]:
    """Parse `name=value` lines, skipping comments and blank lines. Raises `Refused` 1."""
    if len(data) > CONFIG_BYTES_MAX:
        raise Refused(
            ResponseCode.SYSTEM_ERROR,
            f"{len(data)} bytes of configuration, {CONFIG_BYTES_MAX} allowed",
        )
    try:
        text = data.decode()
    except UnicodeDecodeError as error:
        raise Refused(
            ResponseCode.SYSTEM_ERROR, f"the configuration is not UTF-8: {error}"
        ) from None
    found: dict[str, str] = {}
    for line in text.splitlines():
        name, equals, value = line.strip().partition("=")
        if equals and not name.startswith(("#", "!")):
            found[name.strip()] = value.strip()
    return found


def _convert_setting(name: str, value: str) -> object:
    """The value in the setting's type. Raises `Refused` 1."""
    kind = HOT[name][1]
    try:
        converted: object = msgspec.convert(value, kind, strict=False)
    except msgspec.ValidationError as error:
        raise Refused(ResponseCode.SYSTEM_ERROR, f"{name}: {error}") from error
    if name == "brokerPermission" and converted not in {2, 4, 6}:
        raise Refused(ResponseCode.SYSTEM_ERROR, f"{name} is 2 (write), 4 (read) or 6 (both)")
    if name == "defaultTopicQueueNums" and not (
        isinstance(converted, int) and 1 <= converted <= 1024
    ):
        raise Refused(ResponseCode.SYSTEM_ERROR, f"{name} is 1 to 1024")
    return converted
