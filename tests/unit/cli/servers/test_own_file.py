"""The processes of a proxy, a console and a canary follow the files that they were started with."""

import hashlib
import json
import subprocess
import sys
from contextlib import asynccontextmanager

import pytest
import trio

from broker_trio.ops.http import http_get
from tests.ports import take_port
from tests.unit.console.served import Visitor, command_at, served

pytestmark = [pytest.mark.slow, pytest.mark.rocketmq(nameservers=2)]

WAIT_S = 60.0
SETTINGS = {
    "proxy": 'listen = "127.0.0.1:0"\nname = "gate"\nworkers = 2\n[http]\naddress = "{http}"\n',
    "console": 'listen = "{http}"\n',
    "canary": 'listen = "{http}"\n',
}


class Server:
    def __init__(self, role, directory):
        self.http = f"127.0.0.1:{take_port()}"
        self.path = directory / f"{role}.toml"
        self._settings = SETTINGS[role].format(http=self.http)

    async def write(self, nameserver, more=""):
        text = f'nameservers = ["{nameserver}"]\n{more}{self._settings}'
        await trio.Path(self.path).write_text(text)
        return hashlib.sha256(text.encode()).hexdigest()

    async def wait_for_page(self, path, is_reached=lambda _: True):
        with trio.fail_after(WAIT_S):
            while True:
                page = await http_get(self.http, path)
                if page and page.status == 200 and is_reached(found := json.loads(page.body)):
                    return found
                await trio.sleep(0.1)


@asynccontextmanager
async def running(role, rocketmq, directory):
    server = Server(role, directory)
    await server.write(rocketmq.nameservers[0])
    command = [sys.executable, "-m", "broker_trio", role, "--config", str(server.path)]
    process = await trio.lowlevel.open_process(command, stdin=subprocess.DEVNULL)
    try:
        await server.wait_for_page("/readyz")
        yield server
    finally:
        process.terminate()
        with trio.CancelScope(shield=True):
            await process.wait()


@pytest.mark.parametrize("role", SETTINGS)
async def test_new_nameservers_are_in_force_and_another_key_waits(rocketmq, tmp_path, role):
    new = rocketmq.nameservers[1]
    async with running(role, rocketmq, tmp_path) as server:
        sha256 = await server.write(new, "log_json = true\n")
        assert await server.wait_for_page("/configz", lambda page: not page["waiting"]) == {
            "file_sha256": sha256,
            "nameservers": [new],
            "peers": [],
            "pending_restart": ["log_json"],
            "pending_reload": [],
            "waiting": "",
        }
        if role == "console":  # tests/sim/cluster/test_new_nameservers.py has the other two.
            await rocketmq.create_topic("orders")
            await rocketmq.kill_nameserver(0)
            assert "orders" in (await Visitor(server.http).get("/topics")).text
            assert new in (await Visitor(server.http).get("/")).text


async def test_status_and_the_console_show_how_a_proxy_differs_from_its_file(rocketmq, tmp_path):
    async def wait_for_proxy(**wanted):
        with trio.fail_after(WAIT_S):
            while True:
                status = await command_at(rocketmq, "status", "--json", code=None)
                servers = json.loads(status.stdout)["servers"]
                if any(one.items() >= {"kind": "proxy", **wanted}.items() for one in servers):
                    return
                await trio.sleep(0.5)

    async with running("proxy", rocketmq, tmp_path) as proxy, served(rocketmq) as web:
        await proxy.write(rocketmq.nameserver, "log_json = true\n")
        await wait_for_proxy(pending_restart=["log_json"], waiting="")
        for text in (await read_status(rocketmq), (await web.get("/")).text):
            assert "restart pending" in text
            assert "needs a restart for log_json" in text

        await proxy.write(rocketmq.nameserver, "log_jason = true\n")
        await wait_for_proxy(pending_restart=[])
        for text in (await read_status(rocketmq), (await web.get("/")).text):
            assert "settings waiting" in text
            assert "the file has a mistake" in text


async def read_status(rocketmq):
    """The screen of `status` in one line, which must say that the cluster is not healthy."""
    return " ".join((await command_at(rocketmq, "status", code=1)).stdout.split())
