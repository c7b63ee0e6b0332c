"""A pair of Apache's 5.4.0 on hosts of a lab: units of systemd, driven as a drill drives ours.

    ns1         rocketmq-nameserver   in controller mode with the controller in it, one peer
    broker-a0   rocketmq-broker       classic: SYNC_MASTER     controller: whoever is elected
    broker-a1   rocketmq-broker       classic: SLAVE

The hosts have no Java: the JDK of this machine's `java` and the jars that the peers tool fetched
are mounted into them (`mounts`), the tool itself too, which starts them there as it does anywhere.
Data lies on the same file system as ours.
"""

import json
import os
import re
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final

from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.ops.lab.machines import Lab
from broker_trio.ops.lab.plan import DATA_PATH, Mount
from broker_trio.ops.lab.processes import wait_until
from broker_trio.wire.bodies.route import decode_cluster_info
from tests.bench.peers import PEERS
from tests.interop import raw

NAMESERVER, BROKER = "rocketmq-nameserver.service", "rocketmq-broker.service"
BROKERS: Final = ("broker-a0", "broker-a1")
PAIR: Final = "broker-a"
QUEUES: Final = 4
TOOL, JARS, JDK = "/opt/apache/peers", "/opt/apache/jars", "/opt/apache/jdk"
DATA: Final = f"{DATA_PATH}/apache"
PORT, NAMESERVER_PORT, CONTROLLER_PORT = 10911, 9876, 9877
HEAP: Final = "768m"
LIKE_OURS: Final = ("flushDiskType=ASYNC_FLUSH", "rejectTransactionMessage=true",
                    "timerWheelEnable=false")  # fmt: skip
START_S: Final = 180.0
UNIT: Final = """[Unit]
Description=Apache RocketMQ 5.4.0
[Service]
Environment=PEERS_HOME={jars} HEAP={heap} PATH={jdk}/bin:/usr/bin:/bin
ExecStart={command}
SuccessExitStatus=143
"""


