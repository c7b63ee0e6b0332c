"""Fills topics, and lets groups consume them or give their messages up."""

import pytest

from tests.unit.cli.live import Live
from tests.unit.client.admin.cluster import Running


@pytest.fixture
def name(request: pytest.FixtureRequest) -> str:
    """A name for topics and groups that no other test of this file has."""
    return request.node.name.removeprefix("test_")[:60]


def filled(cluster: Live, topic: str, count: int = 4, queues: int = 2) -> None:
    cluster.run("topic", "create", topic, "--queues", str(queues))
    lines = "".join(f"{number}\n" for number in range(count))
    cluster.run("produce", topic, "--key", "k", "--tag", "TagA", "--quiet", stdin=lines)


def consumed(cluster: Live, topic: str, group: str, count: int) -> None:
    cluster.run("group", "create", group)
    words = ("consume", topic, "--group", group, "--from-first", "--count", str(count))
    cluster.run(*words)


def dead(cluster: Live, name: str, count: int = 3) -> None:
    """`count` messages that the group gave up, every other with a cause."""

    async def work(running: Running) -> None:
        for number in range(count):
            message_id = await running.send(name, b"%d" % number, tag="TagA", uniq=f"U{number}")
            cause = {"cause": "ValueError: bad price"} if number % 2 else {}
            await running.kill_off(name, message_id, **cause)

    cluster.run("topic", "create", name, "--queues", "1")
    cluster.run("group", "create", name)
    cluster.do(work)
