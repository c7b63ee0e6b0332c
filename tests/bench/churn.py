"""Measures the memory that short-lived clients leave in a broker and a nameserver.

    python -m tests.bench.churn [--clients N] [--only KIND] [--plain]

The exit code is 1 if a process has grown by more than 10 MB since before the first client.
The key index takes 20 MB over the first 30,000 messages, whoever sends them, so one producer fills
it before that.
"""

import argparse
import json
import random
import ssl
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path

from broker_trio.cli.up.secure import SecureFiles
from broker_trio.model.access.account import CLUSTER_USER
from broker_trio.model.access.policy import read_entry
from broker_trio.model.access.secret import Secret
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.wire.access.signing import Signer
from broker_trio.wire.access.users import UserInfo, acl_of, encode_info
from tests.bench.growth_rig import Client, anonymous_mb, framed
from tests.bench.tables import SETTLE_S, Cluster
from tests.hostile import asks
from tests.unit.broker.produce.bursts import frame

GROWTH_MB_MAX = 10
CLIENTS = 100_000
WAVE = 50
GROUPS = 50  # consumer groups are stored until they are deleted, so clients share them
READ_EVERY = 10_000  # clients
USER, SECRET = "shop", "a-secret-of-the-benchmark"
TOPIC, PRICED = "orders", "priced"
PRICES = 256  # messages, each with another value for the SQL92 filters
INDEXED = 50_000
PULLED = (0, ResponseCode.PULL_NOT_FOUND, ResponseCode.PULL_RETRY_IMMEDIATELY)


def heartbeat(number, *subscriptions):
    """Every client has its own id and producer group."""
    consumer = {"groupName": group_of(number), "subscriptionDataSet": subscriptions}
    body = {
        "clientID": f"10.0.0.1@{number}",
        "producerDataSet": [{"groupName": f"job-{number}"}],
        "consumerDataSet": [consumer] if subscriptions else [],
    }
    return asks.ask(RequestCode.HEART_BEAT, body=json.dumps(body).encode())


def group_of(number):
    return f"billing-{number // len(KINDS) % GROUPS}"


def priced(number):
    return asks.send(PRICED, i=f"amount\x01{number}\x02")


def producer(number):
    sends = [
        asks.send(TOPIC, a=f"job-{number}", i=f"UNIQ_KEY\x01{number:024X}{each:08X}\x02")
        for each in range(5)
    ]
    return [heartbeat(number), *sends], []


def sql_consumer(number):
    """Its filter finds nothing in all messages of a topic, and then its pull is held."""
    text = f"amount > {PRICES + number}"
    wanted = {"topic": PRICED, "subString": text, "expressionType": "SQL92", "subVersion": number}
    body = json.dumps({"subscriptionData": wanted}).encode()
    pulls = [
        asks.pull(PRICED, group_of(number), tags=text, offset=offset, hold_ms=hold_ms)
        for offset, hold_ms in ((0, 0), (PRICES, 15_000))
    ]
    for pull in pulls:
        pull.ext["expressionType"] = "SQL92"
    check = asks.ask(RequestCode.CHECK_CLIENT_CONFIG, body=body)
    return [check, heartbeat(number, wanted), pulls[0]], pulls[1:]


def orderly_consumer(number):
    group, tags = group_of(number), f"paid || tag{number}"
    wanted = {"topic": PRICED, "subString": tags, "subVersion": number}
    lock = asks.lock(group, PRICED, client=f"10.0.0.1@{number}")
    asked = [heartbeat(number, wanted), lock, asks.commit(group, PRICED, 0)]
    return asked, [asks.pull(PRICED, group, tags=tags, offset=PRICES, hold_ms=15_000)]


def reader(number):
    return [heartbeat(number), asks.pull(TOPIC, group_of(number))], []


KINDS = {kind.__name__: kind for kind in (producer, sql_consumer, orderly_consumer, reader)}
"""Each gives the requests whose responses a client waits for, and those that it leaves open."""


