"""Downloads Debian packages for another root than this machine's, once, into a cache."""

import hashlib
import shutil
import subprocess
from pathlib import Path

from broker_trio.ops.lab.base_cache import cache_directory, locked

KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"
WAIT_S = 1200


def output(*words: str | Path) -> str:
    done = subprocess.run(words, capture_output=True, text=True, timeout=WAIT_S, check=False)
    assert done.returncode == 0, (words, done.stdout[-2000:], done.stderr[-2000:])
    return done.stdout


def mirror() -> str:
    """The mirror of Debian that this machine uses."""
    listed = output("apt-get", "indextargets", "--no-release-info", "--format", "$(REPO_URI)")
    return next(url for url in listed.split() if url.endswith("/debian/"))


def downloaded(suite: str, *words: str, root: Path | None = None, cpu: str = "") -> Path:
    """A package source with all that `apt-get WORDS` would install on `root`, or on nothing."""
    key = hashlib.sha256(repr((words, root, cpu)).encode()).hexdigest()[:12]
    directory = cache_directory().with_name("debs") / f"{suite}-{key}"
    directory.parent.mkdir(parents=True, exist_ok=True)
    with locked(directory.with_suffix(".lock")):
        if not (directory / "Packages").exists():
            download(directory, suite, words, root, cpu)
    return directory


def download(
    directory: Path, suite: str, words: tuple[str, ...], root: Path | None, cpu: str
) -> None:
    state = directory / "partial"
    shutil.rmtree(directory, ignore_errors=True)
    (state / "lists/partial").mkdir(parents=True)
    (state / "status").write_bytes((root / "var/lib/dpkg/status").read_bytes() if root else b"")
    (state / "sources.list").write_text(f"deb [signed-by={KEYRING}] {mirror()} {suite} main\n")
    settings = {
        "Dir::State": state, "Dir::State::status": state / "status", "Dir::Cache": state,
        "Dir::Cache::archives": directory, "Dir::Etc::SourceList": state / "sources.list",
        "Dir::Etc::SourceParts": "/dev/null", "APT::Install-Recommends": "false",
        "APT::Sandbox::User": "root",
    } | ({"APT::Architecture": cpu, "APT::Architectures": cpu} if cpu else {})  # fmt: skip
    apt = ["apt-get", "-qy", *(f"-o={name}={value}" for name, value in settings.items())]
    output(*apt, "update", "--error-on=any")
    output(*apt, "--download-only", *words)
    shutil.rmtree(state)
    entries = [
        f"{output('dpkg-deb', '--field', deb)}Filename: ./{deb.name}\nSize: {deb.stat().st_size}\n"
        f"SHA256: {hashlib.sha256(deb.read_bytes()).hexdigest()}\n"
        for old in sorted(directory.glob("*.deb"))
        if (deb := old.rename(directory / old.name.replace("%", "")))  # apt would decode it
    ]
    (directory / "Packages").write_text("\n".join(entries))
