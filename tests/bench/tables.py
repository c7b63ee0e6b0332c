"""Large tables: the longest task step of each loop, and what the 100th and the 10,000th topic cost.

    uv run python -m tests.bench.tables [--pair] [--topics N] [--offsets N] [--groups N] [--out F]

Real processes on the loopback: a nameserver and a broker, or a pair. All figures are CPU
time. A topic's cost is that of all processes together, from the request to what is written and
registered because of it.

Neighbours on the same cores lengthen a step by half and more, also in CPU time, and never
shorten one. So what can be repeated is, and the round with the shortest longest task step counts.
"""

import argparse
import json
import os
import random
import signal
import statistics
import sys
import tempfile
import time
from pathlib import Path
from urllib.request import urlopen

import trio
from rich.console import Console
from rich.table import Table

from broker_trio.cli.up.plan import make_plan, toml_of
from broker_trio.cli.up.ports import free_block
from broker_trio.model.codes import RequestCode
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.topic import TopicConfig
from broker_trio.remoting.client import RemotingClient
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.bodies.group import SubscriptionGroupList
from broker_trio.wire.bodies.topic_config import TopicConfigList
from broker_trio.wire.frames.command import Command, Serialize
from tests.bench.peers import begin, wait_port

QUEUES = 8
LIST = 100  # entries of one request that fills a table
FEW = 100  # topics that the larger number is compared with
SAMPLES = 20  # topics that are made one by one at each size
SETTLE_S = 1.5  # what a change leaves to be done is done by then
WHOLE_BROKER = (
    RequestCode.GET_ALL_TOPIC_CONFIG,
    RequestCode.GET_ALL_SUBSCRIPTIONGROUP_CONFIG,
    RequestCode.GET_ALL_CONSUMER_OFFSET,
)


class Cluster:
    """The processes, each counting its steps. `sections` are added to each one's settings."""

    def __init__(self, directory, *, pair, brokers=1, sections="", counts_steps=True):
        self._module = "tests.bench.steps" if counts_steps else "broker_trio"
        entropy = random.Random()
        self.plan = make_plan(
            directory, pairs=brokers, nameservers=1, nameserver_port=0, broker_port=0,
            single=not pair,
            free_block=lambda offsets, taken: free_block(offsets, taken, entropy),
        )  # fmt: skip
        self.processes = {}
        for process in self.plan.processes:
            process.store.mkdir(parents=True)
            process.key_link.write_bytes(b"k" * 32)
            text = toml_of(process, self.plan.nameservers, new=True)
            limits = "[remoting]\nconnections_per_address_max = 8192\n"
            process.config.write_text("\n".join((text, sections, limits)))
            self.start(process)

    @property
    def nameserver(self):
        return self.plan.nameservers[0].address

    @property
    def broker(self):
        return self.plan.brokers[0].address

    def start(self, process):
        command = [sys.executable, "-m", self._module, process.kind, "--config", process.config]
        os.environ["BROKER_TRIO_STEPS"] = str(process.directory / "steps.json")
        running = self.processes[process.instance] = begin(command, process.directory)
        for port in (process.port, int(process.http.rpartition(":")[2])):
            wait_port(port, running, 600)
        urlopen(f"http://{process.http}/livez", timeout=60).close()  # its imports end the start

    def end(self, instance, *, kill=False):
        process = self.processes.pop(instance)
        process.send_signal(signal.SIGKILL if kill else signal.SIGTERM)
        return process.wait(60)

    def steps(self, *, collect=False):
        """What each process counted since the last time; `collect`: after a full collection."""
        found = {}
        for each in self.plan.processes:
            running = self.processes.get(each.instance)
            if running is None:
                continue
            path = each.directory / "steps.json"
            path.unlink(missing_ok=True)
            running.send_signal(signal.SIGURG if collect else signal.SIGUSR1)
            while not path.exists():
                assert running.poll() is None, f"{each.instance} ended"
                time.sleep(0.01)
            found[each.instance] = json.loads(path.read_text())
        return found

    def stop(self, *, kill=False):
        for instance in list(self.processes)[::-1]:
            self.end(instance, kill=kill)


