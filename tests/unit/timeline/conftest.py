"""The cluster of the test's `rocketmq` mark, with a console."""

from tests.unit.console.conftest import cluster, mq, web, without_waits  # noqa: F401
