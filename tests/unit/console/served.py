"""A console beside the test kit's cluster, and a visitor that speaks HTTP to it."""

import html
import re
import shlex
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from http.client import HTTPConnection, HTTPMessage, HTTPSConnection
from urllib.parse import urlencode

import trio

from broker_trio.console.config import ConsoleConfig
from broker_trio.console.server import ConsoleApp
from broker_trio.remoting.client import connect_tcp
from broker_trio.testing.options import ungrouped
from tests.unit.cli.commands import invoke

ADMIN = {"name": "admin", "secret": "the secret of the administrator", "type": "Super"}
SHOP = {
    "name": "shop",
    "secret": "the secret of the shop",
    "allow": [
        {"topic": "orders", "actions": ["Pub", "Sub", "Get"]},
        {"group": "billing", "actions": ["Sub", "Get"]},
        {"group": "TOOLS_CONSUMER", "actions": ["Sub"]},
    ],
}


@dataclass
class PageResponse:
    status: int
    headers: HTTPMessage
    body: bytes
    path: str

    @property
    def html(self) -> str:
        return self.body.decode()

    @property
    def text(self) -> str:
        """What a person reads in the page's main part."""
        main = self.html.partition("<main")[2].partition(">")[2] or self.html
        return " ".join(html.unescape(re.sub(r"<[^>]*>", " ", main)).split())

    def all(self, pattern: str) -> list[str]:
        return [html.unescape(one) for one in re.findall(pattern, self.html, re.DOTALL)]

    @property
    def next(self) -> str:
        return next(iter(self.all(r'rel="next" href="([^"]*)"')), "")

    @property
    def previews(self) -> list[str]:
        return self.all(r"<code>([^<]*)</code>\s*(?:</li>|<div class=\"letter\">)")

    @property
    def command(self) -> str:
        return self.all(r'<pre class="command"><code>(.*?)</code>')[-1]


class Visitor:
    """Keeps the cookie, and follows redirects unless told otherwise."""

    def __init__(self, address: str, tls=None) -> None:
        self.address, self.tls, self.cookie = address, tls, ""

    def ask(self, path, form=None, *, follow=True, **headers) -> PageResponse:
        if self.tls:
            connection = HTTPSConnection(self.address, context=self.tls, timeout=60)
        else:
            connection = HTTPConnection(self.address, timeout=60)
        named = {"cookie": self.cookie} | {k.replace("_", "-"): v for k, v in headers.items()}
        try:
            method, body = ("GET", None) if form is None else ("POST", urlencode(form))
            connection.request(method, path, body, named)
            response = connection.getresponse()
            reply = PageResponse(response.status, response.headers, response.read(), path)
        finally:
            connection.close()
        self.cookie = reply.headers.get("set-cookie", self.cookie).partition(";")[0]
        return self.ask(reply.headers["location"]) if follow and reply.status == 303 else reply

    async def get(self, path, form=None, **options) -> PageResponse:
        return await trio.to_thread.run_sync(lambda: self.ask(path, form, **options))

    async def sign_in(self, account, **options) -> PageResponse:
        form = {"user": account["name"], "secret": account["secret"]}
        return await self.get("/sign-in", form, **{"follow": False, **options})

    async def token(self) -> str:
        return (await self.get("/actions/send")).all(r'name="token" value="([^"]*)"')[0]

    async def plan(self, action: str, **fields) -> PageResponse:
        return await self.get(f"/actions/{action}", {"token": await self.token(), **fields})

    async def confirm(
        self, plan: PageResponse, do: str = "confirm", *, wait: bool = True
    ) -> PageResponse:
        response = await self.get(plan.path, {"token": await self.token(), "do": do})
        while wait and "Running" in response.text:
            response = await self.get(plan.path)
        return response


@asynccontextmanager
async def served(rocketmq, connect=connect_tcp, **settings):
    """Yields a visitor of a new console, with the console as its `app`."""
    nameservers = tuple(rocketmq.nameservers)
    config = ConsoleConfig(
        **{"listen": "127.0.0.1:0", "nameservers": nameservers, "timeout_s": 30, **settings}
    )
    app, stopping = ConsoleApp(config, connect), trio.Event()
    with ungrouped():
        async with trio.open_nursery() as nursery:
            await nursery.start(app.run, stopping)
            visitor = Visitor(app.address)
            visitor.app = app
            yield visitor
            stopping.set()


async def typed(page, *more, code=0):
    """Run the last command that a page shows."""
    program, *words = shlex.split(page.command)
    assert program == "broker-trio"
    return await trio.to_thread.run_sync(partial(invoke, *words, *more, code=code))


async def command_at(rocketmq, *words, code=0, **named):
    """Run a command against the test's cluster."""
    run = partial(invoke, *words, "-n", rocketmq.nameserver, code=code, **named)
    return await trio.to_thread.run_sync(run)
