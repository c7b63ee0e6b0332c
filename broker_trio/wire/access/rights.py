"""Says which rights each request needs, by what its header or body names.

A code without a row is for administrators. Rights that depend on stored data are asked for by the
handler, through `Request.require`: an id or an offset may belong to a message of any topic, and
Java's clients strip their namespace from the topic of a decision and of a retry.
"""

from collections.abc import Callable, Iterable
from typing import Final

from broker_trio.model.access.policy import Action, Need
from broker_trio.model.codes import RequestCode
from broker_trio.model.names import TBW102, group_of, is_retry, reply_topic
from broker_trio.wire.bodies.group import decode_group_config, decode_group_config_list
from broker_trio.wire.bodies.lock import decode_lock_request
from broker_trio.wire.bodies.topic_config import decode_topic_config_list
from broker_trio.wire.frames.command import Command

Actions = tuple[Action, ...]
Rule = Callable[[Command, str], list[Need]]
"""The needs of a request at a program of the named cluster. Raises `RemoteProtocolError`."""

PUB: Final[Actions] = ("Pub",)
SUB: Final[Actions] = ("Sub",)
GET: Final[Actions] = ("Get",)
READ: Final[Actions] = ("Sub", "Get")
CREATE: Final[Actions] = ("Create",)
UPDATE: Final[Actions] = ("Update",)
DELETE: Final[Actions] = ("Delete",)

NAMES_KEPT_MAX: Final = 256  # of one rule
KEPT_CHARS_MAX: Final = 255  # longer names belong to no topic and no group

ADMINISTRATION: Final = Need((), "administrators")  # no entry of a policy gives these two
INNER_WORK: Final = Need((), "the cluster's own programs")


def on_topic(actions: Actions, topic: str) -> Need:
    """The need for a topic; the retries and dead letters of a group count as that group."""
    if (group := group_of(topic)) is not None:
        return Need(actions, "Group:" + group, "Topic:" + topic)
    return Need(actions, "Topic:" + topic)


def on_group(actions: Actions, group: str) -> Need:
    return Need(actions, "Group:" + group)


def on_cluster(actions: Actions, cluster: str) -> Need:
    return Need(actions, "Cluster:" + cluster)


def _always(*needs: Need) -> Rule:
    return lambda _command, _cluster: list(needs)


def _named(actions: Actions, topic: str = "", group: str = "") -> Rule:
    """The rule for the topic and the group in these fields; one with `?` may be empty."""
    fields = [
        (need, field.rstrip("?"), not field.endswith("?"))
        for need, field in ((on_topic, topic), (on_group, group))
        if field
    ]
    keys = [field for _, field, _ in fields]
    kept: dict[tuple[object, ...], list[Need]] = {}  # a consumer names the same two in each pull

    def rule(command: Command, _cluster: str) -> list[Need]:
        values = tuple(map(command.ext.get, keys))
        needs = kept.get(values)
        if needs is None:
            needs = [
                need(actions, name)
                for need, field, is_required in fields
                if (name := str(command.ext.get(field, ""))) or is_required
            ]
            if len(kept) >= NAMES_KEPT_MAX:
                kept.clear()
            if all(type(one) is str and len(one) <= KEPT_CHARS_MAX for one in values):
                kept[values] = needs
        return needs.copy()

    return rule


def _cluster(actions: Actions) -> Rule:
    return lambda _command, cluster: [on_cluster(actions, cluster)]


def _named_cluster(actions: Actions) -> Rule:
    return lambda command, own: [on_cluster(actions, str(command.ext.get("clusterName") or own))]


def _send(topic_field: str) -> Rule:
    def rule(command: Command, _cluster: str) -> list[Need]:
        topic = str(command.ext.get(topic_field, ""))
        return [on_topic(SUB if is_retry(topic) else PUB, topic)]

    return rule


def _reply(_command: Command, cluster: str) -> list[Need]:
    """A reply reaches its requester whatever topic the header names."""
    return [on_topic(PUB, reply_topic(cluster))]


def _route(command: Command, _cluster: str) -> list[Need]:
    topic = str(command.ext.get("topic", ""))
    if topic == TBW102:  # every Java client asks for it, whatever it sends to
        return []
    return [on_topic(READ if is_retry(topic) else PUB + READ, topic)]


def _timers(command: Command, cluster: str) -> list[Need]:
    """A list shows tags and keys of messages, so the right on the cluster gives only counts."""
    if topic := command.ext.get("topic"):
        return [on_topic(GET, str(topic))]
    return [on_cluster(GET, cluster) if str(command.ext.get("count", 0)) == "0" else ADMINISTRATION]


