"""Secrets, names, policies, signatures and bodies, without any server."""

import base64
import hmac

import pytest

from broker_trio.model.access.account import Account, check_account
from broker_trio.model.access.policy import Need, deciding, read_entry
from broker_trio.model.access.secret import Secret, read_secrets
from broker_trio.wire.access import reports, users
from broker_trio.wire.access.rights import SUB, on_group, on_topic
from broker_trio.wire.access.signing import Signer, signed_fields
from broker_trio.wire.bodies.coding.codec import decode_body, encode_body
from broker_trio.wire.frames.command import Command, Serialize

SECRET = Secret("canary-canary")


def test_no_text_shows_a_secret():
    values = [SECRET, Account("shop", SECRET), users.UserInfo(password=SECRET.reveal())]
    assert "canary" not in "".join(f"{value} {value!r}" for value in values)


def test_a_file_of_secrets_may_come_from_any_editor():
    content = b"\xef\xbb\xbfcanary-canary \r\n\r\n12345678"
    assert read_secrets(content) == (SECRET, Secret("12345678"))


@pytest.mark.parametrize(
    "content", [b"", b"\n", b"canary", b"canary\xff-canary", b"canary\0canary"]
)
def test_a_bad_file_of_secrets_is_refused_without_its_content(content):
    with pytest.raises(ValueError, match=r"^the (file|secret)(?!.*canary)"):
        read_secrets(content)


@pytest.mark.parametrize(
    ("account", "message"),
    [
        *[
            (Account(name, SECRET), "not a valid account name")
            for name in ("", "a b", "a:b", "ä", "a\n", "a" * 129)
        ],
        (Account("broker-trio", SECRET), "own servers"),
        (Account("shop"), "needs a secret"),
        (Account("shop", SECRET, old_secret=Secret("short")), "5 characters"),
        (Account("anonymous", SECRET), "has no secret"),
        (Account("anonymous", type="Super"), "cannot be Super"),
    ],
)
def test_accounts_that_no_table_may_hold(account, message):
    with pytest.raises(ValueError, match=message):
        check_account(account)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("orders", ["Pub"]), "not a resource"),
        (("Topic:a*b", ["Pub"]), "not a resource"),
        (("Queue:a", ["Pub"]), "not a valid kind of resource"),
        (("Topic:a", []), "needs actions"),
        (("Topic:a", ["Write"]), "not a valid action"),
        (("Topic:a", ["Pub"], ["10.0.0.*"]), "not an IP address"),
        (("Topic:a", ["Pub"], [], ""), "not a valid decision"),
    ],
)
def test_entries_that_no_policy_may_hold(words, message):
    with pytest.raises(ValueError, match=message):
        read_entry(*words)


def test_the_most_specific_custom_entry_decides():
    patterns = ("topic:orders", "Topic:orders*", "Topic:o*", "Topic:*", "*")
    ranked = [read_entry(pattern, ["pub"]) for pattern in patterns]
    ranked.append(read_entry("Topic:orders", ["All"], policy_type="Default"))
    others = [read_entry("Group:orders", ["All"]), read_entry("Topic:order*", ["Sub"])]
    need = Need(("Pub", "Get"), "Topic:orders")
    found = [deciding(others + ranked[first:][::-1], need, "10.0.0.1") for first in range(7)]
    assert found == [*ranked, None]


@pytest.mark.parametrize(
    ("need", "ranked", "others"),
    [
        (
            on_topic(SUB, "%DLQ%g"),
            "Topic:%DLQ%g Topic:%DLQ%* Group:g Group:* *",
            "Topic:* Topic:%* Topic:%RETRY%g Topic:g",
        ),
        (on_topic(SUB, "%RETRY%dev%g"), "Topic:%RETRY%* Namespace:dev Group:d*", "Topic:dev%*"),
        (on_group(SUB, "g"), "Group:g", "Topic:%DLQ%g Topic:%RETRY%* Namespace:g Namespace:*"),
        (
            on_topic(SUB, "dev%t"),
            "Topic:dev%t Topic:dev%t* Namespace:dev Namespace:d* Topic:*",
            "Namespace:de Namespace:dev2 Group:dev%*",
        ),
    ],
)
def test_entries_for_dead_letters_and_namespaces_count(need, ranked, others):
    ranked, others = (
        [read_entry(one, ["Sub"]) for one in text.split()] for text in (ranked, others)
    )
    found = [deciding(others + ranked[first:][::-1], need, "") for first in range(len(ranked) + 1)]
    assert found == [*ranked, None]


@pytest.mark.parametrize("kind", ["Custom", "Default"])
def test_traces_are_allowed_until_they_are_denied(kind):
    need = Need(("Pub",), "Topic:RMQ_SYS_TRACE_TOPIC")
    denial = read_entry(need.resource, ["Pub"], [], "Deny", kind)
    assert deciding([], need, "10.0.0.1").decision == "Allow"
    assert deciding([denial], need, "10.0.0.1") == denial


def test_an_entry_counts_only_from_its_addresses():
    entry = read_entry("*", ["All"], ["10.30.4.0/24", "fd00::1"])
    hosts = ["10.30.4.7", "[::ffff:10.30.4.7]", "[fd00::1]", "10.30.5.7", "[fd00::2]", ""]
    need = Need(("Pub",), "Topic:a")
    assert [host for host in hosts if deciding([entry], need, host)] == hosts[:3]


@pytest.mark.parametrize("secret", ["12345678", "ü" * 32, "x" * 65])
def test_a_signature_is_the_hmac_of_the_sorted_values_and_the_body(secret):
    command = Command(10, ext={"b": 7, "a": "ä", "c": True, "Signature": "old"}, body=b"body")
    command = Signer("shop", Secret(secret))(command)
    digest = hmac.digest(secret.encode(), "shopä7truebody".encode(), "sha1")
    assert command.ext["Signature"] == base64.b64encode(digest).decode()


def test_old_java_clients_do_not_sign_the_mark_of_a_query():
    ext = {"_UNIQUE_KEY_QUERY": "true", "key": "k"}
    assert [signed_fields(Command(12, ext=ext, version=v)) for v in (399, 400)] == [b"k", b"truek"]


def test_bodies_come_back_as_they_were():
    entries = (read_entry("Topic:a", ["Pub"], ["10.0.0.0/8"], "Deny", "Default"),)
    (acl,) = users.decode_infos(users.encode_info([users.acl_of("shop", entries)]), users.AclInfo)
    assert users.entries_of(acl) == entries
    report = reports.AccessReport(gaps=[reports.WouldBeDenial(count=2)], known={"inner": ["00"]})
    for serialize in Serialize:
        assert decode_body(encode_body(report, serialize), serialize, type(report)) == report
