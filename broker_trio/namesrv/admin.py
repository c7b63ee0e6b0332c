"""Handles the requests of administrators: key-value settings, write permissions, topics, switches.

100 101 102 219    key-value settings; a change responds with 0 once it is on disk
205 327 216        remove or restore a broker's write permission in the routes; delete a topic
318 319            changes of the switches in `[hot]`; the configuration as text
"""

from typing import Any, Final, final

import structlog

from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.namesrv.config import NameserverConfig
from broker_trio.namesrv.hot import HotSwitches
from broker_trio.namesrv.kv import KeyValues
from broker_trio.namesrv.routes.intake import SLICE
from broker_trio.namesrv.routes.key_queue_file import KeyQueueFile
from broker_trio.namesrv.routes.requests import make_response
from broker_trio.namesrv.routes.table import RouteTable
from broker_trio.namesrv.routes.turns import Turns
from broker_trio.namesrv.shown import shown_settings
from broker_trio.remoting.dispatch import Later, Parked, Request, Response, Route
from broker_trio.runtime.slices import Slices
from broker_trio.wire.access.rights import (
    ADMINISTRATORS,
    GET_CLUSTER,
    UPDATE,
    UPDATE_CLUSTER,
    named_cluster,
)
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.bodies.route import KVNamespaces, encode_kv_table
from broker_trio.wire.headers import route as headers
from broker_trio.wire.headers.base import to_ext
from broker_trio.wire.java_properties import format_config, parse_config

log = structlog.get_logger("namesrv")

KEY_CHARS_MAX: Final = 128  # A response quotes at most this many characters of a key.


