"""`pair status` shows long work, and does not take a refused certificate for a lost master."""

import json
from itertools import repeat

import msgspec
import pytest
import trio

from broker_trio.client.admin.pairs import statuses
from broker_trio.client.admin.pairs.report import read_view
from broker_trio.client.admin.pairs.statuses import ask_pair
from broker_trio.client.errors import ClientError, TlsRefused
from broker_trio.client.routes.calls import Calls
from broker_trio.metrics.http import Readiness
from broker_trio.model.codes import RequestCode
from broker_trio.model.pair import DurableState
from broker_trio.model.progress import WorkProgress
from broker_trio.namesrv.pairs.epoch_table import EpochTable, Known
from broker_trio.ops.connection import default_nameservers
from broker_trio.remoting.client import RemotingClient
from broker_trio.wire.bodies.route import ClusterInfo, encode_cluster_info
from tests.readiness import serve_readiness
from tests.unit.cli.commands import Run
from tests.unit.cli.pair.fake_pair import ADDRESSES, NAME, NAMESERVERS, A, B, FakePair
from tests.unit.client.fake_net import yes


def read_status(pair):
    return Run(pair.connect, ("-n", ";".join(NAMESERVERS)))("pair", "status", NAME).stdout


class Unregistered(FakePair):
    """Both replicas have stopped in good order, as in a decommission."""

    def respond(self, address, command):
        if command.code == RequestCode.GET_BROKER_CLUSTER_INFO:
            return yes(encode_cluster_info(ClusterInfo({}, {}), command.serialize))
        return super().respond(address, command)


def test_a_pair_that_may_be_decommissioned_is_not_just_called_down():
    *_, stores, _, _, _, advice = read_status(Unregistered()).splitlines()
    assert stores.startswith("if the pair should run, ")
    assert advice.startswith("wait: no replica is registered: the pair is down, or it was decomm")


def test_registered_replicas_that_are_silent_are_not_called_decommissioned():
    pair = FakePair()
    pair.down |= set(ADDRESSES.values())
    assert "decommissioned" not in read_status(pair)


def test_a_name_without_an_epoch_record_is_not_called_down():
    pair = Unregistered()
    pair.nameservers = {at: EpochTable(Known({}), others=2, wait_until=0.0) for at in NAMESERVERS}
    assert read_status(pair).endswith("no nameserver has its epoch record: check the name\n")


def test_a_copy_is_shown_with_its_time_left():
    copy = WorkProgress(
        kind="copy", replica_id=2, done_bytes=1 << 30, total_bytes=4 << 30, seconds_left=180
    )

    class Copying(FakePair):
        def status(self, address, *, table=False):
            work = (copy,) if address == ADDRESSES[A] else ()
            return msgspec.structs.replace(super().status(address, table=table), work=work)

    line = "broker-a/2 copies the log: 1.0 GiB of 4.0 GiB, about 3 min left"
    assert line in read_status(Copying())


def test_the_recovery_of_this_hosts_replica_is_shown(tmp_path, monkeypatch):
    monkeypatch.setattr(default_nameservers, "DIRECTORY", tmp_path)
    pair = FakePair()
    pair.down.add(ADDRESSES[B])
    work = WorkProgress(kind="recovery", replica_id=2, phase="syncing", done_bytes=0, total_bytes=0)
    page = Readiness(ready=False, work=(work,))
    with serve_readiness(repeat(page)) as http:
        settings = f'nameservers = {json.dumps(NAMESERVERS)}\n[http]\naddress = "{http}"\n'
        (tmp_path / "broker-a-2.toml").write_text(settings)
        assert "broker-a/2 recovers its store (syncing), time left unknown" in read_status(pair)


