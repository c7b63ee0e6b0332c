"""Java consumers that keep running through a restore get every message that is sent after it."""

import os
import shutil
import signal
import subprocess
from pathlib import Path

from broker_trio.model.codes import RequestCode
from tests.interop import raw
from tests.interop.backup_modules import promoted, ran
from tests.interop.driver import Driver
from tests.interop.pairs import PROBE, Pair
from tests.waiting import wait_for

PUSH_CONSUMERS = {
    "push": {"group": "push"},
    "ordered": {"group": "ordered", "ordered": "yes"},
    "first": {"group": "all", "model": "BROADCASTING"},
    "second": {"group": "all", "model": "BROADCASTING"},
}


def send(pair: Pair, word: str, count: int) -> set[str]:
    bodies = [f"{word}{number}" for number in range(count)]
    header = PROBE | {"topic": "orders"}
    for body in bodies:
        response = raw.ask(pair.a.address, RequestCode.SEND_MESSAGE, header, body=body.encode())
        assert response.code == 0, response.remark
    return set(bodies)


def wait_until_all_have(pair: Pair, driver: Driver, bodies: set[str]) -> None:
    for name in (*PUSH_CONSUMERS, "assigned"):

        def has_all(name: str = name) -> bool:
            return bodies <= {message["body"] for message in driver.ask(pair.cluster, "got", name)}

        wait_for(has_all, f"{name} to get {len(bodies)} messages", 90)


def restore(pair: Pair, backup: Path) -> None:
    for server in (pair.a, pair.b):
        server.stop(kill=True)
        shutil.rmtree(server.directory / "store")
    backup.rename(pair.a.directory / "store")
    pair.a.start()
    pair.b.start()
    assert promoted(pair) == "done"
    pair.wait_healthy()


def test_running_consumers_skip_nothing_after_a_restore(
    pair: Pair, driver: Driver, tmp_path: Path
) -> None:
    ran(pair, "topic", "create", "orders", "--queues", "1")
    kept = send(pair, "kept", 10)
    for name, options in PUSH_CONSUMERS.items():
        driver.ask(pair.cluster, "subscribe", name, "orders", **options)
    driver.ask(pair.cluster, "assign", "assigned", "orders")
    wait_until_all_have(pair, driver, kept)
    backup = tmp_path / "backup"
    backup.mkdir()
    store = pair.a.directory / "store"
    shutil.copytree(store / "config", backup / "config", ignore=shutil.ignore_patterns("*.json.*"))
    subprocess.run(["cp", "-r", "--sparse=always", store / "commitlog", backup], check=True)
    wait_until_all_have(pair, driver, send(pair, "lost", 20))

    os.kill(driver.pid, signal.SIGSTOP)  # So the producer comes first.
    try:
        restore(pair, backup)
        new = send(pair, "new", 60)
    finally:
        os.kill(driver.pid, signal.SIGCONT)
    wait_until_all_have(pair, driver, new)
    driver.ask(pair.cluster, "enough", "assigned")
