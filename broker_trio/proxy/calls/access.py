"""Checks the signature and the rights of gRPC calls, by the same code as a broker's requests.

`MessagingService` calls `sender_of` when a call opens, which authenticates it. Handlers then call
`require` with the rights that they need.

A gRPC client's signature covers only a date, and no part of the request. Whoever reads one can use
the account. So a signature counts only over TLS, from loopback, or from `tls.plaintext_from`.
"""

import hmac
import re
from functools import lru_cache
from typing import Final, NamedTuple, final

import msgspec

from broker_trio.access.control import AccessControl
from broker_trio.access.gate import FAILURE_WAIT_S, FAILURES_MAX, RequestSender
from broker_trio.model.access.account import CLUSTER_USER
from broker_trio.model.access.policy import Need
from broker_trio.model.access.secret import Secret
from broker_trio.model.addresses import host_of, is_loopback
from broker_trio.model.errors import Refused
from broker_trio.proxy.grpc.call import GrpcCall
from broker_trio.proxy.shares import UNAUTHENTICATED
from broker_trio.proxy.status import CallRefused, StatusCode
from broker_trio.remoting.tls.network import TlsNetwork

CLIENT_ID_CHARS_MAX: Final = 255
NOT_SIGNED_IN: Final = "not allowed: give the access key and the secret of an enabled account"
TLS_ONLY: Final = "enable TLS in the client, or add its network to tls.plaintext_from of the proxy"
_AUTHORIZATION: Final = re.compile(
    rb"MQv2-HMAC-SHA1 +Credential=([^/, ]*)[^,]*,.*\bSignature=([0-9A-Fa-f]{40})?"
)
_DATE: Final = re.compile(rb"[0-9TZ:.+-]{8,40}")  # so that no remoting signature can stand in


class SenderProblem(NamedTuple):
    """Why every call of a sender is refused."""

    code: StatusCode
    text: str


NO_ACCOUNTS: Final = SenderProblem(StatusCode.TOO_MANY_REQUESTS, "the proxy waits for the accounts")


@final
class CallSender:
    """Who makes a call. `known` is None while accounts are disabled."""

    __slots__ = ("client_id", "known", "problem", "user")

    def __init__(self, client_id: str) -> None:
        self.client_id = client_id
        self.user = ""
        self.known: RequestSender | None = None
        self.problem: SenderProblem | None = None

    @property
    def is_checked(self) -> bool:
        """Whether the sender's rights need checking. If not, `require` always passes."""
        return self.known is not None or self.problem is not None

    @property
    def is_early(self) -> bool:
        """Whether the call arrived before the proxy had loaded the accounts."""
        return self.problem is NO_ACCOUNTS

    def tenant_at(self, peer_address: str) -> str:
        """Return the sender's tenant: the account or address whose share of the limits it uses."""
        if self.known is not None and self.known.claimed and self.user:
            return f"account {self.user}"
        return f"address {host_of(peer_address)}" if self.may() else UNAUTHENTICATED

    def may(self, *needs: Need) -> bool:
        """Whether the sender has these rights now. Nothing is counted or logged."""
        if self.problem is not None:
            return False
        known = self.known
        if known is None:
            return True
        rights = [known.may(need) for need in needs]  # this also refreshes `known.account`
        is_signed_in = known.account is not None or not known.is_enforced
        return all(rights) and is_signed_in


@final
class CallAccess:
    """Authenticates and authorises the calls of one worker."""

    def __init__(self, access: AccessControl, tls: TlsNetwork) -> None:
        self._access = access
        self._tls = tls
        self._needs_tls = tls.settings.mode == "enforcing"
        listed = msgspec.structs.replace(tls.settings, mode="enforcing").allows_plaintext
        self._is_listed = lru_cache(1_024)(lambda host: listed(f"{host}:0"))

    def sender_of(self, call: GrpcCall) -> CallSender:
        sender = CallSender(call.header(b"x-mq-client-id"))
        connection = call.connection
        peer = connection.peer_address
        if self._needs_tls and not connection.is_tls and not self._is_listed(host_of(peer)):
            self._tls.refused_plaintext(peer)
            text = f"this port speaks TLS only: {TLS_ONLY}"
            sender.problem = SenderProblem(StatusCode.UNAUTHORIZED, text)
        elif not 0 < len(sender.client_id) <= CLIENT_ID_CHARS_MAX:
            text = f"the metadata x-mq-client-id must have 1 to {CLIENT_ID_CHARS_MAX} characters"
            sender.problem = SenderProblem(StatusCode.CLIENT_ID_REQUIRED, text)
        elif self._access.not_ready:
            sender.problem = NO_ACCOUNTS
        elif self._access.gate is not None:
            self._sign_in(sender, call)
        return sender

    def _sign_in(self, sender: CallSender, call: GrpcCall) -> None:
        gate = self._access.gate
        connection = call.connection
        assert gate is not None
        found = _AUTHORIZATION.match(call.metadata.get(b"authorization", b""))
        user = found[1].decode("utf-8", "replace") if found else ""
        signature = found[2].lower() if found and found[2] else b""
        date = call.metadata.get(b"x-mq-date-time", b"")
        peer = connection.peer_address
        is_private = connection.is_tls or is_loopback(peer) or self._is_listed(host_of(peer))
        may_try = user != CLUSTER_USER and connection.sign_in_failures < FAILURES_MAX

        def is_proven(secret: Secret) -> bool:
            right = hmac.digest(secret.reveal().encode(), date, "sha1").hex().encode()
            return hmac.compare_digest(right, signature) and may_try and bool(_DATE.fullmatch(date))

        known = gate.sender_by(user, is_proven, peer, connection.is_tls)
        sender.known = known
        if user and not is_private:  # whatever the signature, so that none is confirmed here
            known.account = None
            known.cause = "plaintext"
        if known.account is not None:
            sender.user = known.account.name
            if user:  # anybody could put an unsigned call between two guesses
                connection.sign_in_failures = 0
        elif known.is_enforced and user:
            connection.sign_in_failures += 1
            if connection.sign_in_failures == FAILURES_MAX:
                connection.drain()

    def require(self, sender: CallSender, *needs: Need) -> None:
        """Count the check, and raise `CallRefused` unless the sender may do that."""
        if sender.problem is not None:
            raise CallRefused(sender.problem.code, sender.problem.text)
        gate = self._access.gate
        known = sender.known
        if gate is None or known is None:
            return
        known.needs = needs
        try:
            gate.admit(known, count=1)
        except Refused as refusal:
            if known.account is not None and known.claimed:
                raise CallRefused(StatusCode.FORBIDDEN, refusal.remark) from None
            text = f"accounts need TLS: {TLS_ONLY}" if known.cause == "plaintext" else NOT_SIGNED_IN
            raise CallRefused(StatusCode.UNAUTHORIZED, text, FAILURE_WAIT_S) from None
