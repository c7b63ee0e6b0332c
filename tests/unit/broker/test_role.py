"""The role of a broker before replication is attached."""

from unittest.mock import Mock

import pytest

from broker_trio.broker.config import BrokerConfig, ClassicSection
from broker_trio.broker.role import BrokerRole
from broker_trio.model.errors import Refused


def test_unattached_replica_is_no_master():
    role = BrokerRole(Mock(), BrokerConfig(classic=ClassicSection(follow="10.0.0.1:10911")))
    assert not role.is_master()
    with pytest.raises(Refused, match="does not know its role"):
        role.check_write(1, 1)
