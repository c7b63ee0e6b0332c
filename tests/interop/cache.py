"""What the interop tests need built, kept outside the repository and made once for each state.

    $XDG_CACHE_HOME/broker-trio-interop/
        lib-<hash of pom.xml>/                   the published jars
        classes-<hash of pom.xml and sources>/   the compiled driver
        node-<hash of package.json>/             node_modules
        python-<abi>-<hash of requirements>/     packages

A directory is filled under another name and then renamed, so one that exists is complete.
What is not installed here skips the tests that need it; BROKER_TRIO_REQUIRE_INTEROP=1 makes them
fail instead. Apache's servers run by the script tests/peers/peers, which has a cache of its own.
"""

import hashlib
import os
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, NoReturn

import pytest

HERE: Final = Path(__file__).parent
PEERS: Final = HERE.parent / "peers" / "peers"
PEERS_5_4: Final = PEERS.with_name("peers-5.4.0")
BUILD_SECONDS: Final = 300.0


def give_up(reason: str) -> NoReturn:
    """Skip the test that asked, or fail it where this machine has promised to run it."""
    if os.environ.get("BROKER_TRIO_REQUIRE_INTEROP") == "1":
        pytest.fail(f"BROKER_TRIO_REQUIRE_INTEROP=1, but {reason}", pytrace=False)
    pytest.skip(reason)


def require(*programs: str) -> None:
    """Give up unless all of them are installed."""
    missing = [program for program in programs if shutil.which(program) is None]
    if missing:
        give_up(f"not installed: {', '.join(missing)}")


def apache(script: Path = PEERS) -> Path:
    """The script that runs Apache's nameserver and broker; its jars are fetched by now."""
    require("java", "javac", "mvn")
    run([str(script), "setup"])
    return script


def fetch_for(command: str, script: Path = PEERS) -> None:
    """Fetch the jars of `peers proxy` while Maven may still ask a DNS server.

    The command does that at its first use, and then exits because its arguments are missing.
    """
    done = subprocess.run(
        [apache(script), command],
        capture_output=True,
        text=True,
        timeout=BUILD_SECONDS,
        check=False,
    )
    assert "ERROR" not in done.stderr, done.stderr


def java_class_path() -> str:
    """Jars and compiled driver, as the argument of -cp."""
    require("java", "javac", "mvn")
    pom, sources = HERE / "java" / "pom.xml", sorted((HERE / "java").glob("*.java"))
    jars = built("lib", [pom], lambda directory: copy_jars(pom, directory))
    names = [str(source) for source in sources]
    classes = built(
        "classes",
        [pom, *sources],
        lambda directory: run(
            [
                "javac",
                "-nowarn",
                "-encoding",
                "UTF-8",
                "-cp",
                f"{jars}/*",
                "-d",
                str(directory),
                *names,
            ]
        ),
    )
    return f"{classes}:{jars}/*"


def node_modules(manifest: Path = HERE / "node" / "package.json") -> Path:
    """The directory that holds node_modules."""
    require("node", "npm")

    def install(directory: Path) -> None:
        shutil.copy(manifest, directory)
        run(["npm", "install", "--no-package-lock", "--no-audit", "--no-fund"], directory)

    return built("node", [manifest], install)


def python_packages(requirements: Path) -> Path:
    """A directory for PYTHONPATH, so that a client's pins stay out of our own environment."""
    require("uv")
    install = ["uv", "pip", "install", "-q", "--compile-bytecode", "--python", sys.executable]
    return built(
        f"python-{sysconfig.get_config_var('SOABI')}",
        [requirements],
        lambda directory: run(
            [*install, "-r", str(requirements), "--target", str(directory)], directory
        ),
    )


def copy_jars(pom: Path, directory: Path) -> None:
    goal = ["dependency:copy-dependencies", f"-DoutputDirectory={directory}"]
    run(["mvn", "-q", "-B", "-f", str(pom), *goal])


def built(name: str, inputs: Sequence[Path], build: Callable[[Path], object]) -> Path:
    """The directory for this state of the inputs, filled by `build` unless it is there already."""
    digest = hashlib.sha256(b"\0".join(path.read_bytes() for path in inputs)).hexdigest()[:16]
    directory = cache() / f"{name}-{digest}"
    if not directory.exists():
        fresh = Path(tempfile.mkdtemp(prefix=f".{name}-", dir=cache()))
        try:
            build(fresh)
            fresh.rename(directory)
        except OSError:
            if not directory.exists():  # else somebody else was faster, with the same content
                raise
        finally:
            shutil.rmtree(fresh, ignore_errors=True)
    return directory


def cache() -> Path:
    home = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
    directory = Path(home) / "broker-trio-interop"
    directory.mkdir(parents=True, exist_ok=True)
    return directory


def run(
    command: Sequence[str], directory: Path | None = None, timeout_s: float = BUILD_SECONDS
) -> None:
    """Run a build step; its output is shown where it fails."""
    done = subprocess.run(
        command, cwd=directory, capture_output=True, text=True, timeout=timeout_s, check=False
    )
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(command)}: {done.stdout[-2000:]}{done.stderr[-2000:]}")
