"""Measures a nameserver's CPU time for an unchanged route, beside the previous release."""

import json
from functools import partial

from broker_trio import __version__
from broker_trio.model.codes import LanguageCode, RequestCode
from tests.bench.harness import machine
from tests.bench.harness.pages import Table
from tests.bench.harness.run import Run
from tests.bench.harness.servers import OURS, PREVIOUS, OurCluster
from tests.bench.harness.turns import Figures
from tests.interop import raw
from tests.interop.clusters import ServerProcess
from tests.unit.namesrv.fakes import register_body, register_ext

SIZES = (2, 200)  # pairs that have the topic
REQUESTS = 1_000


def register_pairs(connection: raw.Connection) -> None:
    """Register brokers that do not exist. They have routes for as long as the connection lasts."""
    for pair in range(max(SIZES)):
        body = register_body("TBW102", *(f"on-{size}" for size in SIZES if pair < size))
        for broker_id in (0, 1):
            address = f"127.1.{broker_id}.{pair + 1}:10911"
            header = register_ext(name=f"broker-{pair}", addr=address, broker_id=broker_id)
            response = connection.ask(RequestCode.REGISTER_BROKER, header, body)
            assert response.code == 0, response.remark


def take_turn(pairs: int, requests: int, nameserver: ServerProcess) -> Figures:
    with raw.connected(nameserver.address) as connection:
        code, header = RequestCode.GET_ROUTEINFO_BY_TOPIC, {"topic": f"on-{pairs}"}
        ask = partial(connection.ask, code, header, language=LanguageCode.JAVA)
        route = ask().body
        assert [len(one["brokerAddrs"]) for one in json.loads(route)["brokerDatas"]] == [2] * pairs
        before = machine.cpu_s(nameserver.pid)
        for _ in range(requests):
            assert ask().body == route
        return {"cpu_us": 1e6 * (machine.cpu_s(nameserver.pid) - before) / requests}


def measure(run: Run) -> Table:
    sides, rows = {}, []
    for side, version in ((OURS, __version__), (PREVIOUS, PREVIOUS)):
        cluster = run.prepare(OurCluster, version=version)
        sides[side] = cluster.nameserver.start()
        run.isolate(cluster, cluster.nameserver)
        register_pairs(run.enter_context(raw.connected(cluster.nameserver.address)))
    for pairs in SIZES:
        turn = partial(take_turn, pairs, run.choose(REQUESTS, quick=100))
        rounds = run.take_turns(f"{pairs} pairs", sides, turn)
        rows.append([pairs, *rounds.compare(OURS, PREVIOUS, "cpu_us")])
    head = ["pairs in the route", "CPU time for a request, µs"]
    return Table([*head, f"{PREVIOUS}, µs", f"ours ÷ {PREVIOUS}"], rows)