def _pending(command: Command, cluster: str) -> list[Need]:
    topic = command.ext.get("topic")
    return [on_topic(READ, str(topic)) if topic else on_cluster(GET, cluster)]


def _lock(command: Command, _cluster: str) -> list[Need]:
    return [on_group(SUB, decode_lock_request(command.body, command.serialize).consumer_group)]


def _new_topics(command: Command, _cluster: str) -> list[Need]:
    configs = decode_topic_config_list(command.body, command.serialize)
    return [on_topic(CREATE, config.topic_name) for config in configs]


def _new_group(command: Command, _cluster: str) -> list[Need]:
    return [on_group(CREATE, decode_group_config(command.body, command.serialize).group_name)]


def _new_groups(command: Command, _cluster: str) -> list[Need]:
    configs = decode_group_config_list(command.body, command.serialize)
    return [on_group(CREATE, config.group_name) for config in configs]


def _listed(need: Callable[[Actions, str], Need], field: str, separator: str) -> Rule:
    return lambda command, _cluster: [
        need(GET, name) for name in str(command.ext.get(field, "")).split(separator) if name
    ]


def _both(first: Rule, second: Rule) -> Rule:
    return lambda command, cluster: first(command, cluster) + second(command, cluster)


def _codes(names: str) -> Iterable[RequestCode]:
    return (RequestCode[name] for name in names.split())


# fmt: off
_ROWS: Final[dict[str, Rule]] = {
    "CHECK_CLIENT_CONFIG GET_BROKER_CLUSTER_INFO": _always(),
    # The handlers of this row ask for rights themselves.
    "VIEW_MESSAGE_BY_ID END_TRANSACTION HEART_BEAT AUTH_GET_USER AUTH_GET_ACL ACCESS": _always(),
    "OVERVIEW": _always(),  # lists only what the sender may inspect
    "GET_ROUTEINFO_BY_TOPIC": _route,
    "SEND_MESSAGE": _send("topic"),
    "SEND_MESSAGE_V2 SEND_BATCH_MESSAGE": _send("b"),
    "SEND_REPLY_MESSAGE SEND_REPLY_MESSAGE_V2": _reply,
    "RECALL_MESSAGE": _named(PUB, "topic"),
    "RESUME_CHECK_HALF_MESSAGE": _named(UPDATE, "topic?"),
    "PULL_MESSAGE LITE_PULL_MESSAGE": _named(SUB, "topic", "consumerGroup"),
    """QUERY_MESSAGE SEARCH_OFFSET_BY_TIMESTAMP GET_MAX_OFFSET GET_MIN_OFFSET
       GET_EARLIEST_MSG_STORETIME""": _named(READ, "topic"),
    "QUERY_CONSUMER_OFFSET": _named(READ, "topic", "consumerGroup"),
    "UPDATE_CONSUMER_OFFSET": _named(SUB + UPDATE, "topic", "consumerGroup"),
    "CONSUMER_SEND_MSG_BACK": _named(SUB, group="group"),
    "CONSUME_MESSAGE_DIRECTLY": _named(SUB, group="consumerGroup"),
    "UNREGISTER_CLIENT": _named(SUB, group="consumerGroup?"),
    "GET_CONSUMER_LIST_BY_GROUP GET_CONSUMER_CONNECTION_LIST": _named(READ, group="consumerGroup"),
    "LOCK_BATCH_MQ UNLOCK_BATCH_MQ": _lock,
    "UPDATE_AND_CREATE_TOPIC": _named(CREATE, "topic"),
    "UPDATE_AND_CREATE_TOPIC_LIST": _new_topics,
    "UPDATE_AND_CREATE_SUBSCRIPTIONGROUP": _new_group,
    "UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST": _new_groups,
    "DELETE_TOPIC_IN_BROKER": _named(DELETE, "topic"),
    "DELETE_SUBSCRIPTIONGROUP": _named(DELETE, group="groupName"),
    "GET_TOPIC_STATS_INFO QUERY_TOPIC_CONSUME_BY_WHO GET_TOPIC_CONFIG": _named(GET, "topic"),
    "QUERY_TOPICS_BY_CONSUMER GET_SUBSCRIPTIONGROUP_CONFIG": _named(GET, group="group"),
    "GET_CONSUMER_RUNNING_INFO": _named(GET, group="consumerGroup"),
    "INVOKE_BROKER_TO_GET_CONSUMER_STATUS QUERY_CONSUME_TIME_SPAN": _named(GET, "topic", "group"),
    "QUERY_SUBSCRIPTION_BY_CONSUMER": _named(GET, "topic?", "group"),
    "QUERY_CONSUME_QUEUE": _named(GET, "topic", "consumerGroup?"),
    "GET_CONSUME_STATS":
        _both(_named(GET, "topic?", "consumerGroup"), _listed(on_topic, "topicList", ";")),
    "QUERY_CORRECTION_OFFSET":
        _both(_named(GET, "topic", "compareGroup"), _listed(on_group, "filterGroups", ",")),
    "INVOKE_BROKER_TO_RESET_OFFSET UPDATE_AND_GET_GROUP_FORBIDDEN FORGET_CONSUMER_OFFSET":
        _named(UPDATE, "topic", "group"),
    "CLONE_GROUP_OFFSET": _named(UPDATE, "topic?", "destGroup"),
    """GET_ALL_TOPIC_CONFIG GET_BROKER_CONFIG GET_BROKER_RUNTIME_INFO GET_ALL_CONSUMER_OFFSET
       GET_ALL_DELAY_OFFSET GET_TIMER_CHECK_POINT GET_TIMER_METRICS GET_KV_CONFIG
       GET_ALL_SUBSCRIPTIONGROUP_CONFIG GET_PRODUCER_CONNECTION_LIST GET_KVLIST_BY_NAMESPACE
       GET_ALL_TOPIC_LIST_FROM_NAMESERVER GET_TOPICS_BY_CLUSTER GET_SYSTEM_TOPIC_LIST_FROM_NS
       GET_SYSTEM_TOPIC_LIST_FROM_BROKER GET_UNIT_TOPIC_LIST GET_HAS_UNIT_SUB_TOPIC_LIST
       GET_HAS_UNIT_SUB_UNUNIT_TOPIC_LIST VIEW_BROKER_STATS_DATA GET_BROKER_CONSUME_STATS
       GET_NAMESRV_CONFIG GET_ALL_PRODUCER_INFO GET_BROKER_HA_STATUS PAIR_STATUS HOST_FACTS
       LIST_TRANSACTIONS""": _cluster(GET),
    "LIST_TIMERS": _timers,
    "COUNT_PENDING": _pending,
    """PUT_KV_CONFIG DELETE_KV_CONFIG WIPE_WRITE_PERM_OF_BROKER ADD_WRITE_PERM_OF_BROKER
       REGISTER_TOPIC_IN_NAMESRV CLEAN_EXPIRED_CONSUMEQUEUE CLEAN_UNUSED_TOPIC
       DELETE_EXPIRED_COMMITLOG""": _cluster(UPDATE),
    "QUERY_DATA_VERSION GET_BROKER_MEMBER_GROUP": _named_cluster(GET),
    "REGISTER_BROKER UNREGISTER_BROKER BROKER_HEARTBEAT DELETE_TOPIC_IN_NAMESRV":
        _named_cluster(UPDATE),
    "PAIR_CONFIRM PAIR_RECORD PAIR_PASS PAIR_PASS_CONSUMERS ACCOUNTS": _always(INNER_WORK),
}

