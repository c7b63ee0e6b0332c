"""Every form of the console comes back with its error, and with what was typed."""

import re
from urllib.parse import urlencode

import pytest

from broker_trio.client.errors import ClientError
from broker_trio.console import site
from broker_trio.console.visit import Visit

from .served import ADMIN

pytestmark = pytest.mark.medium

NAMES = {"topics": "chats", "groups": "bots", "dead-letters": "bots", "actions": "send"}


def own_fields(response):
    """The text fields of the forms that are sent to the page itself, with their values."""
    forms = re.findall(r"<form(?![^>]*action=)[^>]*>.*?</form>", response.html, re.DOTALL)
    if response.path.partition("?")[0] == "/message":  # Its form names its own page.
        forms = response.all(r'<form[^>]*action="/message">.*?</form>')
    pattern = r'<input (?:type="search" )?name="(\w+)" value="([^"]*)"'
    return dict(re.findall(pattern, "".join(forms)))


@pytest.fixture
async def chats(mq):
    await mq.admin.lite.create_parent("chats", queues=1)
    for group in ("bots", "humans"):
        await mq.admin.lite.create_group(group, "chats")


@pytest.mark.rocketmq(accounts=[ADMIN])
async def test_every_page_that_fails_keeps_its_form(web, chats, monkeypatch):
    await web.sign_in(ADMIN)
    paths = [key.removeprefix("GET ") for key in site.PAGES if key.startswith("GET ")]
    paths = [path.format(name=NAMES.get(path.split("/")[1], "absent")) for path in paths]
    forms = {path: fields for path in paths if (fields := own_fields(await web.get(path)))}
    assert len(forms) == len(site.FORMS)
    enter = Visit.enter

    async def fail(visit, cluster):
        await enter(visit, cluster)
        raise ClientError("not now")

    monkeypatch.setattr(Visit, "enter", fail)
    for path, fields in forms.items():
        typed = {name: f"my-{name}" for name in fields}
        response = await web.get(f"{path}?{urlencode(typed)}")
        assert ("not now" in response.text, own_fields(response)) == (True, typed), path


async def test_bad_values_come_back_in_their_form(web, chats):
    for path, error, kept in (
        ("/events?since=soon", "is not a time", 'value="soon"'),
        ("/topics/chats/messages?queue=x", "not a whole number", 'value="x"'),
        ("/topics/chats/lite?show=backlog", "choose a group", 'value="backlog" selected'),
        ("/topics/chats/lite?show=largest&q=a&group=bots", "by name", 'value="bots" selected'),
    ):
        response = await web.get(path)
        assert (response.status, error in response.text) == (400, True), response.text
        assert kept in response.html, path


async def test_message_that_is_too_large_gets_its_form_back(web):
    response = await web.plan("send", topic="orders", body="{" * 45_000)
    assert (response.status, "a form may have" in response.text) == (413, True)
    assert '<textarea name="body"' in response.html


@pytest.mark.rocketmq(accounts=[ADMIN])
async def test_form_of_an_earlier_session_comes_back_and_can_be_sent_again(web):
    await web.sign_in(ADMIN)
    fields = {"topic": "orders", "body": "typed with care", "token": await web.token()}
    await web.sign_in(ADMIN)
    refused = await web.get("/actions/send", fields)
    assert (refused.status, "typed with care" in refused.text) == (403, True)
    (token,) = refused.all(r'name="token" value="([^"]*)"')
    assert "Nothing is done yet" in (await web.get("/actions/send", fields | {"token": token})).text
