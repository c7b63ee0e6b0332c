"""A change of a topic or group that leaves a pair out names it, and is no success."""

from collections.abc import Iterator
from unittest import mock

import pytest

from broker_trio.client.admin.problems import DoneInPart
from playbooks.plugins.module_utils.rmq_cli import Cli
from tests.guards.stage import MASTER, SINGLE, SLAVE, Stage, kill, open_stage
from tests.guards.ways import OnStage
from tests.unit.client.admin.cluster import Running

pytestmark = pytest.mark.slow

CHANGES = [
    "topic create new",
    "topic create new --dry-run",
    "topic create new --cluster DefaultCluster",
    "topic create orders",
    "topic change orders --perm rw",
    "group create new",
    "group change billing --retries 3",
    "group bar billing orders --yes",
    "group allow billing orders",
    "group delete doomed --yes",
    "topic delete doomed --yes",
]


@pytest.fixture(scope="class", params=[(MASTER,), (MASTER, SLAVE)], ids=["no master", "absent"])
def stage(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Stage]:
    with open_stage(tmp_path_factory.mktemp("changes"), on_disk=False) as stage:
        stage.run("topic", "create", "doomed")
        stage.run("group", "create", "doomed")
        for name in request.param:
            stage.do(kill(name))
        yield stage


class TestPairLeftOut:
    @pytest.mark.parametrize("line", CHANGES)
    def test_command_names_the_pair_and_fails(self, stage: Stage, line: str) -> None:
        assert MASTER in stage.run(*line.split(), code=1).stderr

    @pytest.mark.parametrize(
        "line", ["topic create chosen", "group create chosen", "topic change orders --perm rw"]
    )
    def test_change_on_a_chosen_broker_succeeds(self, stage: Stage, line: str) -> None:
        assert MASTER not in stage.run(*line.split(), "--broker", SINGLE).output

    def test_library_says_where_the_change_was_made(self, stage: Stage) -> None:
        async def create(cluster: Running) -> DoneInPart:
            with pytest.raises(DoneInPart) as raised:
                await cluster.admin.groups.create("of-library", {})
            return raised.value

        error = stage.do(create)
        assert (error.done, list(error.problems)) == ([SINGLE], [MASTER])

    @pytest.mark.parametrize("kind", ["topic", "group"])
    def test_playbooks_go_on_and_warn(self, stage: Stage, kind: str) -> None:
        """site.yml is to finish the other hosts while a master's host is down."""
        module = OnStage(stage, program="broker-trio", nameservers=[stage.nameservers])
        with mock.patch.object(module, "warn") as warn:
            assert Cli(module).must(kind, "create", "declared")["brokers"] == [SINGLE]
        assert MASTER in warn.call_args.args[0]


def test_drained_pair_fails_no_change(tmp_path_factory: pytest.TempPathFactory) -> None:
    with open_stage(tmp_path_factory.mktemp("changes"), on_disk=False) as stage:
        stage.run("cluster", "drain", MASTER, "--yes")
        for name in (MASTER, SLAVE):
            stage.do(kill(name))
        for line in ("topic create new", "group create new", "topic change orders --perm rw"):
            assert MASTER not in stage.run(*line.split()).output
