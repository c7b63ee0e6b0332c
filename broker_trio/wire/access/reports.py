"""Bodies of our own queries about accounts and their rights.

access/__init__.py defines would-be denials. `wire/bodies/coding/codec.py` encodes the bodies.

26202 ACCESS          AccessQuery ─▶ AccessAnswer   who the sender is; whether a right is given
26203 ACCESS_REPORT   no body        ─▶ AccessReport   whom `enforcing` refuses, or would refuse
"""

import msgspec

from broker_trio.wire.access.users import PolicyEntryInfo


class AccessQuery(msgspec.Struct, frozen=True, kw_only=True):
    """Asks who the sender is, or whether an account has a right.

    The commands `whoami` and `account test` send it to a server, and the console does at a sign-in.
    `user` and `address` (an IP address) are the sender's unless an administrator names them.
    `action` and `resource`, such as Pub and `Topic:orders`, name the right to test, if any.
    """

    user: str = ""
    action: str = ""
    resource: str = ""
    address: str = ""


class AccessAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """A server's response to an `AccessQuery`.

    `user` is empty for a sender who is not signed in, `type` for an account that is unknown.
    """

    mode: str = "disabled"  # of [auth]
    user: str = ""
    type: str = ""  # of the account: Super (an administrator) or Normal
    status: str = ""  # of the account: enable or disable
    address: str = ""  # the IP address that the query named, or else the sender's
    allowed: bool | None = None  # None if no right was asked about
    entry: PolicyEntryInfo | None = None  # the policy entry that decides
    old_secret: bool = False  # the query was signed with the account's old secret
    tls: bool = False  # the query came over TLS


class WouldBeDenial(msgspec.Struct, kw_only=True):
    """Requests of one kind that `enforcing` refuses; `address` is that of the last one."""

    user: str = ""  # as the request claims it; empty if it has no signature
    action: str = ""
    resource: str = ""
    # "account": there is no usable one; "signature": it is wrong; "right": the account lacks it;
    # "plaintext": an administrator has connected without TLS
    cause: str = ""
    count: int = 0
    address: str = ""
    last_ms: int = 0  # the time of the last one, since 1970


class AccessConnection(msgspec.Struct, frozen=True, kw_only=True):
    """An open connection, with the account of its last valid signature."""

    address: str = ""
    client_id: str = ""
    user: str = ""
    tls: bool = False


class AccessReport(msgspec.Struct, frozen=True, kw_only=True):
    """One server's modes, would-be denials, connections and keys.

    Each broker and nameserver sends it on request to commands such as `account gaps` and `doctor`.

    `gaps` are the would-be denials. `known` has eight hex digits for each key in use: under inner
    (the cluster secret), pair, ca and certificate.
    """

    mode: str = "disabled"  # of [auth]
    tls_mode: str = "disabled"
    plaintext_from: list[str] = []  # the networks that need no TLS
    since_ms: int = 0  # would-be denials have been noted since then
    fingerprint: int = 0  # equal in servers with equal accounts
    gaps: list[WouldBeDenial] = []
    connections: list[AccessConnection] = []
    known: dict[str, list[str]] = {}
