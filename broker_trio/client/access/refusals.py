"""Turns a server's refusal into the exception that `Calls` raises, such as `NotSignedIn`.

Code 16 (NO_PERMISSION) may mean a wrong secret, a missing right, or only a read-only topic. Our
servers mark the refusals that concern an account with a header field; those of Apache's brokers are
known by their texts.
"""

import re
from collections.abc import Iterable
from typing import Final

from broker_trio.client.errors import BrokerRefused, NotAllowed, NotSignedIn
from broker_trio.model.codes import ResponseCode
from broker_trio.wire.access.signing import REFUSAL
from broker_trio.wire.frames.command import Command

APACHE_SIGN_IN: Final = re.compile(
    r"username cannot be null|check signature failed|User:\S+ is (not found|disabled)"
)
APACHE_RIGHT: Final = " has no permission to access "


def is_sign_in_refused(response: Command) -> bool:
    """Whether the peer accepted no account, so that another secret might help."""
    return response.code == ResponseCode.NO_PERMISSION and (
        response.ext.get(REFUSAL) == "sign_in" or bool(APACHE_SIGN_IN.match(response.remark or ""))
    )


def is_denied(error: BaseException, *, group: str, topics: Iterable[str] = ()) -> bool:
    """Whether an account was refused for this group or one of these topics.

    Apache's brokers and ours name the resource only in the remark, as the word `Group:NAME`.
    """
    resources = {f"Group:{group}", *(f"Topic:{topic}" for topic in topics)}
    return isinstance(error, NotAllowed) and not resources.isdisjoint(error.remark.split())


def refusal_of(address: str, response: Command, account: str) -> BrokerRefused:
    """Turn a refusal into its exception.

    `account` describes the client's account; it is empty without one.
    """
    kind = response.ext.get(REFUSAL)
    remark = response.remark or ""
    if response.code != ResponseCode.NO_PERMISSION:
        return BrokerRefused(address, response.code, remark)
    # The server allows this request only over TLS, so the error names the URL to use.
    if kind == "tls":
        return NotAllowed(address, remark, f"{remark}: rocketmqs://{address}")
    # The account is known, but lacks a right.
    if kind == "right" or APACHE_RIGHT in remark:
        return NotAllowed(address, remark, remark)
    if is_sign_in_refused(response):
        text = f"{address} does not know this account or secret: {account}"
        missing = f"{address} requires an account: give a user and a secret file"
        return NotSignedIn(address, remark, text if account else missing)
    # The refusal does not concern an account: the topic is read-only, for example.
    return BrokerRefused(address, response.code, remark)
