"""A cached route equals a newly built one after any change, and the cache stays in its bounds."""

from contextlib import suppress
from random import Random

import pytest
from msgspec.structs import replace

from broker_trio.model.errors import Refused
from broker_trio.model.route import QueueData
from broker_trio.model.topic import DataVersion, TopicConfig
from broker_trio.namesrv.config import RoutesSection
from broker_trio.namesrv.routes.cache import ENTRY_BYTES, RouteCache, RouteQuery, build_route_body
from broker_trio.namesrv.routes.registration import MappingInfo
from broker_trio.namesrv.routes.table import RouteTable
from broker_trio.runtime.slices import at_once
from broker_trio.wire.frames.command import Serialize
from tests.unit.namesrv.routes.registrations import registration

PLAIN = RouteQuery(
    "T1", None, acting_master=False, floating=False, serialize=Serialize.JSON, is_standard_json=True
)
QUERIES = [
    PLAIN,
    PLAIN._replace(floating=True),
    PLAIN._replace(acting_master=True, is_standard_json=False),
    PLAIN._replace(topic="T2", order_topic_conf="a:4", serialize=Serialize.CBOR),
]
VARIANTS = {
    "cluster": ["c", "d"],
    "broker_name": ["a", "b"],
    "broker_addr": ["h1:10911", "h2:10911"],
    "broker_id": [0, 0, 1],
    "floating_addr": ["", "f1:10911", "f2:10911"],
    "zone_name": [None, "z"],
    "enable_acting_master": [None, True],
    "delete_missing_topics": [False, True],
    "mappings": [{}, {"T1": MappingInfo(topic="T1", bname="a")}],
    "topics": [
        {name: TopicConfig(name, queues) for name in names}
        for names, queues in [(("T1", "T2"), 4), (("T1", "T3"), 8)]
    ],
}


def list_other_changes(table, last):
    name = last.broker_name

    def begin_epoch_of_another_master():
        before, table.master_of = table.master_of, lambda _: "another store"
        table.fence(name)
        table.master_of = before

    return [
        begin_epoch_of_another_master,
        lambda: table.unregister(name, last.broker_addr),
        lambda: table.connection_closed(last.session_id),
        lambda: table.expire(now=1e6),
        lambda: table.register_topic("T1", [QueueData(name, 2, 2, 6)]),
        lambda: table.delete_topic("T1"),
        lambda: at_once(table.wipe_write_perm(name)),
        lambda: at_once(table.add_write_perm(name)),
    ]


@pytest.mark.parametrize("seed", range(3))
def test_cached_route_is_never_stale(seed):
    """Registrations differ in one field at a time, so that no change hides another."""
    random = Random(seed)
    table = RouteTable(RoutesSection())
    cache = RouteCache(table)
    last = registration("T1", "T2", name="a")
    for step in range(200):
        with suppress(Refused):
            if random.random() < 0.2:
                random.choice(list_other_changes(table, last))()
            else:
                field = random.choice(list(VARIANTS))
                changed = {field: random.choice(VARIANTS[field])}
                last = replace(last, data_version=DataVersion(counter=step), **changed)
                table.register(last, now=0)
        for query in QUERIES:
            assert cache.get(query) == build_route_body(table, query), step


def test_floating_address_leaves_the_route_when_its_broker_changes_cluster():
    table = RouteTable(RoutesSection())
    cache = RouteCache(table)
    table.register(registration(floating_addr="floating:1"), now=0)
    assert b"floating:1" in cache.get(PLAIN._replace(floating=True))
    table.register(registration(cluster="other"), now=0)
    assert b"floating:1" not in cache.get(PLAIN._replace(floating=True))


def test_repeated_registration_keeps_the_cached_route():
    table = RouteTable(RoutesSection())
    cache = RouteCache(table)
    table.register(registration(floating_addr="f:1"), now=0)
    body = cache.get(PLAIN)
    table.register(registration(floating_addr="f:1", session=2), now=30)
    assert cache.get(PLAIN) is body


def test_full_cache_drops_the_least_recently_used_route():
    table = RouteTable(RoutesSection())
    table.register(registration("T1", "T2", "T3"), now=0)
    room = 2 * (len(build_route_body(table, PLAIN)) + ENTRY_BYTES)
    cache = RouteCache(table, room)
    first, second, *_ = [
        cache.get(PLAIN._replace(topic=topic)) for topic in ("T1", "T2", "T1", "T3", "unknown")
    ]
    assert cache.used_bytes == room
    assert cache.get(PLAIN) is first
    assert cache.get(PLAIN._replace(topic="T2")) is not second
