"""Whom a proxy believes, and whose share of its limits a call uses."""

import hmac
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from broker_trio.model.access.account import ANONYMOUS, Account
from broker_trio.model.tls import TlsSection
from broker_trio.proxy.calls.access import CallAccess
from broker_trio.proxy.shares import UNAUTHENTICATED
from broker_trio.proxy.status import CallRefused
from broker_trio.wire.access.rights import to_send
from tests.unit.access.lone_server import CLUSTER, ROOT, SHOP, LoneServer

WRONG = replace(SHOP, secret=ROOT.secret)
GUEST = Account(ANONYMOUS, entries=SHOP.entries)


class Connection:
    sign_in_failures = 0
    is_draining = False

    def __init__(
        self, accounts=(SHOP, GUEST), host="10.9.9.9", is_tls=True, tls="disabled", **auth
    ):
        self.peer_address, self.is_tls, self.refused = f"{host}:1", is_tls, []
        self.server = LoneServer(*accounts, **auth)
        settings = TlsSection(mode=tls, plaintext_from=("10.1.0.0/16",))
        network = SimpleNamespace(settings=settings, refused_plaintext=self.refused.append)
        self.access = CallAccess(self.server.access, network)

    def drain(self):
        self.is_draining = True

    def call(self, account, topic="T", client_id="c", date=b"20270101T000000Z"):
        """Return "OK", or the name of the status."""
        metadata = {b"x-mq-date-time": date, b"x-mq-client-id": client_id.encode()}
        if account:
            key = account.secret and account.secret.reveal().encode()
            signature = hmac.digest(key, date, "sha1").hex().upper() if key else ""
            text = f"MQv2-HMAC-SHA1 Credential={account.name}, Signature={signature}"
            metadata[b"authorization"] = text.encode()
        call = SimpleNamespace(connection=self, metadata=metadata, header=lambda _name: client_id)
        self.sender = self.access.sender_of(call)
        try:
            self.access.require(self.sender, to_send(topic))
        except CallRefused as refusal:
            self.text = refusal.text
            return refusal.code.name
        return "OK"


@pytest.mark.parametrize(
    ("options", "account", "topic", "status", "tenant"),
    [
        ({"tls": "enforcing"}, SHOP, "T", "OK", "account shop"),
        ({}, SHOP, "U", "FORBIDDEN", "account shop"),
        ({}, WRONG, "T", "UNAUTHORIZED", UNAUTHENTICATED),
        ({}, Account("shop"), "T", "UNAUTHORIZED", UNAUTHENTICATED),
        ({}, CLUSTER, "T", "UNAUTHORIZED", UNAUTHENTICATED),
        ({"is_tls": False}, None, "T", "OK", "address 10.9.9.9"),
        ({}, None, "U", "UNAUTHORIZED", "address 10.9.9.9"),
        ({"is_tls": False, "host": "127.0.0.1"}, SHOP, "T", "OK", "account shop"),
        (
            {"is_tls": False, "host": "10.1.0.1", "tls": "enforcing"},
            SHOP,
            "T",
            "OK",
            "account shop",
        ),
        ({"mode": "permissive"}, WRONG, "U", "OK", "address 10.9.9.9"),
        ({"mode": "disabled"}, WRONG, "U", "OK", "address 10.9.9.9"),
        ({"accounts": ()}, SHOP, "T", "TOO_MANY_REQUESTS", UNAUTHENTICATED),
    ],
)
def test_call_gets_the_rights_of_its_proven_sender(options, account, topic, status, tenant):
    connection = Connection(**options)
    assert connection.call(account, topic) == status
    sender = connection.sender
    assert sender.may(to_send("T"), to_send(topic)) == (status == "OK")
    assert sender.tenant_at(connection.peer_address) == tenant
    assert sender.is_checked == (options.get("mode") != "disabled")
    assert sender.is_early == (status == "TOO_MANY_REQUESTS")
    assert sum(connection.server.audit.results.values()) == (sender.known is not None)


@pytest.mark.parametrize("tls", ["permissive", "enforcing"])
def test_signature_in_plain_text_counts_for_nothing(tls):
    connection = Connection(is_tls=False, tls=tls)
    assert (connection.call(SHOP), "enable TLS" in connection.text) == ("UNAUTHORIZED", True)
    assert len(connection.refused) == (tls == "enforcing")


def test_call_needs_a_client_id_and_a_signed_date():
    connection = Connection()
    found = [connection.call(SHOP, client_id="c" * length) for length in (0, 1, 255, 256)]
    assert found == ["CLIENT_ID_REQUIRED", "OK", "OK", "CLIENT_ID_REQUIRED"]
    assert connection.call(SHOP, date=b"the fields of a send") == "UNAUTHORIZED"


def test_ten_wrong_guesses_in_a_row_end_the_connection():
    connection = Connection()
    for account in [WRONG] * 9 + [SHOP] + [WRONG] * 9 + [None]:
        connection.call(account)
    assert not connection.is_draining
    connection.call(WRONG)
    assert (connection.is_draining, connection.call(SHOP)) == (True, "UNAUTHORIZED")


@pytest.mark.parametrize(("mode", "account"), [("permissive", WRONG), ("enforcing", None)])
def test_served_or_unsigned_call_is_no_guess(mode, account):
    connection = Connection((SHOP,), mode=mode)
    connection.call(account)
    assert connection.sign_in_failures == 0
