"""The rights that a request needs follow from exactly the names in it."""

from broker_trio.wire.access import rights
from broker_trio.wire.frames.command import Command


def test_needs_follow_the_fields_of_a_request():
    for rule, fields, expected in (
        (rights.send_message, {"b": "%RETRY%g", "topic": "t"}, "Sub Group:g"),
        (rights.send_message, {"b": "%DLQ%g"}, "Pub Group:g"),
        (rights.find_route, {"topic": "TBW102"}, ""),
        (rights.find_route, {"topic": "%RETRY%g"}, "Sub Get Group:g"),
        (rights.list_timers, {}, "Get Cluster:own"),
        (rights.list_timers, {"count": 1}, "administrators"),
        (rights.count_pending, {}, "Get Cluster:own"),
        (rights.register_broker, {}, "Update Cluster:own"),
        (rights.register_broker, {"clusterName": "c"}, "Update Cluster:c"),
        (rights.consume_stats, {"topicList": "a;;b"}, "Get Group:, Get Topic:a, Get Topic:b"),
    ):
        needs = rule.needs(Command(310, ext=fields), "own")
        assert ", ".join(" ".join([*one.actions, one.resource]) for one in needs) == expected


def test_rule_describes_itself_for_the_reference():
    assert rights.named(rights.READ, "t", "g").text == "`Sub` or `Get` on the topic and the group"
    assert rights.named(rights.PUB, group="g").text == "`Pub` on the group"


def test_rule_remembers_a_limited_number_of_short_names():
    rule = rights.named(rights.SUB, "topic", "group")

    def find(topic):
        return rule.needs(Command(11, ext={"topic": topic, "group": "g"}), "own")[0]

    assert find("t" * 256) is not find("t" * 256)
    first = find("t" * 255)
    for number in range(256):
        assert find("t" * 255) is first
        find(str(number))
    assert find("t" * 255) is not first


def test_need_for_dead_letters_names_their_group_and_their_topic():
    assert rights.on_topic(rights.GET, "%DLQ%g") == (("Get",), "Group:g", "Topic:%DLQ%g")
