"""An attribute that was set can be read back."""

import pytest

from tests.unit.cli.live import live


@pytest.fixture(scope="module")
def cluster():
    with live(brokers=2) as found:
        yield found


@pytest.mark.parametrize(
    ("kind", "name", "value"),
    [("topic", "message.type", "FIFO"), ("group", "priority.factor", "5")],
)
def test_describe_shows_an_attribute_until_it_is_removed(cluster, kind, name, value):
    cluster.run(kind, "create", "payments")
    cluster.run(kind, "change", "payments", f"--attributes=+{name}={value}")
    printed = cluster.run(kind, "describe", "payments").stdout
    assert f"attributes on broker-a, broker-b: {name}={value}\n" in printed
    by_broker = cluster.json(kind, "describe", "payments")["attributes"]
    assert by_broker == {"broker-a": {name: value}, "broker-b": {name: value}}

    cluster.run(kind, "change", "payments", f"--attributes=-{name}")
    assert name not in cluster.run(kind, "describe", "payments").stdout


def test_lag_of_a_new_group_says_nothing_of_other_groups(cluster):
    cluster.run("group", "create", "billing")
    assert "billing has not consumed anything" in cluster.run("group", "lag", "billing").stdout