def peers_home() -> Path:
    """The directory into which the peers tool fetches Apache's jars."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    return Path(os.environ.get("PEERS_HOME") or cache / "broker-trio-peers")


def mounts() -> list[Mount]:
    """JDK, jars and tool, wherever this machine has them; fetched now if they are not there."""
    subprocess.run([str(PEERS), "setup"], check=True, timeout=600)
    reported = subprocess.run(
        ["java", "-XshowSettings:properties", "-version"], capture_output=True, text=True,
        check=True, timeout=60,
    ).stderr  # fmt: skip
    found = re.search(r"^\s*java\.home = (.+)$", reported, re.MULTILINE)
    assert found is not None, reported
    jdk = Path(found[1])
    own = {TOOL: PEERS.parent.resolve(), JARS: peers_home(), JDK: jdk}
    return [*(Mount(str(source), path) for path, source in own.items()), *settings_of(jdk)]


def settings_of(jdk: Path) -> list[Mount]:
    """Directories that links of the JDK lead to: Debian keeps its settings elsewhere."""
    links = [Path(os.readlink(path)) for path in jdk.rglob("*") if path.is_symlink()]
    directories = {link.parent for link in links if link.is_absolute() and link.exists()}
    tops = [directory for directory in directories if not directories & set(directory.parents)]
    return [Mount(str(directory), str(directory)) for directory in sorted(tops)]


class ApachePair:
    """One way of running it: `settings` are what its brokers and its nameserver are told."""

    def __init__(self, lab: Lab, *, controller: bool) -> None:
        self.lab, self.controller = lab, controller
        self._at = {host.name: host.address for host in lab.plan.hosts}
        self.nameserver = f"{self._at['ns1']}:{NAMESERVER_PORT}"
        self._asked = f"{self._at['ns1']}:{CONTROLLER_PORT}"

    def address(self, name: str) -> str:
        """Of the broker on that host, as the nameserver shows it."""
        return f"{self._at[name]}:{PORT}"

    def settings(self) -> dict[str, list[str]]:
        """By host. Words of Apache's property files."""
        if not self.controller:
            roles = (["brokerId=0", "brokerRole=SYNC_MASTER"], ["brokerId=1", "brokerRole=SLAVE"])
            nameserver = []
        else:
            mode = ["brokerId=-1", "enableControllerMode=true", f"controllerAddr={self._asked}",
                    "allAckInSyncStateSet=true"]  # fmt: skip
            roles = (mode, mode)
            nameserver = ["enableControllerInNamesrv=true", "controllerType=DLedger",
                          "controllerDLegerGroup=group1", "controllerDLegerSelfId=n0",
                          f"controllerDLegerPeers=n0-{self._asked}",
                          f"controllerStorePath={DATA}/controller"]  # fmt: skip
        brokers = {
            name: [f"brokerIP1={self._at[name]}", f"brokerIP2={self._at[name]}", *role, *LIKE_OURS]
            for name, role in zip(BROKERS, roles, strict=True)
        }
        return {"ns1": nameserver, **brokers}

    # -- starting --------------------------------------------------------------------------------

    def start(self, topics: Iterable[str]) -> None:
        """From nothing to a pair whose slave is attached; broker-a0 is its master."""
        settings = self.settings()
        self._begin("ns1", NAMESERVER, "namesrv", str(NAMESERVER_PORT), DATA, *settings["ns1"])
        if self.controller:
            wait_until(self._controller_leads, "the controller to lead", START_S)
        for name, ready in zip(BROKERS, (self._routed, self.is_healthy), strict=True):
            words = ("broker", str(PORT), self.nameserver, DATA, *settings[name])
            self._begin(name, BROKER, *words)
            wait_until(ready, f"Apache's broker on {name}", START_S)
        for topic in topics:
            for name in BROKERS:
                self._create(topic, self.address(name))

    def _create(self, topic: str, address: str) -> None:
        header = {
            "topic": topic, "defaultTopic": "TBW102", "readQueueNums": str(QUEUES),
            "writeQueueNums": str(QUEUES), "perm": "6", "topicFilterType": "SINGLE_TAG",
            "order": "false",
        }  # fmt: skip
        code = RequestCode.UPDATE_AND_CREATE_TOPIC
        response = self.lab.in_network(lambda: raw.ask(address, code, header))
        assert response.code == ResponseCode.SUCCESS, response.remark

    def unit(self, _host: str) -> str:
        """The broker's unit, which has the same name on both hosts."""
        return BROKER

    def _begin(self, name: str, unit: str, *words: str) -> None:
        command = " ".join([f"{TOOL}/{PEERS.name}", *words])
        text = UNIT.format(jars=JARS, heap=HEAP, jdk=JDK, command=command)
        begin = f"cat > /run/systemd/system/{unit}; systemctl daemon-reload; systemctl start {unit}"
        self.lab.execute(name, "sh", "-e", "-c", begin, text=text)

    # -- what it says of itself ------------------------------------------------------------------

    def ask(self, address: str, code: int, body: bytes = b"") -> dict[str, Any] | None:
        """Response of whoever listens there, its header and its body in one; None: nobody."""

        def asked() -> dict[str, Any] | None:
            try:
                response = raw.ask(address, code, None, body)
            except (OSError, RemoteProtocolError):
                return None
            return {**response.ext, **(json.loads(response.body) if response.body else {})}

        return self.lab.in_network(asked)

    def in_sync(self) -> list[int]:
        """Broker ids in the controller's sync state set, the master's first; empty: unknown."""
        body = json.dumps([PAIR]).encode()
        reported = self.ask(self._asked, RequestCode.CONTROLLER_GET_SYNC_STATE_DATA, body) or {}
        found = reported.get("replicasInfoTable", {}).get(PAIR)
        if not found or not found.get("masterAddress"):
            return []
        ids = [each["brokerId"] for each in found["inSyncReplicas"]]
        return sorted(ids, key=lambda each: each != found["masterBrokerId"])

    def is_healthy(self) -> bool:
        """Both replicas are there, and count as far as Apache tells it.

        A nameserver drops who was silent when the old connection ends, be it after the new one
        began; until the next registration, 30 s at most, readers are shown the slave alone.
        """
        if self.controller:
            return len(self.in_sync()) == len(BROKERS)
        return self._routed() and self.shown(1) == self.address(BROKERS[1])

    ready = is_healthy

    def master(self) -> str:
        """The master's host. A controller numbers the brokers in the order of their first start."""
        return BROKERS[self.in_sync()[0] - 1 if self.controller else 0]

    def _controller_leads(self) -> bool:
        reported = self.ask(self._asked, RequestCode.CONTROLLER_GET_METADATA_INFO) or {}
        return bool(reported.get("controllerLeaderAddress"))

    def _routed(self) -> bool:
        return self.shown(0) == self.address(BROKERS[0])

    def shown(self, broker_id: int) -> str:
        """Address under which the nameserver shows that member, or nothing."""
        info = self.lab.in_network(self._cluster)
        return info.get(broker_id, "")

    def _cluster(self) -> dict[int, str]:
        try:
            response = raw.ask(self.nameserver, RequestCode.GET_BROKER_CLUSTER_INFO)
        except OSError:
            return {}
        data = decode_cluster_info(response.body, response.serialize).broker_addr_table.get(PAIR)
        return {} if data is None else dict(data.broker_addrs)
