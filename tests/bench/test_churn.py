"""Bounds the memory that short-lived clients leave in a broker and a nameserver.

The key index takes 20 MB over the first 30,000 messages, whoever sends them, so one producer fills
it before the first client.
"""

import random
import ssl
from contextlib import closing
from pathlib import Path

import pytest

from broker_trio.cli.up.secure import SecureFiles
from broker_trio.model.access.account import CLUSTER_USER
from broker_trio.model.access.policy import read_entry
from broker_trio.model.access.secret import Secret
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.wire.access.signing import Signer
from broker_trio.wire.access.users import UserInfo, acl_of, encode_info
from tests.bench.churn import KINDS, PRICED, PRICES, PULLED, TOPIC, priced
from tests.bench.harness import machine
from tests.bench.harness.servers import SECRET, USER, OurCluster
from tests.bench.harness.sockets import Client, framed
from tests.hostile import asks
from tests.unit.broker.produce.bursts import frame
from tests.waiting import let_last

pytestmark = pytest.mark.bench
CLIENTS = 5_000  # enough to fill the broker's table of SQL92 filters
WAVE = 50
INDEXED = 50_000
FOLLOW_UP_S = 1.5


class Churn:
    """A nameserver and a broker that take TLS and accounts, and demand neither."""

    def __init__(self, directory):
        files = self._files = SecureFiles(directory / "secure")
        files.make()
        sections = "\n".join(files.toml_lines()).replace("enforcing", "permissive")
        self._tls = ssl.create_default_context(cafile=files.admin["ca_file"])
        self._sign = Signer(USER, Secret(SECRET))
        self.cluster = OurCluster(directory, sections=sections)
        self._ends = []

    def prepare(self):
        self.cluster.start()
        user = UserInfo(username=USER, password=SECRET, user_type="Normal")
        acl = acl_of(USER, [read_entry("*", ["Pub", "Sub"])])
        secret = Path(self._files.identity.secret_file).read_text().strip()
        sign = Signer(CLUSTER_USER, Secret(secret))
        requests = [
            *(asks.create_topic(topic) for topic in (TOPIC, PRICED)),
            asks.ask(RequestCode.AUTH_CREATE_USER, body=encode_info(user), username=USER),
            asks.ask(RequestCode.AUTH_CREATE_ACL, body=encode_info(acl), subject=acl.subject),
        ]
        with closing(Client(self.cluster.master.address)) as client:
            client.ask([framed(sign(request)) for request in requests], 1)
            client.ask([framed(priced(number)) for number in range(PRICES)])

    def fill_index(self):
        keys = random.Random(0)
        frames = [
            frame(n, topic=TOPIC, key=f"{keys.getrandbits(128):032X}") for n in range(INDEXED)
        ]
        with closing(Client(self.cluster.master.address)) as client:
            client.ask(frames)

    def wave(self, numbers):
        """These clients arrive together, and those of the wave before leave."""
        kinds = list(KINDS.values())
        arrived = [self._arrive(number, kinds[number % len(kinds)]) for number in numbers]
        self._leave()
        for number, asking, client, count in arrived:
            asking.read_responses(1, (0, ResponseCode.TOPIC_NOT_EXIST))
            client.read_responses(count, PULLED)
            if number % 11 == 0:
                client.send(framed(asks.send(TOPIC))[:30])
            self._ends += [one.reset if number % 13 else one.close for one in (asking, client)]

    def _arrive(self, number, kind):
        """The periods share no factor, so that every combination occurs."""
        tls = self._tls if number % 17 == 0 else None
        sign = self._sign if number % 3 else lambda command: command
        topic = TOPIC if number % 7 else f"missing-{number}"
        route = asks.ask(RequestCode.GET_ROUTEINFO_BY_TOPIC, topic=topic)
        asked, left_open = kind(number)
        asking, client = (Client(each.address, tls) for each in self.cluster.servers)
        asking.send(framed(sign(route)))
        client.send(b"".join(framed(sign(each)) for each in asked + left_open))
        return number, asking, client, len(asked)

    def _leave(self):
        while self._ends:
            self._ends.pop()()

    def memory(self):
        """Anonymous memory in MB, once all clients have left."""
        self._leave()
        let_last("the servers' work after that", FOLLOW_UP_S)
        return {one.directory.name: machine.memory_mb(one.pid) for one in self.cluster.servers}


def test_short_lived_clients_leave_at_most_10_mb(tmp_path):
    churn = Churn(tmp_path)
    with churn.cluster:
        churn.prepare()
        churn.fill_index()
        before = churn.memory()
        for first in range(0, CLIENTS, WAVE):
            churn.wave(range(first, first + WAVE))
        growth = {name: mb - before[name] for name, mb in churn.memory().items()}
    assert max(growth.values()) <= 10, growth
