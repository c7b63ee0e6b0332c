"""The wheel works with TLS and accounts on each Python that BROKER_TRIO_PYTHONS names.

The variable holds paths of interpreters, separated as in PATH; without it the running one is tried.
"""

import os
import shutil
import sys
from pathlib import Path

import pytest

from tests.install.environments import bundled, installed, run, sends_and_reads

pytestmark = pytest.mark.slow

PYTHONS = list(filter(None, os.environ.get("BROKER_TRIO_PYTHONS", "").split(os.pathsep)))
PYTHONS = PYTHONS or [sys.executable]
TLS_TESTS = (
    "tests/unit/runtime/tls",
    "tests/unit/metrics/test_https.py",
    "tests/unit/ops/security/test_certificates.py",
)
WHY_NOT_NATIVE = "from broker_trio import native; print(native.WHY_MISSING)"


def minor_of(python: str) -> int:
    return int(run(python, "-c", "import sys; print(sys.version_info.minor)", cwd=Path()))


@pytest.mark.parametrize("interpreter", PYTHONS)
def test_wheel_serves_tls_with_an_account(source: Path, tmp_path: Path, interpreter: str):
    """`up --secure`, a send, a read, and then the TLS tests against what is installed."""
    run("uv", "build", "-q", "--wheel", "--python", interpreter, "-o", tmp_path, cwd=source)
    (wheel,) = tmp_path.glob("*.whl")
    command = installed(tmp_path, str(wheel), "cryptography", interpreter=interpreter)
    sends_and_reads(command, tmp_path, secure=True)
    python = command.with_name("python")
    needed = (f"{wheel}[test]", "hypothesis")
    run("uv", "pip", "install", "-q", "--python", python, *needed, cwd=tmp_path)
    shutil.rmtree(source / "broker_trio")  # else the tests would import it
    run("env", "PYTEST_ADDOPTS=", python, "-m", "pytest", "-q", *TLS_TESTS, cwd=source)


@pytest.mark.skipif(len(PYTHONS) < 2, reason="BROKER_TRIO_PYTHONS names no second Python")
def test_bundle_of_the_newest_python_works_on_the_oldest(source: Path, tmp_path: Path):
    """It has the packages that only the older one needs, and a native module that it loads."""
    oldest, *_, newest = sorted(PYTHONS, key=minor_of)
    controller, host = tmp_path / "controller", tmp_path / "host"
    controller.mkdir()
    host.mkdir()
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("BROKER_TRIO_NATIVE", "0")  # the controller needs none
        python = installed(controller, str(source), interpreter=newest).with_name("python")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", str(Path(oldest).parent), prepend=os.pathsep)
        patch.setenv("UV_PYTHON", newest)  # for pip, too
        patch.delenv("BROKER_TRIO_NATIVE", raising=False)
        version = f"3.{minor_of(oldest)}"
        wheels = bundled(python, source, "--python", version, "--up-to", version)
        command = installed(host, "--no-index", *map(str, wheels), interpreter=oldest)
        assert run(command.with_name("python"), "-c", WHY_NOT_NATIVE, cwd=host) == "\n"
