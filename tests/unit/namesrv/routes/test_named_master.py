"""A nameserver that does not hear a master leads clients to the one that a replica names."""

import pytest

from broker_trio.model.errors import Refused
from broker_trio.namesrv.config import RoutesSection
from broker_trio.namesrv.routes import views
from broker_trio.namesrv.routes.table import RouteTable
from tests.unit.namesrv.routes.registrations import registration

ONE, TWO, THREE = "10.0.0.1:10911", "10.0.0.2:10911", "10.0.0.3:10911"


@pytest.fixture
def table():
    return RouteTable(RoutesSection())


def register(table, number, master, *topics):
    address = f"10.0.0.{number}:10911"
    new = registration(*topics, addr=address, broker_id=number, session=number, master_addr=master)
    table.register(new, 0.0)


def shown(table):
    (broker,) = views.pick_route(table, "T1").broker_datas
    assert views.cluster_info(table)[0] == {"broker-a": broker}
    assert table.has_master("broker-a") == (0 in broker.broker_addrs)
    table.check_invariants()
    return broker.broker_addrs


def test_route_stays_while_the_slave_names_the_lost_master(table):
    table.register(registration(), 0.0)
    register(table, 2, ONE)
    table.connection_closed(1)
    assert shown(table) == {0: ONE, 2: TWO}
    assert views.broker_counts(table) == {("c", "slave"): 1}
    register(table, 2, "")
    assert shown(table) == {2: TWO}


def test_registered_master_wins_and_keeps_its_topics(table):
    table.register(registration(), 0.0)
    register(table, 2, THREE, "T1", "of the slave")
    assert shown(table) == {0: ONE, 2: TWO}
    assert "of the slave" not in table.topics


def test_restarted_nameserver_takes_the_topics_from_the_slave(table):
    register(table, 2, ONE)
    assert shown(table) == {0: ONE, 2: TWO}


def test_later_name_wins_although_the_earlier_is_repeated(table):
    register(table, 2, ONE)
    register(table, 1, TWO)
    register(table, 2, ONE)
    assert shown(table) == {0: TWO, 1: ONE}


def test_only_a_change_of_the_name_voids_cached_routes(table):
    register(table, 2, ONE)
    before = table.revision
    register(table, 2, ONE)
    assert table.revision == before
    register(table, 2, "")
    assert table.revision > before


def test_name_that_would_break_a_clients_parser_is_refused(table):
    with pytest.raises(Refused, match="masterAddr"):
        register(table, 2, "a:1,b:2")
