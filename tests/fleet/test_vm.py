"""One replica of a pair runs on a booted VM, deployed from the installed package.

The VM may be emulated, so timeouts are long, and nothing judges its speed: the failover that
kill_master times is the other replica's work.
"""

import json
import os
import signal
from collections.abc import Iterator
from typing import Final

import pytest

from broker_trio.model.pair import LEADING
from broker_trio.ops.lab.machines import Lab
from broker_trio.ops.lab.plan import DATA_PATH, HostCounts
from tests.fleet.drills import CLUSTER, drilled, found_in, left
from tests.fleet.hardening import as_sudo_user, harden, silent_proxy
from tests.fleet.plays import figure
from tests.fleet.vm import WAIT_S, VirtualMachine, accelerator
from tests.fleet.watched import UNITS, Compact
from tests.waiting import wait_for

pytestmark = pytest.mark.fleet
LAB: Final = HostCounts(pairs=1, nameservers=1)
VM: Final = "broker-a1"
CONTAINER: Final = "broker-a0"
RATE: Final = 5
DRILL_RATE: Final = 2
LONG_TIMEOUTS: Final = ("--wait=120", "--timeout=15")
LEASE: Final = {"heartbeat_ms": 3_000, "lease_ms": 20_000}
REPLICATION: Final = LEASE | {"slave_timeout_ms": 10_000, "takeover_after_ms": 30_000}
"""A few TLS handshakes silence an emulated master for longer than the defaults allow."""
SAME: Final = {
    "mounts": "for path in /run /tmp /var/tmp /dev/shm; do echo $path;"
    " findmnt -no FSTYPE,OPTIONS -T $path | grep -oE 'tmpfs|noexec|nosuid|nodev'; done",
    "session": "umask; ulimit -Sn; echo $PATH",
    "sudo": "sudo sh -c 'umask; ulimit -Sn; echo $PATH; grep ^Defaults /etc/sudoers'",
    "logind": "loginctl show-user -p KillUserProcesses -p RemoveIPC -p SessionsMax",
}
NO_HIGHER: Final = {
    "size of /run": "findmnt --bytes -no SIZE /run",
    "processes": "ulimit -u",
    "units": "systemctl show --value -p DefaultTasksMax -p DefaultLimitNOFILESoft",
    "TCP": "cd /proc/sys/net; cat core/somaxconn ipv4/tcp_{max_syn_backlog,max_tw_buckets,?mem}",
}


@pytest.fixture(scope="module")
def vm(lab: Lab) -> VirtualMachine:
    machine = VirtualMachine(lab, VM)
    machine.power_on()
    figure("VM", accelerator=accelerator(), kernel=machine.shell("uname -r"))
    return machine


@pytest.fixture(scope="module")
def fleet(vm, bundle, tmp_path_factory) -> Iterator[Compact]:
    """Deployed on hardened hosts behind a proxy."""
    fleet = Compact(vm.lab, bundle, tmp_path_factory.mktemp("vm"))
    fleet.variables |= {
        "ansible_ssh_timeout": 120,
        "prometheus_scrape_interval": "1m",  # which is also the timeout of a scrape
        "broker_settings": {"replication": REPLICATION},
        "nameserver_settings": {"witness": LEASE},
        "canary_settings": {"interval_s": 10, "timeout_s": 10},  # Probes load an emulated master.
    }
    fleet.host_variables[VM] = {
        "node_exporter_arguments": ["--no-collector.systemd"],  # Emulated, it outlasts a request.
        "broker_cpu_weight": 100,  # The load keeps an emulated CPU busy, which would starve sshd.
    }
    harden(vm.lab)
    with silent_proxy(vm.lab):
        fleet.play("site")
        yield fleet


@pytest.fixture
def unmonitored(fleet: Compact) -> Iterator[None]:
    """Leave the VM's CPU to a drill, which aborts if a send takes two seconds before its fault.

    Emulated, a master takes 40 % of a CPU when idle, and 5 % more for each send a second. The
    drill polls it too, while Ansible works on the VM for a minute.
    """
    units = ("broker-trio-canary", "prometheus")
    for unit in units:
        fleet.unit("stop", "ns1", unit)
    yield
    for unit in units:
        fleet.unit("start", "ns1", unit)


def healthy_master(fleet: Compact) -> str:
    """The master's host. `pair status` gives a replica a second, which the VM may miss."""
    fleet.wait_until_healthy(WAIT_S)
    address, _ = wait_for(fleet.master_status, "the master's status", WAIT_S)
    return next(host for host in UNITS if address == broker_address(fleet, host))


def has_master(fleet: Compact) -> bool:
    """Whether a replica has the lease. The pair need not be healthy."""
    reported = fleet.program("pair", "status", "broker-a", "--json", "--timeout=15", code=None)
    replicas = json.loads(reported)["replicas"] if reported else {}
    return any(one["state"] in LEADING for one in replicas.values())


def broker_address(fleet: Compact, host: str) -> str:
    return f"{fleet.lab.plan.host(host).address}:10911"


def make_master(fleet: Compact, host: str) -> None:
    master = healthy_master(fleet)
    if master != host:
        addresses = [broker_address(fleet, master), broker_address(fleet, host)]
        fleet.program("switchover", *addresses, "--name=broker-a", "--yes", *LONG_TIMEOUTS)
    assert healthy_master(fleet) == host


