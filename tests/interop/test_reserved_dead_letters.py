"""An orderly Java 4.9 consumer leaves its dead letters on the broker that their topic needs."""

import json
import subprocess
from contextlib import ExitStack
from pathlib import Path

from tests.interop import cache
from tests.interop.clusters import BrokerSetup, start_broker, start_nameserver
from tests.interop.secured.site import java_program
from tests.ports import take_port
from tests.unit.cli.commands import invoke
from tests.waiting import wait_for

COUNT = 12
RESERVED = {"BROKER_TRIO__STORE__RETENTION_HOURS": "720", "BROKER_TRIO__TOPICS__RESERVED": "true"}
GROUPS = {"alone": ["audit"], "mixed": ["audit", "clicks"]}


def test_dead_letters_of_a_reserved_topic_lie_on_its_broker(tmp_path: Path) -> None:
    source = cache.HERE / "orderly" / "GiveUp.java"
    java = java_program(source, cache.HERE / "secured" / "java4.xml", tmp_path)
    with ExitStack() as stack:
        nameserver = start_nameserver("ours", tmp_path / "nameserver")
        stack.callback(nameserver.stop)
        addresses = {}
        for name, settings in (("broker-a", {}), ("broker-b", RESERVED)):
            setup = BrokerSetup(take_port(), tmp_path / name / "data", settings)
            broker = start_broker(
                "ours", tmp_path / name, nameserver.address, name=name, setup=setup
            )
            stack.callback(broker.stop)
            addresses[name] = broker.address

        def run(*words: str, stdin: str | None = None) -> str:
            return invoke(*words, "-n", nameserver.address, code=0, input=stdin).stdout

        def list_letters(group: str) -> list[dict]:
            lines = run("dlq", "peek", group, "--count", "32", "--json").splitlines()
            return list(map(json.loads, lines))

        run("topic", "create", "audit", "--retention", "30d")
        run("topic", "create", "clicks")
        for topic in ("audit", "clicks"):
            run("produce", topic, stdin=f"{topic}\n" * COUNT)
        for group, topics in GROUPS.items():
            run("group", "create", group)
            command = [*java, nameserver.address, group, *topics]
            with subprocess.Popen(command, stdin=subprocess.PIPE):
                wait_for(
                    lambda group=group: len(list_letters(group)) >= COUNT * len(GROUPS[group]),
                    f"the dead letters of {group}",
                    120,
                )
            hosts = [one["store_host"] for one in list_letters(group) if one["body"] == "audit"]
            assert hosts == [addresses["broker-b"]] * COUNT
