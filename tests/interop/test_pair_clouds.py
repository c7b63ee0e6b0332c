"""The recipes of docs/operating/pair-balancer.md work on stand-ins for the clouds' balancers.

The page's variables go through the playbooks' code, which gives the servers' settings and their
hosts' firewall. The page's tables give the stand-in its ports.
"""

import json
import re
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from ipaddress import ip_network
from pathlib import Path
from typing import Any, Final

import pytest
import trio
import yaml

from broker_trio.client.connect import connect
from broker_trio.model.codes import LanguageCode, RequestCode
from broker_trio.model.pair import MemberStatus
from broker_trio.model.parse.addresses import split_address
from broker_trio.wire.bodies import pair as bodies
from broker_trio.wire.frames.command import Command
from tests.interop import raw
from tests.interop.clouds import (
    FRONT,
    HOSTS,
    PassthroughBalancer,
    ProxyingBalancer,
    TranslatingBalancer,
    Vpc,
)
from tests.interop.clusters import ServerProcess, listens
from tests.interop.pairs import KEY, NAME
from tests.unit.playbooks.playbooks import ROOT
from tests.unit.playbooks.rendered import Rendered
from tests.waiting import WAIT_S, wait_for

AWS: Final = "AWS"
AWS_PROXY: Final = "AWS with the PROXY protocol"
GOOGLE: Final = "Google Cloud"
AZURE: Final = "Azure"
STAND_INS: Final = {
    AWS: TranslatingBalancer,
    AWS_PROXY: ProxyingBalancer,
    GOOGLE: PassthroughBalancer,
    AZURE: TranslatingBalancer,
}
CHECKERS: Final = {
    AWS: "10.20.9.4",
    AWS_PROXY: "10.20.9.4",
    GOOGLE: "192.0.2.9",
    AZURE: "203.0.113.16",
}
REPLACED: Final = {
    "orders-0123.elb.eu-west-1.amazonaws.com": FRONT,
    "35.191.0.0/16": "192.0.2.0/24",
    "130.211.0.0/22": "198.51.100.0/24",
    "168.63.129.16": "203.0.113.16",
}
"""No packet of a test carries a cloud's real address."""
NAMESERVER: Final = f"{HOSTS['ns']}:9876"
PROGRAM: Final = (sys.executable, "-m", "broker_trio")


def read_recipe(heading: str) -> tuple[dict[str, Any], dict[str, str]]:
    """The variables under this heading, and the rows of its table."""
    page = (ROOT / "docs/operating/pair-balancer.md").read_text()
    for real, stand_in in REPLACED.items():
        page = page.replace(real, stand_in)
    section = page.split(f"# {heading}\n")[1].split("\n#")[0]
    (block,) = re.findall(r"(?s)```yaml\n(.*?)```", section)
    variables, rows = read_recipe(AWS) if heading == AWS_PROXY else ({}, {})
    variables.update(yaml.safe_load(block))
    rows.update(re.findall(r"(?m)^\| (.+?) \| (.+) \|$", section))
    assert all(ip_network(each).is_private for each in variables["broker_balancer_sources"])
    return variables, rows


def port_in(row: str) -> int:
    (port,) = re.findall(r"port (\d+)", row)
    return int(port)


def render_inventory(directory: Path, variables: dict[str, Any]) -> Rendered:
    common = {"cluster_name": "orders", "allow_insecure_listen": True, "broker_takeover": "auto"}
    replicas = {
        host: {"ansible_host": HOSTS[host], "broker_name": NAME, "broker_id": number}
        for number, host in enumerate("ab")
    }
    inventory = {
        "all": {"vars": common | variables},
        "nameservers": {"hosts": {"ns": {"ansible_host": HOSTS["ns"]}}},
        "brokers": {"hosts": replicas},
    }
    path = directory / "hosts.json"
    path.write_text(json.dumps(inventory))
    return Rendered(path)


