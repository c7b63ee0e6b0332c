"""A nameserver remembers one address for each replica of a broker that has left."""

from broker_trio.namesrv.routes.last_addresses import LastAddresses
from broker_trio.namesrv.routes.registration import Registration


def remember(*registrations: tuple[str, int], store_id: str = "") -> dict[str, int]:
    addresses = LastAddresses()
    for address, broker_id in registrations:
        addresses.note(
            Registration(
                cluster="c",
                broker_name="a",
                broker_addr=address,
                broker_id=broker_id,
                session_id=1,
                store_id=store_id,
            )
        )
    assert addresses.list_departed({"a"}) == {}
    return addresses.list_departed(())["a"]


def test_moved_broker_is_remembered_at_its_new_address_only():
    assert remember(("old:1", 0), ("new:1", 0)) == {"new:1": 0}


def test_failover_keeps_both_replicas_and_the_known_id():
    assert remember(("x:1", 0), ("y:1", 2), ("y:1", 0), store_id="s") == {"x:1": 0, "y:1": 2}
