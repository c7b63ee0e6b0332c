"""status.yml and the check before planned work add what ssh knows to the package's answer."""

import json
import re
from typing import Any

import msgspec
import pytest

from broker_trio.client.admin.pairs.view import PairView
from broker_trio.model.pair import DiskStatus, PairState
from broker_trio.ops.status.answer import ClusterStatus, Concern
from tests.unit.client.admin.pairs.views import (
    ADDRESSES,
    ALONE,
    BOTH,
    emptied,
    followed_master,
    printed,
    replica,
    view,
)
from tests.unit.playbooks.asked_cluster import ask, inventory
from tests.unit.playbooks.modules import Played, run
from tests.unit.playbooks.playbooks import PLAYBOOKS, filters, tree

f = filters()
SLAVE = replica(2, PairState.SLAVE)
HEALTHY = view(followed_master(), SLAVE)
WITHOUT_SLAVE = view(replica(1, PairState.MASTER, ALONE), held=ALONE)
FULL = DiskStatus(headroom=-1, send_headroom=-1)
NO_SSH = {"unreachable": True, "msg": "no\n route"}
STOPPED = {"facts": {"units": {}, "configured": {"broker-a-2": []}, "stores_begun": ["/store"]}}
START = "systemctl start broker-trio-broker@broker-a-2.service on mq-2"


def report(asked: dict[str, Any], **reads: dict[str, Any]) -> tuple[str, dict[str, Any]]:
    found = f.status_report(*inventory(**reads), asked)
    return re.sub(" +", " ", "\n".join(found["lines"])), found["told"]


def obstacles(asked: dict[str, Any], **reads: dict[str, Any]) -> list[str]:
    return list(f.work_obstacles(*inventory(**reads), asked))


def with_lagging_group() -> dict[str, Any]:
    """The result on a host that has the command `status`."""
    concern = Concern(level="act", kind="group", subject="g", text="group g lags")
    status = ClusterStatus(
        is_healthy=False,
        needs_person=True,
        is_reached=True,
        next_command="broker-trio group why g",
        concerns=(concern,),
    )
    return {"printed": ask(HEALTHY)["printed"] | {"status": msgspec.json.encode(status).decode()}}


def test_a_cluster_of_the_previous_release_is_judged_on_the_controller() -> None:
    text, told = report(ask(HEALTHY))
    assert "broker-a/2 mq-2 127.0.0.2:10911 slave in sync 0.13.0" in text
    assert "nameserver ns-3 127.0.1.3:9876 up" in text
    assert text.endswith("pending restarts are unknown: `status` did not run on the host\nhealthy")
    assert (told["status"]["needs_person"], told["health"]["passed"]) == (False, True)
    assert json.loads(json.dumps(told)) == told


def test_the_answer_of_the_hosts_command_is_shown_as_it_is() -> None:
    text, told = report(with_lagging_group())
    assert text.endswith("needs attention: 1 problem\nnext: broker-trio group why g")
    assert told["status"]["needs_person"]
    assert told["health"] == {"passed": False, "problems": ["group g lags"]}


@pytest.mark.parametrize("read", [NO_SSH, {"msg": "no route"}], ids=["no ssh", "no sudo"])
def test_a_host_that_cannot_be_read_needs_a_person_and_stops_work(read: dict[str, Any]) -> None:
    text, told = report(ask(HEALTHY), mq_2=read)
    assert "problem: mq-2: cannot be asked: no route" in text
    assert told["status"]["needs_person"]
    assert obstacles(ask(HEALTHY), mq_2=read)[0] == "mq-2: cannot be asked: no route"


def test_no_server_is_called_down_or_well_if_no_host_can_ask() -> None:
    text, told = report({"skipped": True})
    assert "problem: no host can query the cluster" in text
    assert (told["status"]["servers"], told["status"]["needs_person"]) == ([], True)
    assert obstacles({"skipped": True})[0].startswith("no host can query the cluster")


def test_a_stopped_server_is_named_with_its_unit() -> None:
    text, _ = report(ask(WITHOUT_SLAVE), mq_2=STOPPED)
    assert "broker-a/2 mq-2 127.0.0.2:10911 down" in text
    assert text.endswith(f"\nnext: {START}")
    assert obstacles(ask(WITHOUT_SLAVE), mq_2=STOPPED)[-1].endswith(f"cluster.site, or {START}")
    assert "systemctl start" not in report(ask(WITHOUT_SLAVE))[0], "its unit runs"


