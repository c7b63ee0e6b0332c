"""The broker's JSON files: any table prints as the standard library prints it with tabs."""

import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from broker_trio.model.group import SimpleSubscription, SubscriptionGroupConfig
from broker_trio.model.topic import DataVersion, TopicConfig
from broker_trio.wire.bodies.coding import convert as shape
from tests.unit.wire.whole import (
    encode_consumer_offsets_file,
    encode_groups_file,
    encode_topics_file,
)

pytestmark = pytest.mark.medium


WORDS = st.one_of(
    st.text(st.characters(codec="utf-8"), max_size=12),
    st.sampled_from(['"topicConfigTable":{}', '\n\t"offsetTable":{}', "pairResets", "null", "a/b"]),
)
LONGS = st.integers(-(2**63), 2**63 - 1)
VERSION = DataVersion(1, 1795406085767, 3)
TOPICS = st.builds(
    TopicConfig, WORDS, LONGS, LONGS, LONGS, WORDS, LONGS, st.booleans(),
    st.dictionaries(WORDS, WORDS, max_size=3),
)  # fmt: skip
GROUPS = st.builds(
    SubscriptionGroupConfig,
    WORDS,
    retry_max_times=LONGS,
    subscription_data_set=st.none() | st.lists(st.builds(SimpleSubscription, WORDS), max_size=2),
    attributes=st.dictionaries(WORDS, WORDS, max_size=2),
)


def by_the_library(members: dict[str, Any]) -> bytes:
    """The same text by another printer; struct members in their order by name."""
    tree = {"dataVersion": VERSION, **members}
    plain = shape.write(tree, str)
    return json.dumps(plain, indent="\t", separators=(",", ":"), ensure_ascii=False).encode()


@given(st.dictionaries(WORDS, TOPICS, max_size=4))
def test_topics_print_as_by_the_library(table: dict[str, TopicConfig]) -> None:
    """Whatever characters names and attributes have."""
    assert by_the_library({"topicConfigTable": table}) == encode_topics_file(VERSION, table)


@given(
    st.dictionaries(WORDS, GROUPS, max_size=3),
    st.dictionaries(WORDS, st.dictionaries(WORDS, LONGS, max_size=2), max_size=3),
)
def test_groups_print_as_by_the_library(
    table: dict[str, SubscriptionGroupConfig], forbidden: dict[str, dict[str, int]]
) -> None:
    """With what is barred, which stands before them."""
    expected = by_the_library({"forbiddenTable": forbidden, "subscriptionGroupTable": table})
    assert expected == encode_groups_file(VERSION, table, forbidden)


@given(
    st.dictionaries(WORDS, st.dictionaries(LONGS, LONGS, max_size=3), max_size=3),
    st.dictionaries(WORDS, LONGS, min_size=1, max_size=3),
    WORDS,
)
def test_offsets_print_as_by_the_library(
    table: dict[str, dict[int, int]], resets: dict[str, int], epoch: str
) -> None:
    """But for queue ids, which are bare and share a line as Apache has them."""
    text = encode_consumer_offsets_file(VERSION, table, epoch, resets)
    marks = {key: f"\x00{number}" for number, key in enumerate(table)}
    members = {"offsetTable": marks, "pairEpoch": epoch, "pairResets": resets}
    expected = by_the_library(members)
    for key, mark in marks.items():
        queues = ",".join(f"{queue}:{offset}" for queue, offset in table[key].items())
        shown = f"{{{queues}\n\t\t}}" if queues else "{}"
        expected = expected.replace(json.dumps(mark).encode(), shown.encode(), 1)
    assert expected == text
