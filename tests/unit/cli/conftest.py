"""What the command line's tests share: a fake cluster, and a way to run commands against it."""

from pathlib import Path

import pytest

from broker_trio.ops.connection import default_nameservers as here
from tests.unit.cli.commands import Run
from tests.unit.cli.fake_cluster import FakeCluster


@pytest.fixture(autouse=True)
def config_directory(
    tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> Path:
    """A host without servers of ours: the directory whose nameservers are asked, to be filled."""
    directory = tmp_path_factory.mktemp("etc") / "broker-trio"
    monkeypatch.setattr(here, "DIRECTORY", directory)
    return directory


@pytest.fixture
def cluster() -> FakeCluster:
    return FakeCluster()


@pytest.fixture
def run(cluster: FakeCluster) -> Run:
    return Run(cluster.connect)
