"""Names the status codes of RocketMQ's gRPC protocol, and turns a broker's refusal into one."""

from collections.abc import Mapping
from enum import IntEnum
from typing import Final

from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import BrokerTrioError
from broker_trio.wire.access.signing import REFUSAL
from broker_trio.wire.frames.command import Command
from broker_trio.wire.sends.reply import read_code

BUSY_DELAY_S: Final = 0.1  # a push consumer would return after 20 ms


class StatusCode(IntEnum):
    """The members of `apache.rocketmq.v2.Code` that a proxy sends."""

    OK = 20000
    MULTIPLE_RESULTS = 30000
    BAD_REQUEST = 40000
    ILLEGAL_ACCESS_POINT = 40001
    ILLEGAL_TOPIC = 40002
    ILLEGAL_CONSUMER_GROUP = 40003
    ILLEGAL_MESSAGE_TAG = 40004
    ILLEGAL_MESSAGE_KEY = 40005
    ILLEGAL_MESSAGE_GROUP = 40006
    ILLEGAL_MESSAGE_PROPERTY_KEY = 40007
    INVALID_TRANSACTION_ID = 40008
    ILLEGAL_MESSAGE_ID = 40009
    ILLEGAL_FILTER_EXPRESSION = 40010
    ILLEGAL_INVISIBLE_TIME = 40011
    ILLEGAL_DELIVERY_TIME = 40012
    INVALID_RECEIPT_HANDLE = 40013
    MESSAGE_PROPERTY_CONFLICT_WITH_TYPE = 40014
    MESSAGE_CORRUPTED = 40016
    CLIENT_ID_REQUIRED = 40017
    ILLEGAL_LITE_TOPIC = 40020
    UNAUTHORIZED = 40100
    FORBIDDEN = 40300
    MESSAGE_NOT_FOUND = 40401
    TOPIC_NOT_FOUND = 40402
    CONSUMER_GROUP_NOT_FOUND = 40403
    REQUEST_TIMEOUT = 40800
    MESSAGE_BODY_TOO_LARGE = 41301
    MESSAGE_BODY_EMPTY = 41302
    PRECONDITION_FAILED = 42800
    TOO_MANY_REQUESTS = 42900
    LITE_TOPIC_QUOTA_EXCEEDED = 42901
    LITE_SUBSCRIPTION_QUOTA_EXCEEDED = 42902
    MESSAGE_PROPERTIES_TOO_LARGE = 43101
    INTERNAL_SERVER_ERROR = 50001
    HA_NOT_AVAILABLE = 50002
    NOT_IMPLEMENTED = 50100
    PROXY_TIMEOUT = 50400
    MASTER_PERSISTENCE_TIMEOUT = 50401
    SLAVE_PERSISTENCE_TIMEOUT = 50402


OF_BROKERS: Final[Mapping[int, StatusCode]] = {
    ResponseCode.SYSTEM_BUSY: StatusCode.TOO_MANY_REQUESTS,
    ResponseCode.FLUSH_DISK_TIMEOUT: StatusCode.MASTER_PERSISTENCE_TIMEOUT,
    ResponseCode.SLAVE_NOT_AVAILABLE: StatusCode.HA_NOT_AVAILABLE,
    ResponseCode.FLUSH_SLAVE_TIMEOUT: StatusCode.SLAVE_PERSISTENCE_TIMEOUT,
    ResponseCode.NO_PERMISSION: StatusCode.FORBIDDEN,
    ResponseCode.TOPIC_NOT_EXIST: StatusCode.TOPIC_NOT_FOUND,
    ResponseCode.SUBSCRIPTION_PARSE_FAILED: StatusCode.ILLEGAL_FILTER_EXPRESSION,
    ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST: StatusCode.CONSUMER_GROUP_NOT_FOUND,
    ResponseCode.NO_MESSAGE: StatusCode.INVALID_RECEIPT_HANDLE,
    ResponseCode.POLLING_FULL: StatusCode.TOO_MANY_REQUESTS,
    ResponseCode.ILLEGAL_OPERATION: StatusCode.PRECONDITION_FAILED,
    ResponseCode.LMQ_QUOTA_EXCEEDED: StatusCode.LITE_TOPIC_QUOTA_EXCEEDED,
    ResponseCode.LITE_SUBSCRIPTION_QUOTA_EXCEEDED: StatusCode.LITE_SUBSCRIPTION_QUOTA_EXCEEDED,
}


class CallRefused(BrokerTrioError):
    """Raised by a handler to respond with this status and text, after `delay_s`."""

    def __init__(self, code: StatusCode, text: str, delay_s: float = 0.0) -> None:
        super().__init__(f"{code.name}: {text}")
        self.code = code
        self.text = text
        self.delay_s = BUSY_DELAY_S if code is StatusCode.TOO_MANY_REQUESTS else delay_s


def refusal_of(broker: str, response: Command, own: Mapping[int, StatusCode] = {}) -> CallRefused:
    """Translate a broker's refusal. `own` overrides the usual status of some response codes."""
    if REFUSAL in response.ext:
        text = f"{broker} does not accept this proxy: compare auth.inner_file and [tls] of both"
        return CallRefused(StatusCode.INTERNAL_SERVER_ERROR, text)
    read = read_code(response)
    code = own.get(read) or OF_BROKERS.get(read, StatusCode.INTERNAL_SERVER_ERROR)
    return CallRefused(code, f"{broker}: {response.remark or f'response code {response.code}'}")