@final
class AdminRequests:
    """Serves administrators. `config` is what GET_NAMESRV_CONFIG shows; it never changes."""

    def __init__(
        self,
        table: RouteTable,
        kv: KeyValues,
        hot: HotSwitches,
        config: NameserverConfig,
        turns: Turns,
        key_queue_file: KeyQueueFile,
    ) -> None:
        self._table = table
        self._kv = kv
        self._hot = hot
        self._config = config
        self._turns = turns
        self._key_queue_file = key_queue_file

    def routes(self) -> tuple[Route[Any], ...]:
        """The codes that tools send."""
        return (
            Route(RequestCode.PUT_KV_CONFIG, headers.PutKVConfigRequestHeader, self.put_kv,
                  UPDATE_CLUSTER, "configures"),
            Route(RequestCode.GET_KV_CONFIG, headers.GetKVConfigRequestHeader, self.get_kv,
                  GET_CLUSTER, "reads"),
            Route(RequestCode.DELETE_KV_CONFIG, headers.DeleteKVConfigRequestHeader, self.delete_kv,
                  UPDATE_CLUSTER, "configures"),
            Route(RequestCode.GET_KVLIST_BY_NAMESPACE, headers.GetKVListByNamespaceRequestHeader,
                  self.get_kv_list, GET_CLUSTER, "reads"),
            Route(RequestCode.GET_ALL_KV_CONFIG, None, self.get_all_kv, GET_CLUSTER, "reads",
                  note="ours: for backups"),
            Route(RequestCode.WIPE_WRITE_PERM_OF_BROKER, headers.WipeWritePermOfBrokerRequestHeader,
                  self.wipe_write_perm, UPDATE_CLUSTER, "configures"),
            Route(RequestCode.ADD_WRITE_PERM_OF_BROKER, headers.AddWritePermOfBrokerRequestHeader,
                  self.add_write_perm, UPDATE_CLUSTER, "configures"),
            Route(RequestCode.DELETE_TOPIC_IN_NAMESRV, headers.DeleteTopicFromNamesrvRequestHeader,
                  self.delete_topic, named_cluster(UPDATE), "configures"),
            Route(RequestCode.UPDATE_NAMESRV_CONFIG, None, self.update_config, ADMINISTRATORS,
                  "configures", support="partial", note="switches of [hot] only"),
            Route(RequestCode.GET_NAMESRV_CONFIG, None, self.get_config, GET_CLUSTER, "reads"),
        )  # fmt: skip

    def put_kv(self, request: Request, header: headers.PutKVConfigRequestHeader) -> Later:
        """PUT_KV_CONFIG: set one value."""

        async def later() -> Response:
            before = {header.key: self._kv.get(header.namespace, header.key)}
            await self._kv.put(header.namespace, header.key, header.value)
            request.notes.compare(
                f"KV:{header.namespace}", before=before, after={header.key: header.value}
            )
            log.info("kv.put", namespace=header.namespace, key=header.key)
            return Response()

        return later

    def delete_kv(self, request: Request, header: headers.DeleteKVConfigRequestHeader) -> Later:
        """DELETE_KV_CONFIG: delete one value. Also succeeds for an unknown key."""

        async def later() -> Response:
            before = {header.key: self._kv.get(header.namespace, header.key)}
            await self._kv.delete(header.namespace, header.key)
            request.notes.compare(f"KV:{header.namespace}", before=before, after=None)
            log.info("kv.deleted", namespace=header.namespace, key=header.key)
            return Response()

        return later

    def get_kv(self, _request: Request, header: headers.GetKVConfigRequestHeader) -> Response:
        """GET_KV_CONFIG: one value."""
        value = self._kv.get(header.namespace, header.key)
        if value is None:
            text = f"no key {header.key[:KEY_CHARS_MAX]} in {header.namespace[:KEY_CHARS_MAX]}"
            raise Refused(ResponseCode.QUERY_NOT_FOUND, text)
        return Response(ext=to_ext(headers.GetKVConfigResponseHeader(value=value)))

    def get_kv_list(
        self, request: Request, header: headers.GetKVListByNamespaceRequestHeader
    ) -> Response:
        """GET_KVLIST_BY_NAMESPACE: all settings of a namespace."""
        table = self._kv.namespace(header.namespace)
        if table is None:
            text = f"no namespace {header.namespace[:KEY_CHARS_MAX]}"
            raise Refused(ResponseCode.QUERY_NOT_FOUND, text)
        return make_response(encode_kv_table(dict(table), request.command.serialize))

    def get_all_kv(self, request: Request, _header: object) -> Response:
        """GET_ALL_KV_CONFIG: the settings of all namespaces."""
        tables = {name: dict(self._kv.namespace(name) or {}) for name in self._kv.namespaces()}
        return make_response(encode_body(KVNamespaces(tables), request.command.serialize))

    def wipe_write_perm(
        self, request: Request, header: headers.WipeWritePermOfBrokerRequestHeader
    ) -> Response | Later:
        """WIPE_WRITE_PERM_OF_BROKER: make all topics of a broker read-only."""

        def wiping() -> Slices[Response]:
            before = self._describe_write_perm(header.broker_name)
            count = yield from self._table.wipe_write_perm(
                header.broker_name, is_drain=bool(header.is_drain)
            )
            if header.moves_keys:
                self._table.key_queues.set_keyless(header.broker_name, is_keyless=True)
            after = self._describe_write_perm(header.broker_name)
            request.notes.compare(f"Broker:{header.broker_name}", before=before, after=after)
            self._log("broker.write_wiped", request, header.broker_name, count)
            result = headers.WipeWritePermOfBrokerResponseHeader(wipe_topic_count=count)
            return Response(ext=to_ext(result))

        result = self._turns.take(request, wiping(), long=self._is_long(header.broker_name))
        return self._respond_when_saved(result) if header.moves_keys or header.is_drain else result

    def add_write_perm(
        self, request: Request, header: headers.AddWritePermOfBrokerRequestHeader
    ) -> Response | Later:
        """ADD_WRITE_PERM_OF_BROKER: give back the write permission that was wiped."""

        def adding() -> Slices[Response]:
            before = self._describe_write_perm(header.broker_name)
            count = yield from self._table.add_write_perm(header.broker_name)
            if header.moves_keys:
                self._table.key_queues.set_keyless(header.broker_name, is_keyless=False)
            after = self._describe_write_perm(header.broker_name)
            request.notes.compare(f"Broker:{header.broker_name}", before=before, after=after)
            self._log("broker.write_added", request, header.broker_name, count)
            result = headers.AddWritePermOfBrokerResponseHeader(add_topic_count=count)
            return Response(ext=to_ext(result))

        is_saved = header.moves_keys or header.broker_name in self._table.drained
        result = self._turns.take(request, adding(), long=self._is_long(header.broker_name))
        return self._respond_when_saved(result) if is_saved else result

    def _respond_when_saved(self, result: Response | Later) -> Later:
        """Wait until a drain and its moved keys are on disk. Otherwise a restart would undo it."""

        async def later() -> Response | Parked:
            response = result if isinstance(result, Response) else await result()
            if not await self._key_queue_file.save():
                text = "changed, but that is not on disk yet: see the nameserver's log"
                raise Refused(ResponseCode.SYSTEM_ERROR, text)
            return response

        return later

    def _describe_write_perm(self, broker_name: str) -> dict[str, bool]:
        return {"write permission wiped": broker_name in self._table.wiped}

    def _is_long(self, broker_name: str) -> bool:
        return self._table.topics.count_of(broker_name) > SLICE

    def _log(self, event: str, request: Request, broker_name: str, count: int) -> None:
        log.info(event, broker=broker_name, topics=count, peer=request.session.peer_address)

    def delete_topic(
        self, request: Request, header: headers.DeleteTopicFromNamesrvRequestHeader
    ) -> Response:
        """DELETE_TOPIC_IN_NAMESRV: remove a topic's routes. Also succeeds for an unknown topic."""
        count = self._table.delete_topic(header.topic, header.cluster_name)
        if count:
            peer = request.session.peer_address
            log.info("topic.deleted", topic=header.topic, brokers=count, peer=peer)
        return Response()

    def update_config(self, request: Request, _header: object) -> Response:
        """UPDATE_NAMESRV_CONFIG: change hot switches until the next start."""
        before = self._hot.texts()
        changed = self._hot.update(parse_config(request.command.body))
        request.notes.compare("Nameserver", before=before, after=self._hot.texts())
        if changed:
            log.warning("config.changed", peer=request.session.peer_address, **changed)
        return Response()

    def get_config(self, _request: Request, _header: object) -> Response:
        """GET_NAMESRV_CONFIG: all settings as text."""
        return Response(body=format_config(shown_settings(self._config, self._hot.texts())))