def test_vm_is_an_ordinary_debian_with_only_the_labs_network(vm):
    assert vm.shell("systemd-detect-virt") in ("qemu", "kvm")
    assert "Debian" in vm.shell("uname --kernel-version")
    assert vm.shell("aa-enabled") == "Yes"
    assert vm.shell(f"findmnt -no FSTYPE {DATA_PATH}") == "xfs"
    assert "noexec" in vm.shell("findmnt -no OPTIONS /run")
    assert vm.shell("ls /sys/class/net").split() == ["host0", "lo"]
    assert vm.shell("ip route show default") == ""


@pytest.mark.parametrize("what", SAME)
def test_lab_host_is_set_up_like_the_vm(vm, what):
    of_vm = as_sudo_user(vm.lab, VM, SAME[what])
    assert of_vm
    assert as_sudo_user(vm.lab, CONTAINER, SAME[what]) == of_vm


@pytest.mark.parametrize("what", NO_HIGHER)
def test_lab_host_has_no_higher_limit_than_the_vm(vm, what):
    of_vm = as_sudo_user(vm.lab, VM, NO_HIGHER[what]).split()
    of_container = as_sudo_user(vm.lab, CONTAINER, NO_HIGHER[what]).split()
    assert of_vm
    for limit, limit_of_vm in zip(of_container, of_vm, strict=True):
        assert int(limit) <= int(limit_of_vm)


def test_site_deploys_the_vm_and_prometheus_scrapes_it(fleet, vm):
    fleet.wait_until_healthy(WAIT_S)
    address = fleet.lab.plan.host(VM).address

    def scraped_jobs():
        targets = fleet.get(9090, "/api/v1/targets")["data"]["activeTargets"]
        of_vm = [target for target in targets if f"//{address}:" in target["scrapeUrl"]]
        return {target["labels"]["job"] for target in of_vm if target["health"] == "up"}

    wait_for(lambda: scraped_jobs() == {"broker-trio", "node"}, "scrapes of the VM", WAIT_S)
    assert vm.shell("sysctl -n vm.swappiness") == "1", "which no container can set"


def test_reboot_under_load_loses_nothing_and_leaves_site_nothing_to_change(fleet, vm):
    make_master(fleet, VM)
    with fleet.load("reboot", rate=RATE) as ledger:
        vm.reboot()
        fleet.wait_until_healthy(WAIT_S)
    assert ledger.judge("reboot of the VM")["verdict"] == "pass"
    assert fleet.play("site").changed_tasks == set()


@pytest.mark.usefixtures("unmonitored")
def test_kill_master_passes_on_the_vm(fleet):
    make_master(fleet, VM)
    report = drilled(
        fleet, "kill_master", drill_rate=DRILL_RATE, drill_prometheus="", drill_revert=600
    )
    checks = found_in(report)
    assert all(checks.values()), checks
    assert healthy_master(fleet) == CONTAINER
    assert left(fleet) == []


@pytest.mark.usefixtures("unmonitored")
def test_revert_timer_starts_the_broker_when_the_controller_is_dead(fleet, vm):
    def broker_state():
        return vm.shell(f"systemctl show --value -p ActiveState {UNITS[VM]}")

    make_master(fleet, VM)
    # This drill leaves the master down for a minute, so the play cannot have healed it.
    play, log = fleet.begin(
        "drills/old_master_returns", pair="broker-a", confirm=CLUSTER, drill_prometheus="",
        drill_rate=DRILL_RATE, drill_steady=3, drill_revert=90,
    )  # fmt: skip
    try:
        wait_for(lambda: play.poll() is not None or broker_state() == "failed", "the kill", WAIT_S)
        assert play.poll() is None, log.read_text()
    finally:
        if play.poll() is None:
            os.killpg(play.pid, signal.SIGKILL)
            play.wait()
    assert vm.shell("systemctl is-active broker-trio-drill-revert.timer") == "active"
    wait_for(lambda: broker_state() == "active", "the revert timer", WAIT_S)
    journal = "journalctl --unit broker-trio-drill-revert.service"
    wait_for(lambda: "undone" in vm.shell(journal), "the end of the revert", WAIT_S)
    fleet.wait_until_healthy(WAIT_S)
    fleet.play("drills/heal")
    assert left(fleet) == []


@pytest.mark.parametrize("master", [VM, CONTAINER], ids=["as master", "as slave"])
def test_vm_has_all_that_it_acknowledged_after_a_hard_stop(fleet, vm, master):
    """The other replica stays off until the messages are read, so it cannot have supplied them.

    A paused pair does not run degraded: each acknowledgement was also the VM's.
    """
    make_master(fleet, master)
    unsynced = f"{DATA_PATH}/unsynced-{master}"
    with fleet.paused():
        with fleet.load(f"stop-{master}", "--timeout=5", rate=RATE, outlasts=False) as ledger:
            ledger.wait_for_sends(rounds=5)
            vm.shell(f"echo in the page cache > {unsynced}")
            vm.stop_hard()
            fleet.lab.power_off(CONTAINER)
        vm.power_on()
        assert "page cache" not in vm.shell(f"cat {unsynced}; rm -f {unsynced}")
        if master == VM:
            wait_for(lambda: has_master(fleet), "the restarted master's new epoch", WAIT_S)
            fleet.program("degrade", "broker-a/2", "--yes", *LONG_TIMEOUTS)
        else:
            fleet.program("promote", "broker-a/2", "--one-copy", "--yes", *LONG_TIMEOUTS)
        report = ledger.judge(f"hard stop of the VM, whose master is {master}")
        fleet.lab.power_on(CONTAINER)
    assert report["acknowledged"] >= 100
    assert report["lost"]["count"] == 0
    assert report["verdict"] == "pass", report["reasons"]