class CloudPair:
    """A pair that is deployed by a recipe. Its balancer does not run yet."""

    def __init__(self, cloud: str, directory: Path, stack: ExitStack) -> None:
        variables, rows = read_recipe(cloud)
        self.address = variables["broker_balancer"]
        self.vpc = Vpc(stack)
        self.balancer = STAND_INS[cloud](
            self.vpc,
            directory,
            CHECKERS[cloud],
            front_port=port_in(rows["front end"]),
            back_port=port_in(rows["back end"]),
            check_port=port_in(rows["health check"]),
            check_path=rows["health check"].split("`")[1],
            fails_open=cloud != AZURE,
        )
        self.servers: dict[str, ServerProcess] = {}
        self._directory = directory
        self._stack = stack
        self._inventory = render_inventory(directory, variables)
        key = directory / "pair.key"
        key.write_bytes(KEY)
        self._start("ns", "nameserver", 9876, {"BROKER_TRIO__WITNESS__NEW": "true"})
        for host in "ab":
            self._start(host, "broker", 10911, {"BROKER_TRIO__REPLICATION__KEY_FILE": str(key)})
        wait_for(lambda: self.doctor("pair")["level"] == "ok", "a healthy pair")

    def _start(self, host: str, role: str, port: int, environment: dict[str, str]) -> None:
        inventory = self._inventory
        self.vpc.run(
            host, "nft -f -", inventory.say(host, "base", "base_firewall_files[0].content")
        )
        instance = ", my_broker_instances[0]" if role == "broker" else ""
        settings = (
            f"hostvars | broker_trio.cluster.{role}_toml(groups, inventory_hostname{instance})"
        )
        config = self._directory / f"{host}.toml"
        config.write_text(inventory.say(host, "base", settings))
        server = ServerProcess(
            [*self.vpc.enter(host), *PROGRAM, role, "--config", str(config)],
            f"{HOSTS[host]}:{port}",
            self._directory / host,
            environment | {"BROKER_TRIO__DATA": str(self._directory / host / "data")},
            lambda server: self.vpc.call(host, lambda: listens(server)),
        )
        self.servers[host] = server.start()
        self._stack.callback(server.stop, kill=True)

    def ask(self, host: str, address: str, code: RequestCode, **request: Any) -> Command:
        def exchange() -> Command:
            with socket.create_connection(split_address(address), timeout=2) as connection:
                connection.settimeout(WAIT_S)
                return raw.Connection(connection).ask(code, language=LanguageCode.JAVA, **request)

        return self.vpc.call(host, exchange)

    def route(self) -> str:
        """The master's address for Java clients."""
        code = RequestCode.GET_ROUTEINFO_BY_TOPIC
        response = self.ask("client", NAMESERVER, code, ext={"topic": "TBW102"})
        return json.loads(response.body)["brokerDatas"][0]["brokerAddrs"].get("0", "")

    def reached_from(self, host: str) -> str | None:
        """The replica that responds to this host at the balancer's address."""
        naming = bodies.encode(bodies.Naming(broker_name=NAME))
        try:
            response = self.ask(host, self.address, RequestCode.PAIR_STATUS, body=naming)
        except OSError:
            return None
        return "ab"[bodies.decode(response.body, MemberStatus).replica_id - 1]

    def doctor(self, check: str) -> dict[str, str]:
        command = [*self.vpc.enter("client"), *PROGRAM, "doctor", "--json", "-n", NAMESERVER]
        done = subprocess.run(command, capture_output=True, timeout=WAIT_S, check=False)
        findings = [one for one in json.loads(done.stdout)["findings"] if one["check"] == check]
        return findings[-1] if findings else {"level": "", "text": ""}

    def send(self) -> str:
        """Send through the balancer, and return the IP address that is stored as the born host."""

        async def send_and_read() -> str:
            async with connect(NAMESERVER, pair_addresses=True) as mq:
                sent = await mq.send("orders", b"paid")
                assert await mq.session.broker_address(NAME) == self.address
                stored = await mq.admin.messages.by_id(sent.offset_message_id)
                return split_address(stored.born_host)[0]

        return self.vpc.call("client", lambda: trio.run(send_and_read))


@pytest.fixture
def pair(cloud: str, tmp_path: Path) -> Iterator[CloudPair]:
    with ExitStack() as stack:
        yield CloudPair(cloud, tmp_path, stack)


@pytest.mark.parametrize(
    ("cloud", "hairpins"),
    [(AWS, [None, "a"]), (AWS_PROXY, ["a", "a"]), (GOOGLE, ["a", "b"]), (AZURE, [None, "a"])],
)
def test_recipe_leads_clients_to_the_master_also_after_a_failover(pair: CloudPair, hairpins):
    assert pair.route() == pair.servers["a"].address
    with pair.balancer.running():
        wait_for(lambda: pair.route() == pair.address, "the balancer in the route")
        wait_for(lambda: pair.doctor("balancer")["level"] == "ok", lambda: pair.doctor("balancer"))
        assert [pair.reached_from(host) for host in "ab"] == hairpins
        assert pair.send() == HOSTS["client"]
        pair.servers["a"].stop(kill=True)
        wait_for(
            lambda: pair.vpc.call("router", lambda: pair.balancer.is_healthy("b")), "the failover"
        )
        wait_for(lambda: pair.reached_from("client") == "b", "the balancer to follow")
        wait_for(lambda: pair.route() == pair.address, "the balancer in the new master's route")
        assert pair.send() == HOSTS["client"]


@pytest.mark.parametrize("cloud", [AZURE])
def test_wrong_back_end_port_keeps_the_balancer_out_of_routes(pair: CloudPair):
    pair.balancer.back_port += 1
    with pair.balancer.running():
        wait_for(lambda: "(no response" in pair.doctor("balancer")["text"], "a failed probe")
        assert pair.route() == pair.servers["a"].address
        pair.balancer.back_port -= 1
        wait_for(lambda: pair.route() == pair.address, "the balancer in the route")


@pytest.mark.parametrize("cloud", [GOOGLE])
def test_doctor_fails_for_a_wrong_port_that_no_replica_can_probe(pair: CloudPair):
    pair.balancer.front_port = 10911
    with pair.balancer.running():
        wait_for(lambda: pair.route() == pair.address, "the balancer in the route")
        assert pair.doctor("balancer")["level"] == "fail"


@pytest.mark.parametrize("cloud", [AWS])
def test_send_is_stored_when_the_balancer_fails_open_to_the_slave(pair: CloudPair):
    with pair.balancer.running():
        wait_for(lambda: pair.route() == pair.address, "the balancer in the route")
        pair.balancer.check_path = "/missing"
        wait_for(lambda: pair.reached_from("client") == "b", "the balancer to fail open")
        assert pair.send() == HOSTS["client"]
