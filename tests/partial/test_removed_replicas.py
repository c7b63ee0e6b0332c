"""`events` fails for a replica that is missing, and not for one that was removed on purpose."""

from pathlib import Path
from unittest import mock

import pytest

from broker_trio.model.pair import MemberStatus
from tests.guards.stage import MASTER, SLAVE, address_of, kill, open_stage

pytestmark = pytest.mark.slow


def test_replica_is_missed_only_while_its_pair_counts_on_it(tmp_path: Path) -> None:
    with open_stage(tmp_path, on_disk=False) as stage:
        stage.do(kill(SLAVE))
        silent = f"{MASTER} at {address_of(SLAVE)}: "
        assert f"incomplete: {silent}" in stage.run("events", code=1).stderr
        # A replica that is removed was on another host. On this one, it would be a former port.
        with (
            mock.patch.object(MemberStatus, "peers", {}),
            mock.patch("broker_trio.ops.views.events._is_former_port", return_value=False),
        ):
            assert f"note: {silent}was removed" in stage.run("events").stderr
