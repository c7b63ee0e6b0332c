"""Who may read and change accounts, and what a change keeps, saves and audits."""

import json

import pytest
import trio.testing
from msgspec.structs import replace

from broker_trio.access.spreading import Spreading
from broker_trio.model.access.policy import read_entry
from broker_trio.model.access.secret import Secret
from broker_trio.model.codes import RequestCode as Code
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.wire.access.users import acl_of, encode_info
from tests.unit.access.lone_server import CLUSTER, ROOT, SHOP, LoneServer
from tests.unit.access.rig import account
from tests.unit.broker.fakes import FakeSession

SEER = account("seer", type="Super", sees_secrets=True)
NEW = "sixteen letters!"


def update(server, name="shop", sender=ROOT, code=Code.AUTH_UPDATE_USER, **info):
    return server.ask(sender, code, json.dumps(info).encode(), username=name)


def list_audited(server):
    assert {one.subject for one in server.request.notes.changes} <= {"User:shop"}
    return {one.name: (one.before, one.after) for one in server.request.notes.changes}


@pytest.mark.parametrize(
    ("info", "changes", "audited"),
    [
        ({}, {}, {}),
        ({"userType": "super"}, {"type": "Super"}, {"type": ("Normal", "Super")}),
        ({"userStatus": "disable"}, {"status": "disable"}, {"status": ("enable", "disable")}),
        ({"oldPassword": ""}, {"old_secret": None}, {"has_old_secret": (True, False)}),
        ({"oldPassword": NEW}, {"old_secret": Secret(NEW)}, {}),
        (
            {"password": NEW},
            {"secret": Secret(NEW), "old_secret": None},
            {"secret": ("(old)", "(new)"), "has_old_secret": (True, False)},
        ),
    ],
)
async def test_update_changes_only_what_it_names(autojump_clock, info, changes, audited):
    server = LoneServer(ROOT, SHOP)
    assert (await update(server, **info)).ext == {"changed": str(bool(changes)).lower()}
    assert (server.table.get("shop"), list_audited(server)) == (replace(SHOP, **changes), audited)


async def test_creating_again_succeeds_only_with_the_same_settings(autojump_clock):
    server = LoneServer(ROOT)
    assert (await update(server, password=NEW)).code == ResponseCode.USER_NOT_EXIST
    for password, code in ((NEW, 0), (NEW, 0), (NEW * 2, ResponseCode.INVALID_PARAMETER)):
        assert (await update(server, code=Code.AUTH_CREATE_USER, password=password)).code == code
    server.table.put(SHOP, 1)
    assert (
        await update(server, code=Code.AUTH_CREATE_USER, password=SHOP.secret.reveal())
    ).code == 0
    assert "reserved" in (await update(server, CLUSTER.name, code=Code.AUTH_DELETE_USER)).remark
    await update(server, code=Code.AUTH_DELETE_USER)
    assert server.table.names() == ["root"]


async def test_administrator_cannot_obtain_an_account_that_sees_secrets(autojump_clock):
    server = LoneServer(ROOT, SHOP, SEER)
    assert "would see secrets" in (await update(server, seesSecrets=True)).remark
    assert "would see secrets" in (await update(server, "seer", password=NEW)).remark
    assert (await update(server, "seer", userStatus="disable")).code == 0
    assert (await update(server, sender=CLUSTER, seesSecrets=True)).code == 0


async def test_change_is_judged_by_the_latest_accounts_and_spread(autojump_clock, monkeypatch):
    server, spread = LoneServer(ROOT, SHOP), []

    async def exchange_now(_spreading):
        spread.append(server.table.get("shop").status)

    monkeypatch.setattr(Spreading, "exchange_now", exchange_now)
    server.disk.faults.fail("write")
    assert "not on this disk yet" in (await update(server, userStatus="disable")).remark
    assert spread == ["enable", "disable"]
    later = server.begin(ROOT, Code.AUTH_DELETE_USER, username="shop")
    server.table.delete("root", 1)
    with pytest.raises(Refused, match="NO_PERMISSION"):
        await later()


async def test_entries_are_added_and_removed_by_type_and_resource(autojump_clock):
    server = LoneServer(ROOT, SHOP)
    group = read_entry("Group:g", ["Sub"])
    fallback = replace(group, type="Default")
    body = encode_info(acl_of("shop", [group, fallback]))
    await server.ask(ROOT, Code.AUTH_CREATE_ACL, body, subject="user:shop")
    assert list_audited(server)["Group:g (Custom)"] == (None, "Allow Sub")
    for name, fields, left in (
        ("nobody", {"resource": "*"}, {*SHOP.entries, group, fallback}),
        ("shop", {"resource": "group:g"}, {*SHOP.entries, fallback}),
        ("shop", {"resource": "Group:g", "policyType": "default"}, {*SHOP.entries}),
        ("shop", {}, set()),
    ):
        response = await server.ask(ROOT, Code.AUTH_DELETE_ACL, subject=f"User:{name}", **fields)
        assert (response.code, set(server.table.get("shop").entries)) == (0, left)
    assert "not a subject" in (await server.ask(ROOT, Code.AUTH_GET_ACL, subject="shop")).remark


@pytest.mark.parametrize(
    ("reader", "session", "sees"),
    [
        (SHOP, {"is_tls": True}, False),
        (ROOT, {"is_tls": True}, False),
        (SEER, {}, False),
        (SEER, {"is_tls": True}, True),
        (SEER, {"peer_address": "127.0.0.1:1"}, True),
        (CLUSTER, {}, True),
    ],
)
async def test_secrets_are_shown_only_to_their_readers_in_private(reader, session, sees):
    server = LoneServer(ROOT, SHOP, SEER, trusts_plaintext=True)
    response = await server.ask(
        reader, Code.AUTH_GET_USER, username="shop", session=FakeSession(**session)
    )
    shown = [one.reveal().encode() in response.body for one in (SHOP.secret, SHOP.old_secret)]
    assert shown == [sees, sees]
    info = json.loads(response.body)
    assert info["hasOldPassword"] is info["shortPassword"] is True


async def test_lists_are_filtered_complete_and_for_administrators():
    others = [replace(account(f"u{n:02}"), secret=Secret(NEW)) for n in range(41)]
    server = LoneServer(SEER, SHOP, replace(account("anonymous"), secret=None), *others)

    async def list_all(code, **fields):
        return json.loads((await server.ask(SEER, code, **fields)).body)

    users = await list_all(Code.AUTH_LIST_USER)
    assert [one["username"] for one in users] == server.table.names()
    assert [one["username"] for one in users if one["shortPassword"]] == ["seer", "shop"]
    assert len(await list_all(Code.AUTH_LIST_USER, filter="u1")) == 10
    for fields, count in (
        ({}, 1),
        ({"subjectFilter": "r:sh", "resourceFilter": "Topic"}, 1),
        ({"subjectFilter": "u1"}, 0),
        ({"resourceFilter": "Group"}, 0),
    ):
        assert len(await list_all(Code.AUTH_LIST_ACL, **fields)) == count
    later = server.begin(SEER, Code.AUTH_LIST_USER, filter="u00")
    server.table.delete("u00", 1)
    with trio.testing.assert_checkpoints():
        assert (await later()).body == b"[]"
    assert b"Topic:T*" in (await server.ask(SHOP, Code.AUTH_GET_ACL, subject="User:shop")).body
    refused = await server.ask(SHOP, Code.AUTH_GET_USER, username="seer")
    assert refused.code == ResponseCode.NO_PERMISSION
