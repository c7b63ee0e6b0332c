"""Holds what the proxy's gRPC handlers share, and reads the fields that several requests have.

Each worker has one `CallContext`, which all handlers get. The `read_…` functions validate a name or
a filter. `succeed` and `finish_entries` send a response.
"""

from dataclasses import dataclass
from typing import Final, NamedTuple

from broker_trio.model import names
from broker_trio.model.subscription import SQL92, TAG
from broker_trio.proxy.calls.access import CallAccess, CallSender
from broker_trio.proxy.cluster.clients import ClientRoll
from broker_trio.proxy.cluster.facts import ClusterFacts, GroupAndTopic
from broker_trio.proxy.cluster.lite_sets import ClientLiteSets
from broker_trio.proxy.cluster.masters import BrokerMasters
from broker_trio.proxy.grpc.call import GrpcCall
from broker_trio.proxy.grpc.schema import Proto, pb
from broker_trio.proxy.stats import ProxyStats
from broker_trio.proxy.status import CallRefused, StatusCode
from broker_trio.proxy.tasks import TaskPool
from broker_trio.wire.access.rights import SUB, on_group, on_topic

OK: Final = "20000"  # as a label of the metrics
CALL_S_MAX: Final = 30.0
WAY_BACK_S: Final = 0.05
EXPRESSION_CHARS_MAX: Final = 16 << 10


class FilterText(NamedTuple):
    """A consumer's filter, which the broker parses. `kind` is TAG or SQL92."""

    kind: str
    expression: str


@dataclass(frozen=True, slots=True)
class CallContext:
    """The parts of one worker that handlers use. `facts` caches topics and groups."""

    access: CallAccess
    masters: BrokerMasters
    facts: ClusterFacts
    clients: ClientRoll
    lite_sets: ClientLiteSets
    tasks: TaskPool
    stats: ProxyStats

    def authorize_consumer(self, sender: CallSender, group: Proto, topic: Proto) -> GroupAndTopic:
        """The names of a group and a topic that the sender may consume. Raises `CallRefused`."""
        group_name = read_group(group)
        topic_name = read_topic(topic)
        if sender.is_checked:
            self.access.require(sender, on_topic(SUB, topic_name), on_group(SUB, group_name))
        return GroupAndTopic(group_name, topic_name)


def deadline_of(call: GrpcCall) -> float:
    """When the response must leave, so that the client gets it and not its own timeout."""
    return call.began + min(call.timeout_s(), CALL_S_MAX) - WAY_BACK_S


def read_topic(resource: Proto) -> str:
    """The topic's name. Raises `CallRefused`. The namespace is ignored, as by Apache's proxy."""
    name: str = resource.name
    try:
        names.check_topic(name)
    except ValueError as error:
        raise CallRefused(StatusCode.ILLEGAL_TOPIC, str(error)) from None
    is_reserved = names.is_system_topic(name) or names.is_retry(name)
    if is_reserved and name != names.CANARY_TOPIC:
        raise CallRefused(StatusCode.ILLEGAL_TOPIC, f"the topic {name} is reserved for brokers")
    return name


def read_group(resource: Proto) -> str:
    """The group's name. Raises `CallRefused`."""
    name: str = resource.name
    try:
        names.check_group(name)
    except ValueError as error:
        raise CallRefused(StatusCode.ILLEGAL_CONSUMER_GROUP, str(error)) from None
    if names.is_system_group(name) and not name.startswith(names.CANARY_GROUP):
        text = f"the group {name} is reserved for brokers"
        raise CallRefused(StatusCode.ILLEGAL_CONSUMER_GROUP, text)
    return name


def read_filter(expression: Proto) -> FilterText:
    """Read the filter of a call. Raises `CallRefused` for a filter that is too long."""
    text: str = expression.expression
    if len(text) > EXPRESSION_CHARS_MAX:
        problem = f"the filter has {len(text)} characters, limit {EXPRESSION_CHARS_MAX}"
        raise CallRefused(StatusCode.ILLEGAL_FILTER_EXPRESSION, problem)
    if expression.type == pb.FilterType.SQL:
        return FilterText(SQL92, text)
    return FilterText(TAG, text or "*")


def succeed(call: GrpcCall, response: Proto) -> None:
    response.status.code = StatusCode.OK
    call.finish(OK, response)


def set_status(status: Proto, refusal: CallRefused) -> None:
    status.code = refusal.code
    status.message = refusal.text


def finish_entries(call: GrpcCall, response: Proto) -> None:
    """Finish with the status that all entries of the response have, if they agree."""
    entries = response.entries
    first = entries[0].status
    code = first.code
    if len(entries) > 1 and any(entry.status.code != code for entry in entries):
        code = StatusCode.MULTIPLE_RESULTS.value
    elif code != StatusCode.OK:
        response.status.message = first.message
    response.status.code = code
    call.finish(str(code), response)