def test_a_master_with_a_refused_certificate_is_not_to_be_replaced():
    class Refusing(FakePair):
        async def connect(self, address):
            if address == ADDRESSES[A]:
                raise TlsRefused(address, "its certificate names another host")
            return await super().connect(address)

    status = read_status(Refusing())
    assert "broker-trio promote" not in status
    assert "broker-a/2 on 127.0.0.1 sees it: check the certificates, and do not promote" in status
    run = Run(Refusing().connect, ("-n", ";".join(NAMESERVERS), "--timeout", "60"))
    printed = run("pair", "status", NAME, "--json").stdout
    assert read_view(printed).tls_refused == {ADDRESSES[A]}


async def test_only_a_server_that_does_not_even_refuse_has_timed_out(autojump_clock):
    class Dropping(FakePair):
        async def connect(self, address):
            if address == ADDRESSES[A]:
                await trio.sleep_forever()
            return await super().connect(address)

    pair = Dropping()
    pair.down.add(NAMESERVERS[0])
    async with RemotingClient(pair.connect) as client:
        view = await ask_pair(Calls(client, timeout_s=5), NAMESERVERS, NAME, ADDRESSES.values())
    assert (set(view.silent), view.timed_out) == ({ADDRESSES[A], NAMESERVERS[0]}, {ADDRESSES[A]})


@pytest.mark.parametrize(
    "slow", [[ADDRESSES[A]], [ADDRESSES[B]], [*ADDRESSES.values(), *NAMESERVERS]]
)
def test_status_waits_for_a_slow_server_that_is_alive(monkeypatch, slow):
    """The playbooks' health check gave up after a second, and advised to check DNS."""
    ask = Calls.ask

    async def ask_slowly(self, address, code, *arguments, within_s=None, **options):
        is_hasty = code == RequestCode.PAIR_STATUS and within_s <= statuses.STATUS_S_MAX
        if is_hasty and address in slow:
            raise ClientError("no response") from TimeoutError()
        return await ask(self, address, code, *arguments, **options)

    monkeypatch.setattr(Calls, "ask", ask_slowly)
    run = Run(FakePair().connect, ("-n", ";".join(NAMESERVERS), "--timeout", "60"))
    status = run.json("pair", "status", NAME)
    assert (status["silent"], status["whole"]) == ({}, True)


def test_json_reports_timeouts_and_a_slave_in_sync(monkeypatch):
    monkeypatch.setattr(statuses, "STATUS_S_MAX", 60.0)  # real seconds of a machine that is busy

    class Dropping(FakePair):
        async def connect(self, address):
            if address == NAMESERVERS[0]:
                raise TimeoutError(110, "Connection timed out")
            return await super().connect(address)

    pair = Dropping()
    run = Run(pair.connect, ("-n", ";".join(NAMESERVERS), "--timeout", "60"))
    pair.down = {NAMESERVERS[1]}
    first, second, _ = run.json("cluster", "nameservers")["nameservers"]
    assert (first["timed_out"], second["timed_out"]) == (True, False)
    pair.down = set()
    status = run.json("pair", "status", NAME)
    assert (status["timed_out"], status["in_sync"]) == ([NAMESERVERS[0]], True)
    pair.down = {ADDRESSES[B]}
    assert run.json("pair", "status", NAME)["in_sync"] is False


def test_an_emptied_store_shows_no_count_of_copies():
    class Emptied(FakePair):
        def status(self, address, *, table=False):
            status = super().status(address, table=table)
            if address == ADDRESSES[A]:
                return status
            return msgspec.structs.replace(status, kept=DurableState(store_id="emptied"))

    lines = read_status(Emptied()).splitlines()
    assert "2 of 2" in next(line for line in lines if ADDRESSES[A] in line)
    assert " of " not in next(line for line in lines if ADDRESSES[B] in line)


def test_a_dead_replica_keeps_its_row():
    pair = FakePair()
    pair.down.add(ADDRESSES[A])
    rows = [line.split()[:4] for line in read_status(pair).splitlines()]
    assert ["broker-a/1", ADDRESSES[A], "no", "response"] in rows
