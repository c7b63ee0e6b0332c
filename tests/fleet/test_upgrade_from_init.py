"""A cluster that the previous release's `init` has described is upgraded, and rolled back.

It has three hosts with a nameserver, a proxy and a replica each. Its inventory is never edited.
Java's producer sends throughout with its defaults, beside the previous release's `ledger write`.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import pytest

from broker_trio import __version__
from broker_trio.ops.lab.base import SUDO_USER
from broker_trio.ops.lab.plan import CONTROLLER, HostCounts
from tests.fleet.balancer import JAVA_DEFAULTS
from tests.fleet.controller import installed, run
from tests.fleet.plays import Fleet, booted, figure, warm_up
from tests.fleet.small_cluster import unharmed
from tests.interop.driver import Driver
from tests.releases import COMMITS, PREVIOUS_VERSION
from tests.waiting import wait_for

pytestmark = pytest.mark.fleet
JAVA_TOPIC: Final = "java-orders"


class Initialised(Fleet):
    """A fleet whose inventory is what `init` of the previous release wrote."""

    def secure(self) -> list[str]:
        self.controller = installed(COMMITS[PREVIOUS_VERSION])
        self.directory /= "previous"
        self.directory.mkdir()
        hosts = ",".join(host.address for host in self.lab.plan.hosts)
        run(
            self.cli, "init", "inventory", f"--ssh-user={SUDO_USER}", f"--nameservers={hosts}",
            f"--broker={hosts}", f"--client-networks={CONTROLLER}/32", cwd=self.directory,
        )  # fmt: skip
        self.ca_file = self.inventory() / ".tls/ca.pem"
        return self.signed_in("operator", self.vault["vault_operator_secret"])

    def inventory(self) -> Path:
        return self.directory / "inventory"

    def command(self, book: str, *words: str, **extra: object) -> tuple[list[str], dict[str, str]]:
        """The variables stand for what an operator has in ~/.ssh."""
        command, environment = super().command(book, *words, **extra)
        environment["ANSIBLE_SSH_COMMON_ARGS"] = f"-F {self.lab.directory}/ssh_config"
        environment["ANSIBLE_SSH_CONTROL_PATH_DIR"] = str(self.lab.directory / "cp")
        return command, environment


@contextmanager
def java_sending(fleet: Fleet, java: Driver) -> Iterator[None]:
    """No send may fail, and the consumer must get every one."""
    load = java.start(fleet, "send", "until", JAVA_TOPIC, 0, defaults="yes", stock="yes", pause=400)
    assert java.ask(fleet, "got", JAVA_TOPIC, count=20, ms=90_000)
    yield
    java.ask(fleet, "enough", JAVA_TOPIC)
    sent: dict[str, Any] = load.result(60)
    figure("Java", acknowledged=len(sent["acked"]), failed=sent["failed"], pause_ms=sent["gap"])
    assert (sent["failed"], sent["doubted"]) == (0, 0)

    def has_all() -> bool:
        return set(sent["acked"]) <= {one["body"] for one in java.ask(fleet, "got", JAVA_TOPIC)}

    wait_for(has_all, "every acknowledged message", 120)


@pytest.mark.usefixtures("lab_can_run")
def test_three_replicas_are_upgraded_and_rolled_back_without_a_failed_send(tmp_path: Path) -> None:
    with booted("init", HostCounts(nodes=3)) as lab:
        fleet = Initialised(lab, installed(COMMITS[PREVIOUS_VERSION]).bundle, tmp_path)
        fleet.play("site")
        assert fleet.read_versions() == {PREVIOUS_VERSION}
        fleet.program("topic", "create", JAVA_TOPIC)
        java = fleet.java(tmp_path / "java", *JAVA_DEFAULTS)
        try:
            warm_up(fleet, java)
            java.ask(fleet, "subscribe", JAVA_TOPIC, JAVA_TOPIC, group=JAVA_TOPIC, defaults="yes")
            java.ask(fleet, "queues", JAVA_TOPIC, count=1, ms=60_000)
            with fleet.load("upgrade") as ledger, java_sending(fleet, java):
                fleet.controller, fleet.bundle = installed(), installed().bundle
                fleet.play("upgrade")
                assert fleet.read_versions() == {__version__}
                fleet.program("status")
                fleet.play("rollback")
                assert fleet.read_versions() == {PREVIOUS_VERSION}
        finally:
            java.close()
        report = ledger.judge("upgrade and rollback from init")
    unharmed(report)
    assert set(report["durability"]) == {"replicated_disk"}
