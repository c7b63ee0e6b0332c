"""Prepares the topic into which `topic replay` sends messages from backups.

run.py calls this module after it has read the backups, and before it sends anything. A missing
topic is created with the settings that the backups have, and an existing one must be able to take
the messages. Messages that it already has are not sent again. For messages of lite topics, the
topic must be set up as their parent.
"""

from collections.abc import Sequence
from typing import NamedTuple

from msgspec.structs import replace

from broker_trio.client.admin.admin import Admin
from broker_trio.client.errors import NoRoute
from broker_trio.model.lite import LITE_TYPE, is_lite_parent
from broker_trio.model.route import Perm
from broker_trio.model.topic import TopicConfig
from broker_trio.ops.errors import SafetyRefusal
from broker_trio.ops.replay.copies import fingerprint_message
from broker_trio.ops.replay.saved_log import CLOCK_MARGIN_MS, SavedLog, ShowProgress
from broker_trio.ops.replay.selection import ReplaySelection
from broker_trio.ops.replay.survey import ReplayRequest, SourceSurvey
from broker_trio.ops.text import now_ms


class SavedConfig(NamedTuple):
    """Settings for a new topic. `is_guessed`: no backup had them."""

    config: TopicConfig
    is_guessed: bool


def find_saved_config(
    log: SavedLog, survey: SourceSurvey, request: ReplayRequest, last_ms: int
) -> SavedConfig | None:
    """Return the settings from the time of the last message; None if the broker lacked the topic.

    It blocks. The newest backup may be from after the topic's deletion.
    """
    saved = None
    for entry in reversed(log.list_entries_around(last_ms)):
        saved = saved or log.read_topics(entry).get(request.topic)
    if saved is None and not survey.found:
        return None
    config = saved or TopicConfig(request.topic, survey.queues, survey.queues)
    attributes = dict(config.attributes)
    if survey.has_lite_topics:
        attributes["message.type"] = LITE_TYPE
    config = replace(
        config,
        topic_name=request.to_topic,
        read_queue_nums=max(config.read_queue_nums, survey.queues),
        write_queue_nums=max(config.write_queue_nums, survey.queues),
        perm=Perm.READ | Perm.WRITE,
        attributes=attributes,
    )
    return SavedConfig(config, is_guessed=saved is None)


def count_usable_queues(config: TopicConfig) -> int:
    return min(config.read_queue_nums, config.write_queue_nums)


def check_destination(config: TopicConfig, broker: str, survey: SourceSurvey) -> None:
    """Raises `SafetyRefusal` if the topic cannot take these messages."""
    topic = config.topic_name
    if not (config.perm & Perm.READ and config.perm & Perm.WRITE and count_usable_queues(config)):
        raise SafetyRefusal(
            f"topic {topic} on {broker} has no queue that may be both read and written",
            "allow that with broker-trio topic change, or name another topic with --to",
        )
    if survey.has_lite_topics and not is_lite_parent(config):
        raise SafetyRefusal(
            f"the messages belong to lite topics, but topic {topic} on {broker} is no parent",
            "make it one with broker-trio topic create --lite, or name a new topic with --to",
        )


def check_lite_groups_get_some(
    config: TopicConfig, request: ReplayRequest, surveys: Sequence[SourceSurvey]
) -> None:
    """Raises `SafetyRefusal` if another topic's plain messages would go to a parent."""
    is_other_parent = request.to_topic != request.topic and is_lite_parent(config)
    if is_other_parent and not any(survey.has_lite_topics for survey in surveys):
        raise SafetyRefusal(
            f"topic {request.to_topic} is a parent of lite topics, but the messages are in none",
            "make a plain topic with broker-trio topic create, and name it with --to",
        )


async def fetch_configs(admin: Admin, topic: str) -> dict[str, TopicConfig]:
    """Return the topic's settings by broker. Raises `SafetyRefusal` unless all of them respond."""
    try:
        route = await admin.topics.route(topic)
    except NoRoute:
        return {}
    configs = await admin.topics.configs(topic)
    if silent := sorted({data.broker_name for data in route.queue_datas} - configs.keys()):
        raise SafetyRefusal(
            f"no master of {', '.join(silent)} responds, so the replay cannot tell which messages "
            f"topic {topic} already has",
            "run it again when broker-trio cluster list shows every master",
        )
    return configs


async def create_destination(admin: Admin, broker: str, config: TopicConfig) -> None:
    attributes = ",".join(f"+{name}={value}" for name, value in config.attributes.items())
    await admin.topics.put(replace(config, attributes={}), broker=broker, attributes=attributes)


async def remove_present(
    admin: Admin, topic: str, first_ms: int, selection: ReplaySelection, show_progress: ShowProgress
) -> int:
    """Take the messages that the topic has out of the selection, and return their number."""
    since_ms = min(first_ms, now_ms()) - CLOCK_MARGIN_MS
    present = 0
    compared = 0
    for queue, address in (await admin.offsets.queues(topic)).items():
        begin = await admin.offsets.at_time(queue, address, since_ms)
        _, end = await admin.offsets.bounds(queue, address)
        async for message in admin.messages.walk(queue, address, begin, end):
            present += selection.mark_present(fingerprint_message(message))
            compared += 1
            show_progress(f"compared {compared:,} messages that {topic} has")
    return present
