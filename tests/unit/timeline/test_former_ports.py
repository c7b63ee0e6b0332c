"""A local cluster takes new ports at each start, and its former ones are no silent servers."""

import pytest

from broker_trio.ops.views.events import ServerTimeline, find_departed, list_departures
from broker_trio.wire.events import REGISTERED, ChangedValue, ServerEvent


@pytest.mark.parametrize(
    ("running", "size", "left", "silent"),
    [
        ({"here:3": "a"}, 1, ["here:1", "here:2"], []),
        ({"here:3": "a/1", "here:4": "a/2"}, 2, ["here:1", "here:2"], []),
        ({"here:3": "a/1"}, 2, ["here:1", "here:2", "here:4"], ["here:4"]),
        ({"here:1": "a/1", "new:1": "a/2"}, 2, ["old:1"], ["old:1"]),
        ({"here:4": "a/1", "here:5": "a/2"}, 3, ["here:1", "here:6"], ["here:6"]),
        ({"here:4": "a/1", "here:5": "a/2"}, None, ["here:6"], ["here:6"]),
    ],
    ids=["single broker", "pair", "dead replica", "replaced host", "dead learner", "unknown size"],
)
def test_only_brokers_that_are_gone_are_asked_at_their_last_address(running, size, left, silent):
    nameserver = ServerTimeline(name="nameserver", address="here:9876")
    for at_ms, address in enumerate(left):
        change = ChangedValue(subject="Broker:a", name=REGISTERED, before=address, after=None)
        nameserver.events.append(ServerEvent(at_ms=at_ms, kind="exit", text="", changes=[change]))
    present = {
        address: ServerTimeline(name=name, address=address, broker_name="a")
        for address, name in running.items()
    }
    sizes = {"a": size} if size else {}
    departed = find_departed(list_departures([nameserver]), present=present, sizes=sizes)
    assert list(departed) == silent
