"""Boots a virtual machine in place of one host of a lab, with that host's name, address and key.

    QEMU: Debian's kernel and initramfs ─▶ systemd, AppArmor, sshd
      vda  ext4, the system          vdb  XFS, the data
      one network card ── tap ── the lab's bridge

QEMU runs in the lab's namespaces, so it has no other network and ends with the lab.
"""

import os
import signal
import tempfile
from functools import cache
from pathlib import Path
from typing import Final

from broker_trio.ops.lab import files, network
from broker_trio.ops.lab.base_cache import add_sudo_user
from broker_trio.ops.lab.host import write
from broker_trio.ops.lab.machines import Lab
from broker_trio.ops.lab.plan import DATA_PATH
from broker_trio.ops.lab.processes import children_of, run
from tests.fleet.vm_image import debian_tree
from tests.waiting import wait_for

TAP: Final = "vm0"
WAIT_S: Final = 900  # An emulated CPU is more than ten times as slow.
CPUS: Final = 2  # On one emulated CPU, each Ansible task starves the broker.
KVM_PROBE_S: Final = 20
KVM: Final = ("-accel", "kvm", "-cpu", "host")
EMULATION: Final = ("-accel", "tcg")
KERNEL_OPTIONS: Final = (
    "root=/dev/vda ro quiet",
    "tsc=reliable",  # On a busy machine the kernel would change to a slow emulated timer.
    "systemd.mask=e2scrub_reap.service",  # It waits for an idle CPU, and the boot waits for it.
)
FSTAB: Final = f"/dev/vda / ext4 defaults 0 1\n/dev/vdb {DATA_PATH} xfs defaults 0 2\n"
LINK: Final = "[Match]\nDriver=virtio_net\n\n[Link]\nName=host0\n"


def qemu_command(accelerator: tuple[str, ...], kernel_options: str) -> list[str]:
    """A machine without disks or a network, whose console is stdout."""
    tree = debian_tree()
    return [
        "qemu-system-x86_64", *accelerator, "-nodefaults", "-display", "none", "-m", "2G",
        "-smp", str(CPUS), "-serial", "stdio", "-device", "virtio-rng-pci",
        "-kernel", str(tree / "vmlinuz"), "-initrd", str(tree / "initrd.img"),
        "-append", f"console=ttyS0 {kernel_options}",
    ]  # fmt: skip


@cache
def accelerator() -> tuple[str, ...]:
    """KVM, if the initramfs runs on it: inside another VM, /dev/kvm may open and boot nothing."""
    command = [*qemu_command(KVM, "panic=1"), "-no-reboot"]
    probe = run(["timeout", "-s", "KILL", str(KVM_PROBE_S), *command], check=False)
    return KVM if "No root device specified" in probe.stdout else EMULATION


def is_qemu(pid: int) -> bool:
    """Whether the process runs QEMU itself.

    It starts as `setsid` with QEMU's name among its arguments, and its command line is empty for a
    moment while it becomes QEMU. So only the first word tells.
    """
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes().startswith(b"qemu-system-x86_64\0")
    except OSError:  # It has exited.
        return False


class VirtualMachine:
    """Takes the place of the lab's host `name`, which it shuts down."""

    def __init__(self, lab: Lab, name: str) -> None:
        self.lab = lab
        self.name = name
        self.directory = lab.directory / "vm"
        self.directory.mkdir()
        lab.power_off(name, clean=True)
        self._make_disks()
        lab.inside("ip", "tuntap", "add", TAP, "mode", "tap")
        lab.inside("ip", "link", "set", TAP, "master", network.BRIDGE, "up")

    def _make_disks(self) -> None:
        own_files = self.lab.identity_files(self.lab.plan.host(self.name)) | {
            "etc/fstab": files.HostFile(FSTAB),
            "etc/systemd/network/10-lab.link": files.HostFile(LINK),
        }
        with tempfile.TemporaryDirectory(dir=self.directory) as directory:
            root = Path(directory, "root")
            run(["cp", "--archive", str(debian_tree()), str(root)], timeout=WAIT_S)
            add_sudo_user(root)
            for key in root.glob("etc/ssh/ssh_host_*"):
                key.unlink()
            write(root, {"files": own_files, "links": files.host_links()})
            system = str(self.directory / "system.img")
            run(["mkfs.ext4", "-q", "-d", str(root), system, "3G"], timeout=WAIT_S)
        run(["mkfs.xfs", "-q", "-d", f"file,name={self.directory / 'data.img'},size=4g"])

    def power_on(self) -> None:
        """Returns when systemd has started all units."""
        command = qemu_command(accelerator(), " ".join(KERNEL_OPTIONS))
        for image in ("system.img", "data.img"):
            command += ["-drive", f"file={self.directory / image},format=raw,if=virtio"]
        command += ["-nic", f"tap,ifname={TAP},script=no,downscript=no,model=virtio-net-pci"]
        log = ["sh", "-c", 'exec "$@" >> "$0" 2>&1 < /dev/null', str(self._console)]
        self.lab.inside(*log, "setsid", "--fork", *command)
        wait_for(self._qemu_pid, "QEMU to start", 30)
        self._wait_for_boot(after="")

    def reboot(self) -> None:
        before = self._boot_id()
        assert before
        self.shell("systemd-run --on-active=1 --timer-property=AccuracySec=1s systemctl reboot")
        self._wait_for_boot(after=before)

    def stop_hard(self) -> None:
        """Kill QEMU: the VM loses its memory, and with it what it had not written to its disks."""
        pid = self._qemu_pid()
        assert pid, "QEMU is not running"
        os.kill(pid, signal.SIGKILL)
        wait_for(lambda: not Path(f"/proc/{pid}").exists(), "QEMU to exit", 60)

    def shell(self, script: str) -> str:
        """Run a script as root, and return its output.

        All calls share a connection, because each login costs an emulated CPU many seconds.
        """
        options = ["-oControlMaster=auto", f"-oControlPath={self.lab.directory}/cp/vm"]
        options += [f"-oControlPersist={WAIT_S}", "-oServerAliveInterval=60"]
        return self.lab.ssh(self.name, *options, script, timeout=WAIT_S).stdout.strip()

    @property
    def _console(self) -> Path:
        return self.directory / "console.log"

    def _qemu_pid(self) -> int:
        """0 while the VM is off."""
        children = children_of(self.lab.holder)
        return next((pid for pid in children if is_qemu(pid)), 0)

    def _boot_id(self) -> str:
        """Empty while the VM does not respond."""
        assert self._qemu_pid(), self._console.read_text(errors="replace")[-3000:]
        command = "cat /proc/sys/kernel/random/boot_id"
        return self.lab.ssh(self.name, command, check=False, timeout=WAIT_S).stdout

    def _wait_for_boot(self, after: str) -> None:
        wait_for(lambda: self._boot_id() not in ("", after), "the VM to boot", WAIT_S)
        self.lab.close_ssh_connections()
        state = self.shell("systemctl is-system-running --wait || systemctl --failed")
        assert state == "running", state
