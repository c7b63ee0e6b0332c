"""HOST_FACTS tells the replicas of a pair apart."""

import pytest

from tests.guards.stage import MASTER, SINGLE, SLAVE, address_of, open_stage
from tests.unit.client.admin.cluster import Running


@pytest.mark.medium
def test_each_replica_reports_its_own_name(tmp_path):
    async def read_names(cluster: Running) -> list[str]:
        addresses = map(address_of, (SINGLE, MASTER, SLAVE))
        reports = [await cluster.admin.hosts.facts(one, lambda: 0) for one in addresses]
        return [report[0].name for report in reports if report]

    with open_stage(tmp_path, on_disk=False) as stage:
        assert stage.do(read_names) == ["broker-a-0", "broker-b-1", "broker-b-2"]
