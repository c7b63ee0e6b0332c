"""Finds every attribute of topics and groups, with a value that is not its default."""

from broker_trio.model.settings.attribute_values import (
    BOOLEANS,
    GROUP_VALUES,
    MESSAGE_TYPE,
    TOPIC_VALUES,
    Values,
)

NUMBER = 20


def choose_value(allowed: Values, parent: str) -> object:
    """A value as people write it in YAML. Free text gets the name of the topic `parent`."""
    if callable(allowed):
        return parent
    if isinstance(allowed, range):
        return NUMBER if NUMBER in allowed else allowed[-1]
    return True if allowed == BOOLEANS else max(allowed)


def declare_all_attributes(topic: str, group: str) -> dict[str, list[dict]]:
    """The inventory's variables for a parent of lite topics and its group, with all attributes."""
    of_topic = {name: choose_value(allowed, topic) for name, allowed in TOPIC_VALUES.items()}
    of_group = {name: choose_value(allowed, topic) for name, allowed in GROUP_VALUES.items()}
    return {
        "topics": [{"name": topic, "attributes": of_topic | {MESSAGE_TYPE: "LITE"}}],
        "groups_of_consumers": [{"name": group, "attributes": of_group}],
    }
