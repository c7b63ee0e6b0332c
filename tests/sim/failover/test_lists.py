"""Only a server's own file changes its lists, and all its parts then use the new ones."""

import msgspec
import pytest
import trio

from broker_trio.model.addresses import BROKER_PORT, NAMESERVER_PORT
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient
from broker_trio.sim.simulate import simulate
from broker_trio.wire.frames.command import Command
from broker_trio.wire.retention import SettingsQuestion
from tests.simulator.cluster import server_files as files
from tests.simulator.cluster.cluster import sound
from tests.simulator.cluster.pair import LEARNER, TWO_DISKS
from tests.simulator.cluster.pair_operator import HOST
from tests.simulator.scenarios.catalogue import silence
from tests.simulator.scenarios.failover import lists
from tests.simulator.scenarios.failover.run import MASTER, NAMESERVERS, SLAVE, Play, perform

pytestmark = pytest.mark.slow

BROKER = f"{MASTER}:{BROKER_PORT}"
NAMESERVER = f"{NAMESERVERS[0]}:{NAMESERVER_PORT}"
TWO = [f"{name}:{NAMESERVER_PORT}" for name in NAMESERVERS[:2]]


def play(script):
    plays = [Play(script, (TWO_DISKS,), has_files=True)]
    with silence():
        simulate(0, lambda world: perform(world, sound, plays, replicas=3))


async def call(run, address, code, body=b""):
    async with RemotingClient(through(run.network.host(HOST))) as client:
        return await client.call(address, Command(code, body=body))


def test_no_request_changes_an_address():
    """Each asks for a step that the server would take from its file."""
    changes = {
        "namesrvAddr": ";".join(TWO),
        "nameservers": ";".join(TWO),
        "replication.peer": f"{LEARNER}:{BROKER_PORT}",
        "replication.others": "",
        "witness.others": TWO[1],
    }
    text = f"""
        nameservers = {TWO}
        replication.peer = "{SLAVE}:{BROKER_PORT}"
        replication.key_file = "pair.key"
    """

    async def script(run):
        def read_lists():
            reports = [files.report(run.pair, name) for name in (MASTER, NAMESERVERS[0])]
            return [(one.nameservers, one.peers, one.waiting) for one in reports]

        before = read_lists()
        for key, value in changes.items():
            line = f"{key}={value}\n".encode()
            await call(run, BROKER, RequestCode.UPDATE_BROKER_CONFIG, line)
            await call(run, NAMESERVER, RequestCode.UPDATE_NAMESRV_CONFIG, line)
        question = msgspec.json.encode(SettingsQuestion(file_text=text))
        for code in (RequestCode.PREVIEW_SETTINGS, RequestCode.RELOAD_SETTINGS):
            assert (await call(run, BROKER, code, question)).code == ResponseCode.SUCCESS
        for _ in range(50):  # The file would soon undo a change.
            assert read_lists() == before
            await trio.sleep(0.1)

    play(script)


def test_routes_repairs_and_shown_settings_follow_the_lists():
    async def script(run):
        await lists.step_to(run, NAMESERVERS[:2])
        await lists.set_replicas(run, [MASTER, SLAVE])
        await lists.retire(run, LEARNER)
        await lists.retire(run, NAMESERVERS[2])
        app = run.pair.apps[MASTER]
        assert sorted(app.parts._lookup.nameservers) == TWO
        assert list(app.access._spreading._peers) == TWO
        assert list(run.pair.nameserver_apps[NAMESERVERS[0]].access._spreading._peers) == TWO[1:]
        assert app._other_replica.list_addresses() == [f"{SLAVE}:{BROKER_PORT}"]
        shown = (await call(run, BROKER, RequestCode.GET_BROKER_CONFIG)).body.decode()
        assert TWO[1] in shown.replace("\\", "")
        assert NAMESERVERS[2] not in shown

    play(script)