AUDITED: Final = frozenset(_codes("""
    UPDATE_AND_CREATE_TOPIC UPDATE_AND_CREATE_TOPIC_LIST DELETE_TOPIC_IN_BROKER
    DELETE_TOPIC_IN_NAMESRV UPDATE_AND_CREATE_SUBSCRIPTIONGROUP DELETE_SUBSCRIPTIONGROUP
    UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST UPDATE_AND_GET_GROUP_FORBIDDEN
    INVOKE_BROKER_TO_RESET_OFFSET CLONE_GROUP_OFFSET FORGET_CONSUMER_OFFSET
    UPDATE_BROKER_CONFIG UPDATE_NAMESRV_CONFIG PUT_KV_CONFIG DELETE_KV_CONFIG UNREGISTER_BROKER
    WIPE_WRITE_PERM_OF_BROKER ADD_WRITE_PERM_OF_BROKER CLEAN_EXPIRED_CONSUMEQUEUE CLEAN_UNUSED_TOPIC
    DELETE_EXPIRED_COMMITLOG RESUME_CHECK_HALF_MESSAGE PAIR_ORDER PAIR_ADOPT
    AUTH_CREATE_USER AUTH_UPDATE_USER AUTH_DELETE_USER AUTH_CREATE_ACL AUTH_UPDATE_ACL
    AUTH_DELETE_ACL"""))
"""The administrative changes: each gets a line in the audit log."""
# fmt: on

ALWAYS_ENFORCED: Final = frozenset(
    {RequestCode.ACCOUNTS, *(code for code in RequestCode if code.name.startswith("AUTH_"))}
)
"""Refused under `permissive` too, or a stranger could make an account that outlasts that mode."""

RULES: Final = {code: rule for names, rule in _ROWS.items() for code in _codes(names)}


def rule_of(code: RequestCode) -> Rule:
    return RULES.get(code) or _always(ADMINISTRATION)
