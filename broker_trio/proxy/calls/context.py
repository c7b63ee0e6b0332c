"""Holds what all handlers share, and reads the fields that several requests have."""

from dataclasses import dataclass
from typing import Final

from broker_trio.model import names
from broker_trio.model.subscription import SQL92, TAG
from broker_trio.proxy.calls.access import CallAccess, CallSender
from broker_trio.proxy.cluster.clients import ClientRoll
from broker_trio.proxy.cluster.facts import ClusterFacts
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


@dataclass(frozen=True, slots=True)
class CallContext:
    """The parts of one worker."""

    access: CallAccess
    masters: BrokerMasters
    facts: ClusterFacts
    clients: ClientRoll
    tasks: TaskPool
    stats: ProxyStats

    def consumer(self, sender: CallSender, group: Proto, topic: Proto) -> tuple[str, str]:
        """The names of a group and a topic that the sender may consume. Raises `CallRefused`."""
        group_name, topic_name = group_of(group), topic_of(topic)
        if sender.is_checked:
            self.access.require(sender, on_topic(SUB, topic_name), on_group(SUB, group_name))
        return group_name, topic_name


def deadline_of(call: GrpcCall) -> float:
    """When the response must leave, so that the client gets it and not its own timeout."""
    return call.began + min(call.timeout_s(), CALL_S_MAX) - WAY_BACK_S


def topic_of(resource: Proto) -> str:
    """Raises `CallRefused`. The namespace is ignored, as by Apache's proxy."""
    name: str = resource.name
    try:
        names.check_topic(name)
    except ValueError as error:
        raise CallRefused(StatusCode.ILLEGAL_TOPIC, str(error)) from None
    if names.is_system_topic(name) or names.is_retry(name):
        raise CallRefused(StatusCode.ILLEGAL_TOPIC, f"the topic {name} is reserved for brokers")
    return name


def group_of(resource: Proto) -> str:
    """Raises `CallRefused`."""
    name: str = resource.name
    try:
        names.check_group(name)
    except ValueError as error:
        raise CallRefused(StatusCode.ILLEGAL_CONSUMER_GROUP, str(error)) from None
    if names.is_system_group(name):
        text = f"the group {name} is reserved for brokers"
        raise CallRefused(StatusCode.ILLEGAL_CONSUMER_GROUP, text)
    return name


def filter_of(expression: Proto) -> tuple[str, str]:
    """The type and the text of a filter, which the broker parses. Raises `CallRefused`."""
    text: str = expression.expression
    if len(text) > EXPRESSION_CHARS_MAX:
        problem = f"the filter has {len(text)} characters, limit {EXPRESSION_CHARS_MAX}"
        raise CallRefused(StatusCode.ILLEGAL_FILTER_EXPRESSION, problem)
    return (SQL92, text) if expression.type == pb.FilterType.SQL else (TAG, text or "*")


def succeed(call: GrpcCall, response: Proto) -> None:
    response.status.code = StatusCode.OK
    call.finish(OK, response)


def set_status(status: Proto, refusal: CallRefused) -> None:
    status.code, status.message = refusal.code, refusal.text


def finish_entries(call: GrpcCall, response: Proto) -> None:
    """Finish with the status that all entries of the response have, if they agree."""
    entries = response.entries
    first, status = entries[0].status, response.status
    code = status.code = first.code
    if len(entries) > 1 and any(entry.status.code != code for entry in entries):
        code = status.code = StatusCode.MULTIPLE_RESULTS.value
    elif code != StatusCode.OK:
        status.message = first.message
    call.finish(str(code), response)
