"""Holds what doctor sees of a healthy broker and nameserver."""

from broker_trio.client.admin.hosts import ClockDifference, NameserverTable
from broker_trio.ops.doctor.cluster_facts import BrokerSeen, NameserverSeen
from broker_trio.wire.bodies.facts import HostFacts, NameserverView

FACTS = HostFacts(
    role="broker", name="broker-a-0", version="1", open_files=10, open_files_max=1 << 20,
    disk_total=100, disk_free=60, nowait=True, route_fingerprint=1,
    nameservers=[NameserverView("10.0.0.1:9876", registered=True)],
)  # fmt: skip
TABLE = NameserverTable(frozenset({("broker-a", 0, "10.0.0.2:10911")}), frozenset({"orders"}))
NAMESERVER = NameserverSeen("10.0.0.1:9876", TABLE, FACTS, ClockDifference(0, 1))
BROKER = BrokerSeen(
    "broker-a", 0, "10.0.0.2:10911", {"commitLogDiskRatio": "0.4", "dispatchBehindBytes": "0"}, {},
    FACTS, ClockDifference(0, 1), replica_id=1,
)  # fmt: skip