class Churn:
    """A nameserver and a broker. Unless `plain`, both take TLS and accounts, and demand neither."""

    def __init__(self, directory, *, plain):
        files = self._files = None if plain else SecureFiles(directory / "secure")
        sections = ""
        if files:
            files.make()
            sections = "\n".join(files.toml_lines()).replace("enforcing", "permissive")
            self._tls = ssl.create_default_context(cafile=files.admin["ca_file"])
        self._sign = Signer(USER, Secret(SECRET))
        self.cluster = Cluster(directory, pair=False, sections=sections, counts_steps=False)
        self._ends = []

    def prepare(self):
        requests = [asks.create_topic(topic) for topic in (TOPIC, PRICED)]
        if self._files:
            user = UserInfo(username=USER, password=SECRET, user_type="Normal")
            acl = acl_of(USER, [read_entry("*", ["Pub", "Sub"])])
            sign = Signer(
                CLUSTER_USER, Secret(Path(self._files.identity.secret_file).read_text().strip())
            )
            requests += [
                asks.ask(RequestCode.AUTH_CREATE_USER, body=encode_info(user), username=USER),
                asks.ask(RequestCode.AUTH_CREATE_ACL, body=encode_info(acl), subject=acl.subject),
            ]
            requests = map(sign, requests)
        with closing(Client(self.cluster.plan.brokers[0].port)) as client:
            client.ask([framed(request) for request in requests], 1)
            client.ask([framed(priced(number)) for number in range(PRICES)])

    def fill_index(self):
        keys = random.Random(0)
        frames = [
            frame(n, topic=TOPIC, key=f"{keys.getrandbits(128):032X}") for n in range(INDEXED)
        ]
        with closing(Client(self.cluster.plan.brokers[0].port)) as client:
            client.ask(frames)

    def wave(self, numbers, kinds):
        """These clients arrive together, and those of the wave before leave."""
        arrived = [self._arrive(number, KINDS[kinds[number % len(kinds)]]) for number in numbers]
        self._leave()
        for number, asking, client, count in arrived:
            asking.read_responses(1, (0, ResponseCode.TOPIC_NOT_EXIST))
            client.read_responses(count, PULLED)
            if number % 11 == 0:
                client.send(framed(asks.send(TOPIC))[:30])
            self._ends += [one.reset if number % 13 else one.close for one in (asking, client)]

    def _arrive(self, number, kind):
        """The periods share no factor, so that every combination occurs."""
        tls = self._tls if self._files and number % 17 == 0 else None
        sign = self._sign if self._files and number % 3 else lambda command: command
        topic = TOPIC if number % 7 else f"missing-{number}"
        route = asks.ask(RequestCode.GET_ROUTEINFO_BY_TOPIC, topic=topic)
        asked, left_open = kind(number)
        asking, client = (Client(each.port, tls) for each in self.cluster.plan.processes)
        asking.send(framed(sign(route)))
        client.send(b"".join(framed(sign(each)) for each in asked + left_open))
        return number, asking, client, len(asked)

    def _leave(self):
        while self._ends:
            self._ends.pop()()

    def memory(self):
        """Anonymous memory in MB, once all clients have left."""
        self._leave()
        time.sleep(SETTLE_S)
        processes = self.cluster.plan.processes
        return {
            one.kind: anonymous_mb(self.cluster.processes[one.instance].pid) for one in processes
        }


def measure(directory, clients, kinds=tuple(KINDS), *, plain=False):
    """Print the memory of both processes as a table; returns the most that one has grown, in MB."""

    def read(after):
        found = churn.memory()
        sys.stdout.write(f"| {after} | {found['broker']:.1f} | {found['nameserver']:.1f} |\n")
        sys.stdout.flush()
        return found

    churn, growth = Churn(directory, plain=plain), 0.0
    try:
        churn.prepare()
        sys.stdout.write("| memory after | broker, MB | nameserver, MB |\n|---|---:|---:|\n")
        read("the start")
        churn.fill_index()
        before = read(f"{INDEXED:,} messages of one producer")
        for begin in range(0, clients, READ_EVERY):
            end = min(begin + READ_EVERY, clients)
            for first in range(begin, end, WAVE):
                churn.wave(range(first, min(first + WAVE, end)), kinds)
            growth = max(
                growth, *(mb - before[name] for name, mb in read(f"{end:,} clients").items())
            )
        return growth
    finally:
        churn.cluster.stop(kill=True)


def main():
    parser = argparse.ArgumentParser(prog="tests.bench.churn", description=__doc__)
    parser.add_argument("--clients", type=int, default=CLIENTS)
    parser.add_argument("--only", choices=KINDS, action="append", help="may be repeated")
    parser.add_argument("--plain", action="store_true", help="without TLS and accounts")
    asked = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="broker-trio-churn-") as directory:
        growth = measure(
            Path(directory), asked.clients, asked.only or tuple(KINDS), plain=asked.plain
        )
    return growth > GROWTH_MB_MAX


if __name__ == "__main__":
    sys.exit(main())