class Run:
    """One run's requests and figures."""

    def __init__(self, cluster, client, options):
        self.cluster, self.client, self.options = cluster, client, options
        self.made = self.sent = self.deleted = self.listed = 0
        self.rows = {}  # what went on ─▶ process ─▶ its longest task step

    async def repeat(self, what, action):
        """The same of each process's best round."""
        rounds = []
        for _ in range(self.options.rounds):
            self.cluster.steps()
            await action()
            rounds.append(self.cluster.steps())
        self.rows[what] = best(rounds)

    async def ask(self, address, code, ext=None, body=b""):
        """A request that must succeed."""
        response = await self.client.call(address, Command(code, ext=ext or {}, body=body))
        assert response.code == 0, f"{code}: {response.code} {response.remark}"
        return response

    # -- filling -------------------------------------------------------------------------------

    async def make_topic(self, name):
        fields = {
            "topic": name, "defaultTopic": "TBW102", "readQueueNums": "8", "writeQueueNums": "8",
            "perm": "6", "topicFilterType": "SINGLE_TAG", "order": "false",
        }  # fmt: skip
        await self.ask(self.cluster.broker, RequestCode.UPDATE_AND_CREATE_TOPIC, fields)

    async def fill_topics(self, first, last):
        for at in range(first, last, LIST):
            configs = [
                TopicConfig(topic_of(number), attributes={"+message.type": "NORMAL"})
                for number in range(at, min(at + LIST, last))
            ]
            body = encode_body(TopicConfigList(configs), Serialize.JSON)
            code = RequestCode.UPDATE_AND_CREATE_TOPIC_LIST
            await self.ask(self.cluster.broker, code, body=body)

    async def fill_groups(self, first, last):
        for at in range(first, last, LIST):
            configs = [
                SubscriptionGroupConfig(f"billing-{number}")
                for number in range(at, min(at + LIST, last))
            ]
            body = encode_body(SubscriptionGroupList(configs), Serialize.JSON)
            code = RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST
            await self.ask(self.cluster.broker, code, body=body)

    async def fill_offsets(self):
        async def some(numbers):
            for number in numbers:
                pair, queue = divmod(number, QUEUES)
                fields = {
                    "consumerGroup": f"billing-{pair % self.options.groups}",
                    "topic": topic_of(pair % self.options.topics),
                    "queueId": str(queue), "commitOffset": "0",
                }  # fmt: skip
                await self.ask(self.cluster.broker, RequestCode.UPDATE_CONSUMER_OFFSET, fields)

        async with trio.open_nursery() as nursery:
            for lane in range(64):
                nursery.start_soon(some, range(lane, self.options.offsets, 64))

    async def send_to_a_new_topic(self):
        self.sent += 1
        fields = {
            "a": "bench", "b": f"made-by-a-send-{self.sent}", "c": "TBW102", "d": "4", "e": "0",
            "f": "0", "g": "0", "h": "0", "i": "", "j": "0", "k": "false", "m": "false",
        }  # fmt: skip
        await self.ask(self.cluster.broker, RequestCode.SEND_MESSAGE_V2, fields, b"hello")
        await trio.sleep(SETTLE_S)

    # -- measuring -----------------------------------------------------------------------------

    async def cost_of_a_topic(self, what):
        """CPU ms for one more topic, without what the processes take when idle."""
        costs, rounds = [], []
        for _ in range(self.options.rounds):
            await trio.sleep(SETTLE_S)
            before, began = cpu_s(self.cluster.steps()), time.monotonic()
            await trio.sleep(SETTLE_S)
            idle = (cpu_s(self.cluster.steps()) - before) / (time.monotonic() - began)
            before, began = cpu_s(self.cluster.steps()), time.monotonic()
            for _ in range(SAMPLES):
                self.made += 1
                await self.make_topic(f"one-more-{self.made}")
            await trio.sleep(SETTLE_S)
            rounds.append(self.cluster.steps())
            taken = cpu_s(rounds[-1]) - before - idle * (time.monotonic() - began)
            costs.append(1e3 * taken / SAMPLES)
        self.rows[what] = best(rounds)
        return round(statistics.median(costs), 2)

    async def ask_for_whole_tables(self):
        """As exporters, dashboards and Apache's slaves do."""
        for code in WHOLE_BROKER:
            await self.ask(self.cluster.broker, code)
        await self.ask(self.cluster.nameserver, RequestCode.GET_ALL_TOPIC_LIST_FROM_NAMESERVER)

    async def scrape_all(self):
        """As Prometheus does."""
        for process in (*self.cluster.plan.nameservers, *self.cluster.plan.brokers):
            await trio.to_thread.run_sync(scrape, process.http)

    async def list_more_topics(self):
        """So many that the whole table is registered after them."""
        first = self.options.topics + self.listed
        self.listed += LIST
        await self.fill_topics(first, first + LIST)
        await trio.sleep(SETTLE_S)

    async def list_more_groups(self):
        """Each with its retry topic."""
        first = self.options.groups + self.listed
        self.listed += LIST
        await self.fill_groups(first, first + LIST)
        await trio.sleep(SETTLE_S)

    async def delete_a_topic(self):
        """After it the broker registers its whole table."""
        self.deleted += 1
        fields = {"topic": topic_of(self.deleted)}
        await self.ask(self.cluster.broker, RequestCode.DELETE_TOPIC_IN_BROKER, fields)
        await trio.sleep(SETTLE_S)

    async def measure(self):
        """Fill the tables, and look at each of their costs."""
        options = self.options
        await trio.sleep(2 * SETTLE_S)
        await self.fill_topics(0, FEW)
        few = await self.cost_of_a_topic("one more of few topics")
        await self.fill_topics(FEW, options.topics)
        many = await self.cost_of_a_topic("one more of many topics")
        await self.fill_groups(0, options.groups)
        await trio.sleep(SETTLE_S)
        self.cluster.steps()
        await self.fill_offsets()
        await trio.sleep(options.persist_s)
        self.rows["offsets committed and written"] = self.cluster.steps()
        await self.repeat("a hundred topics at once", self.list_more_topics)
        await self.repeat("a hundred groups at once", self.list_more_groups)
        await self.repeat("a send that makes a topic", self.send_to_a_new_topic)
        await self.repeat("a topic deleted, all registered", self.delete_a_topic)
        await self.repeat("whole tables asked for", self.ask_for_whole_tables)
        await self.repeat("metrics scraped", self.scrape_all)
        return few, many


