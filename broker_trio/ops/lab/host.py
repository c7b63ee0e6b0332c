"""Boots one test host of `lab`: mounts its disks, writes its files, and runs systemd-nspawn.

machines.py runs this file by its path for each boot, with only the standard library. It runs below
holder.py, the process that keeps the lab's namespaces alive:

    holder.py
      └─ host.py                 a mount namespace with this host's disks alone
           └─ systemd-nspawn     started again when the host reboots
                └─ systemd       process 1 of the host

Each host has its own mount namespace, because nspawn keeps a copy of all mounts that exist when it
starts. In a shared namespace, a disk would stay mounted and cached until every host that booted
later is off too, so a simulated power cut would lose no page. Nothing needs unmounting either: a
host's disks are free when its last process has exited.

The command line is `host.py SPEC --machine=NAME`. The second argument only lets `lab` find this
process. SPEC is JSON:

    place    the directory below which the host's disks and root are mounted
    base     the read-only root file system that hosts share
    images   disk images: first the system disk, which overlays `base`, then the volumes
    files    for a new host, the text and mode of each file to write, by path
    links    for a new host, the target of each symbolic link, by path
    groups   the cgroup.procs files of the control groups that the host joins
    spawn    the command line of systemd-nspawn
"""

import json
import signal
import subprocess
import sys
from pathlib import Path

REBOOT = 133  # with --keep-unit, nspawn leaves a reboot to whoever started it


def main(spec: dict[str, object]) -> int:
    """Return nspawn's exit code once the host is off. Errors go to stderr, the console's log."""
    path = Path(str(spec["place"]))
    base = str(spec["base"])
    images = strings(spec["images"])
    mounted = [path / "disk", *(path / f"volume{number}" for number in range(len(images) - 1))]
    for image, directory in zip(images, mounted, strict=True):
        directory.mkdir(parents=True, exist_ok=True)
        mount(["-o", "loop,noinit_itable", image], directory)
    upper = path / "disk/upper"
    work = path / "disk/work"
    root = path / "root"
    for directory in (upper, work, root):
        directory.mkdir(exist_ok=True)
    layers = f"lowerdir={base},upperdir={upper},workdir={work}"
    mount(["-t", "overlay", "overlay", "-o", layers], root)
    write(root, spec)
    subprocess.run(["sync", "--file-system", str(path / "disk")], check=True)

    def join_groups() -> None:
        for group in strings(spec["groups"]):
            Path(group).write_text("0")  # the writer itself

    signal.signal(signal.SIGTERM, lambda *_: None)  # nspawn gets it too, and shuts the host down
    code = REBOOT
    while code == REBOOT:
        code = subprocess.call(strings(spec["spawn"]), preexec_fn=join_groups)
    return code


def strings(value: object) -> list[str]:
    assert isinstance(value, list)
    return [str(item) for item in value]


def mount(how: list[str], directory: Path) -> None:
    """Run mount, which prints its errors itself."""
    subprocess.run(["mount", *how, str(directory)], check=True)


def write(root: Path, spec: dict[str, object]) -> None:
    """Write files and links of a new host; later boots have none. They survive a power cut."""
    files = spec["files"]
    links = spec["links"]
    assert isinstance(files, dict)
    assert isinstance(links, dict)
    for path, (text, mode) in files.items():
        directory = root / path
        directory.parent.mkdir(parents=True, exist_ok=True, mode=0o700 if ".ssh" in path else 0o755)
        directory.write_text(text)
        directory.chmod(mode)
    for path, target in links.items():
        directory = root / path
        directory.parent.mkdir(parents=True, exist_ok=True)
        directory.symlink_to(target)


if __name__ == "__main__":
    sys.exit(main(json.loads(sys.argv[1])))
