"""The same raw request to Apache's servers and to ours gets the same response, or one listed here.

`KNOWN` is the whole list of differences, each with its reason. A difference that is not in it
fails, and so does one that is no longer there.
"""

from collections.abc import Iterator

import pytest

from tests.interop import raw
from tests.interop.cases_broker import BROKER
from tests.interop.cases_nameserver import NAMESERVER
from tests.interop.clusters import Cluster
from tests.interop.differ import Case, Side, describe_response, differences, sides

# What differs, path by path, and why. Paths lead into {code, ext, body, remark}.
STORED = {"ext.durability": "ours: whether the message was on disk when it was acknowledged"}
REFUSED = {
    "ext.MSG_REGION": "nobody reads the region of a refusal",
    "ext.TRACE_ON": "nobody traces a refusal",
}
PULLED = {
    "ext.groupSysFlag": "optional, and always 0 where there are no units",
    "ext.topicSysFlag": "optional, and always 0 where there are no units",
}
FOUND = PULLED | {"remark": "FOUND says no more than code 0"}
NO_FILTER = dict.fromkeys(
    [
        "code", "body", *PULLED, "ext.minOffset", "ext.maxOffset", "ext.nextBeginOffset",
        "ext.suggestWhichBrokerId",
    ],
    "23 with the cause; Apache ignores the filter and returns every message",
)  # fmt: skip
AHEAD = dict.fromkeys(
    NO_FILTER.keys() - PULLED.keys(),
    "messages of all tags; Apache answers 25 until the next heartbeat",
)
NO_QUEUE = PULLED | {"remark": "Apache makes a queue when it is asked for, ours with a message"}

_BROKER: dict[str, dict[str, str]] = {
    "pull, newer registration": AHEAD,
    **dict.fromkeys(
        [
            "send, by letters", "send, batch", "send, broker picks the queue",
            "send, retry topic of nobody", "send, delay level 99",
        ],
        STORED,
    ),
    **dict.fromkeys(
        [
            "send, topic with a space", "send, topic with a slash",
            "send, topic of 128 characters", "send, empty topic", "send, queue out of range",
            "send, body over 4 MiB", "send, forbidden topic", "send, half topic",
            "send, no template", "send, template without INHERIT",
            "send, properties too long",
        ],
        REFUSED,
    ),
    "send, empty body": {"code": "13, MESSAGE_ILLEGAL; Apache falls over it (1)"},
    **dict.fromkeys(["pull, found", "pull, two", "pull, one tag of two"], FOUND),
    "pull, SQL92 matches": FOUND,
    **dict.fromkeys(["pull, broken SQL92", "pull, unknown expression"], NO_FILTER),
    **dict.fromkeys(["pull, by registration", "pull, lite", "pull, SQL92"], PULLED),
    **dict.fromkeys(
        [
            "pull, none matches", "pull, below the first", "pull, at the end",
            "pull, one past the end", "pull, far past the end",
        ],
        PULLED,
    ),
    **dict.fromkeys(["pull, empty queue at 0", "pull, empty queue at 5"], NO_QUEUE),
    "all topics": {
        "body.attributes.message.type": "Apache's dashboard lists no topic without a type"
    },
    "all consumer offsets": {"body": "groupTopicMap is an index of Apache's own"},
    "query, no such key": {
        "ext.indexLastUpdateTimestamp": "ours tells it also where nothing was found"
    },
    "system topics": {"body.topicList": "ours has no revive topic, and no RocksDB"},
    "group config, none": {
        "body": "Apache makes a group of any name that is looked at; ours of those that are used",
        "code": "26, as the protocol has it",
    },
    "what it subscribes to": {"body.topicList": "Apache: only where offsets were committed"},
    "time spans, no messages": {
        "body[].delayTime": "Apache: the time since 1970, where nothing waits"
    },
    "correction, without the slow": {
        "body.correctionOffsets.0": "Apache deletes the offsets of the groups that are left out"
    },
    "units, for a group": {
        "body.queueData[].eval": "Apache: only with its extended units, which are off"
    },
    "run-time figures": {"body": "ours: three more, which the exporter wants"},
    "broker config": {"body": "Apache's settings that ours has not"},
}  # fmt: skip
_NAMESERVER: dict[str, dict[str, str]] = {
    "route, no topic": {"code": "1 for a header without a required field, wherever that is"},
    "cluster, after a refused broker": {
        "body.brokerAddrTable.nobody": "a refused registration leaves nothing behind in ours",
        "body.clusterAddrTable.Nowhere": "a refused registration leaves nothing behind in ours",
    },
    "node's old lookup": {"code": "no topic: an error by the protocol, and Node goes on"},
}
KNOWN = {f"broker: {name}": paths for name, paths in _BROKER.items()} | {
    f"nameserver: {name}": paths for name, paths in _NAMESERVER.items()
}


@pytest.fixture(scope="module")
def pair(ours: Cluster, apache: Cluster) -> Iterator[tuple[Side, Side]]:
    """Both makes with the same scene."""
    raw.runtime_info(apache.broker)  # It waits for the first sample, which one case compares.
    with sides(ours, apache) as found:
        yield found


def ids(case: Case) -> str:
    return case.name


@pytest.mark.parametrize("case", BROKER, ids=ids)
def test_broker_responses_match_apache(pair: tuple[Side, Side], case: Case) -> None:
    """Code, header fields and body are compared, except for known differences."""
    compare(pair, case, f"broker: {case.name}")


@pytest.mark.parametrize("case", NAMESERVER, ids=ids)
def test_nameserver_responses_match_apache(pair: tuple[Side, Side], case: Case) -> None:
    """Code, header fields and body are compared, except for known differences."""
    compare(pair, case, f"nameserver: {case.name}")


def compare(pair: tuple[Side, Side], case: Case, key: str) -> None:
    ours, apache = (describe_response(case, case.ask(side), side) for side in pair)
    found = differences(ours, apache)
    surprising = {path: values for path, values in found.items() if path not in KNOWN.get(key, {})}
    assert not surprising, surprising
    assert KNOWN.get(key, {}).keys() <= found.keys(), "a known difference is gone"


def test_every_known_difference_belongs_to_a_case() -> None:
    """A case that is renamed takes its differences along."""
    cases = {f"broker: {case.name}" for case in BROKER}
    cases |= {f"nameserver: {case.name}" for case in NAMESERVER}
    assert KNOWN.keys() <= cases
