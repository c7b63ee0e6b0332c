"""On a real MinIO, the manual's policy protects the backups, and `backup check` sees that."""

import json
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.ports import take_port
from tests.s3 import BUCKET, SECRETS
from tests.unit.cli.commands import invoke
from tests.waiting import wait_for

pytestmark = pytest.mark.interop

PAGE = Path(__file__).parents[2] / "docs/operating/backup.md"
ROOT_LOGIN = ("administrator", "the-password-of-the-tests")


class Minio:
    """A server on loopback. Its aliases for `mc` are `root`, and `host` for the backups' key."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.address = f"127.0.0.1:{take_port()}"

    def mc(self, *words: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        program = Path(shutil.which("minio")).with_name("mc")  # Debian's mc is a file manager.
        command = [program, "--config-dir", self.directory / "mc", *words]
        done = subprocess.run(command, text=True, capture_output=True, check=False, timeout=60)
        assert done.returncode == 0 or not check, done.stderr
        return done

    def is_ready(self) -> bool:
        alias = ("alias", "set", "root", f"http://{self.address}", *ROOT_LOGIN)
        return self.mc(*alias, check=False).returncode == 0

    def set_policy(self, policy: dict[str, object]) -> None:
        (self.directory / "policy.json").write_text(json.dumps(policy))
        self.mc("admin", "policy", "create", "root", "ours", str(self.directory / "policy.json"))

    def check(self, code: int) -> str:
        settings = {"endpoint": f"http://{self.address}", "bucket": BUCKET, "prefix": "p"}
        path = self.directory / "bucket.toml"
        path.write_text("".join(f'{key} = "{one}"\n' for key, one in (settings | SECRETS).items()))
        return " ".join(invoke("backup", "check", "--backups", str(path), code=code).output.split())


def read_policy() -> dict[str, object]:
    (text,) = re.findall(r'(?s)```json\n(\{"Version".*?)```', PAGE.read_text())
    return json.loads(text)


def without_its_deny() -> dict[str, object]:
    policy = read_policy()
    return policy | {"Statement": [one for one in policy["Statement"] if one["Effect"] == "Allow"]}


@pytest.fixture
def minio(tmp_path: Path) -> Iterator[Minio]:
    if shutil.which("minio") is None:
        pytest.skip("no minio on PATH: install conda-forge's minio-server, as .ci/run does")
    server = Minio(tmp_path)
    variables = dict(zip(("MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"), ROOT_LOGIN, strict=True))
    variables |= {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
    command = [
        "minio",
        "server",
        "--quiet",
        "--certs-dir=certs",
        "--address",
        server.address,
        "data",
    ]
    with subprocess.Popen(command, cwd=tmp_path, env=os.environ | variables) as process:
        try:
            wait_for(server.is_ready, "MinIO", 120)
            key = (SECRETS["access_key"], SECRETS["secret_key"])
            server.set_policy(read_policy())
            server.mc("admin", "user", "add", "root", *key)
            server.mc("admin", "policy", "attach", "root", "ours", "--user", key[0])
            server.mc("alias", "set", "host", f"http://{server.address}", *key, "--api=S3v4")
            yield server
        finally:
            process.kill()


def test_key_with_the_policy_of_the_page_cannot_delete_a_version(minio: Minio) -> None:
    minio.mc("mb", f"root/{BUCKET}")
    assert "keeps no versions" in minio.check(code=0)
    minio.mc("version", "enable", f"root/{BUCKET}")
    assert "cannot delete its versions" in minio.check(code=0)

    def count_versions() -> int:
        listed = minio.mc("ls", "--json", "--recursive", "--versions", f"root/{BUCKET}").stdout
        return sum(json.loads(line)["size"] > 0 for line in listed.splitlines())

    # mc deletes in bulk, which is another request than that of the check.
    delete_all = ("rm", "--recursive", "--versions", "--force", f"host/{BUCKET}")
    minio.mc(*delete_all, check=False)
    assert count_versions() == 1
    minio.set_policy(without_its_deny())
    minio.mc(*delete_all)
    assert count_versions() == 0


def test_check_fails_if_the_key_can_delete_versions(minio: Minio) -> None:
    minio.mc("mb", "--with-versioning", f"root/{BUCKET}")
    minio.set_policy(without_its_deny())
    printed = minio.check(code=1)
    assert "can delete versions for good" in printed
    assert "Deny of s3:DeleteObjectVersion" in printed


def test_object_lock_protects_versions_whatever_the_key_may_do(minio: Minio) -> None:
    minio.mc("mb", "--with-lock", f"root/{BUCKET}")
    minio.mc("retention", "set", "--default", "compliance", "1d", f"root/{BUCKET}")
    minio.set_policy(without_its_deny())
    assert "cannot delete its versions" in minio.check(code=0)