def test_a_decommissioned_broker_is_not_to_be_started() -> None:
    removed = {"facts": STOPPED["facts"] | {"configured": {}}}
    text, _ = report(ask(WITHOUT_SLAVE), mq_2=removed)
    assert "broker-a/2 on mq-2 has no settings" in text
    assert "systemctl start" not in text


def test_after_a_loss_its_playbook_is_the_only_next_step() -> None:
    text, told = report(ask(view(emptied(1), emptied(2))))
    (step,) = re.findall("(?m)^next: .*", text)
    assert ("cluster.restore" in step, told["loss"]["playbook"]) == (True, "restore")


@pytest.mark.parametrize(
    "seen",
    [
        HEALTHY,
        view(followed_master(), SLAVE, is_drained=True),
        view(followed_master(), replica(2, PairState.FENCED)),
        view(followed_master(1, msgspec.structs.replace(BOTH, min=1)), SLAVE),
    ],
    ids=["healthy", "drained", "slave fenced", "mode not in effect"],
)
def test_work_is_not_stopped_by_what_does_not_endanger_it(seen: PairView) -> None:
    assert obstacles(ask(seen)) == []
    assert obstacles(with_lagging_group()) == []


@pytest.mark.parametrize(
    ("seen", "reason"),
    [
        (WITHOUT_SLAVE, "runs degraded"),
        (view(replica(1, PairState.MASTER, ALONE, follower="b"), SLAVE, held=ALONE), "until"),
        (view(replica(2, PairState.DETACHED)), "broker-a/2 on mq-2 holds everything"),
        (view(followed_master(), SLAVE, nameserver_count=2), "on ns-3 does not respond"),
        (view(followed_master(refusal="its disk hangs"), SLAVE), "its disk hangs"),
        (view(followed_master(refusal="full", disk=FULL), SLAVE), "no room for sends"),
        (view(), "broker-a is down"),
    ],
)
def test_work_is_stopped_by_what_endangers_it(seen: PairView, reason: str) -> None:
    assert reason in "\n".join(obstacles(ask(seen)))


def test_a_listing_that_failed_stops_work() -> None:
    asked = {"printed": ask(HEALTHY)["printed"] | {"brokers": "", "errors": ["no right"]}}
    assert obstacles(asked)[0] == "the servers could not be listed: no right"


def test_playbooks_that_switch_masters_end_by_showing_them() -> None:
    for verb in ("restart", "upgrade", "rollback", "patch", "failback"):
        (last,) = tree(PLAYBOOKS / f"{verb}.yml")[-1]["tasks"]
        assert last["ansible.builtin.import_tasks"] == "tasks/show_masters.yml"
    assert f.master_lines(*inventory(), ask(WITHOUT_SLAVE)) == [
        "broker-a: broker-a/1 on mq-1 is the master; the pair is degraded"
    ]


class WithInput(Played):
    def run_command(self, command: list[str], data: str = "") -> tuple[int, str, str]:
        return super().run_command(command)


STATUS = "status --expect - --down-after 5"


@pytest.mark.parametrize(
    ("ask", "command"), [("everything", STATUS), ("servers", f"{STATUS} --no-groups")]
)
def test_the_module_keeps_the_output_of_commands_that_find_a_fault(ask: str, command: str) -> None:
    responses = {
        command: (2, "", "Error: No such command"),
        "cluster nameservers": (1, '{"nameservers": []}', "error: one is down"),
        "cluster list": (4, "", "error: nobody"),
        f"pair status broker-a --replica {';'.join(ADDRESSES.values())}": (1, printed(HEALTHY), ""),
    }
    played = WithInput(responses, servers=f.expected_servers(*inventory()), ask=ask)
    found = run("rmq_status", played)["printed"]
    assert (found["errors"], found["status"]) == (["nobody"], "")
    assert json.loads(found["nameservers"]) == {"nameservers": []}
    assert json.loads(found["pairs"][0]["stdout"]) == json.loads(printed(HEALTHY))
    assert played.asked == list(responses)


@pytest.mark.parametrize("is_healthy", [False, True])
def test_only_an_unhealthy_cluster_is_asked_for_the_listings_too(is_healthy: bool) -> None:
    """The advice on a loss needs them."""
    responses = {STATUS: (int(not is_healthy), json.dumps({"is_healthy": is_healthy}), "")}
    played = WithInput(responses, servers=f.expected_servers(*inventory()), ask="everything")
    assert ("pairs" in run("rmq_status", played)["printed"]) != is_healthy