def scrape(address):
    """As Prometheus does."""
    with urlopen(f"http://{address}/metrics", timeout=60) as page:
        assert page.read()


def topic_of(number):
    return f"orders-of-region-{number}"


def best(rounds):
    """Of each process the round with the shortest longest task step."""
    return {
        name: min((one[name] for one in rounds), key=lambda steps: steps["longest_s"])
        for name in rounds[0]
    }


def cpu_s(steps):
    """Of all processes together."""
    return sum(one["cpu_s"] for one in steps.values())


def shown(document):
    """The figures as people read them."""
    names = list(next(iter(document["longest_step_ms"].values())))
    table = Table("longest step, ms of processor time", *names)
    for what, steps in document["longest_step_ms"].items():
        table.add_row(what, *(str(steps.get(name, "–")) for name in names))
    costs = document["topic_cpu_ms"]
    few, many = costs.values()
    reported = " and ".join(f"{cost} ms with {count} topics" for count, cost in costs.items())
    return table, f"one more topic costs {reported}: {many / few:.1f} times"


def main(arguments=None):
    parser = argparse.ArgumentParser(prog="tests.bench.tables")
    parser.add_argument("--topics", type=int, default=10_000)
    parser.add_argument("--offsets", type=int, default=80_000)
    parser.add_argument("--groups", type=int, default=5_000)
    parser.add_argument("--pair", action="store_true", help="a master and a slave")
    parser.add_argument("--rounds", type=int, default=5, help="of what can be repeated")
    parser.add_argument("--persist-s", type=float, default=7.0, help="how long offsets may take")
    parser.add_argument("--out", type=Path)
    options = parser.parse_args(arguments)
    with tempfile.TemporaryDirectory(prefix="broker-trio-tables-") as name:
        cluster = Cluster(Path(name), pair=options.pair)

        async def measured():
            async with RemotingClient() as client:
                run = Run(cluster, client, options)
                return run, await run.measure()

        try:
            run, costs = trio.run(measured)
            for each in cluster.plan.brokers:
                cluster.end(each.instance)
            time.sleep(SETTLE_S)
            run.rows["brokers left"] = cluster.steps()
        finally:
            cluster.stop()
    document = {
        "machine": {"python": sys.version.split()[0], "cores": os.cpu_count()},
        "sizes": {"topics": options.topics, "offsets": options.offsets, "groups": options.groups},
        "topic_cpu_ms": dict(zip((FEW, options.topics), costs, strict=True)),
        "longest_step_ms": {
            what: {name: round(1e3 * one["longest_s"], 1) for name, one in steps.items()}
            for what, steps in run.rows.items()
        },
        "whose": {
            what: {name: one["task"] for name, one in steps.items()}
            for what, steps in run.rows.items()
        },
    }
    Console(width=110).print(*shown(document), sep="\n")
    if options.out:
        options.out.write_text(json.dumps(document, indent=1) + "\n")
    return document


if __name__ == "__main__":
    main()
