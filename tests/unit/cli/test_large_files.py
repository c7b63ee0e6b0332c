"""A file that is far too large, or has no end, is refused with the limit and never read whole."""

import io
import os
from pathlib import Path

import pytest
from click.testing import CliRunner

from broker_trio.cli.main import cli
from broker_trio.model.parse.files import read_limited
from broker_trio.ops.backup.directory.listing import read_manifest
from broker_trio.ops.errors import Failure

NOWHERE = "-n 127.0.0.1:1"


@pytest.fixture
def huge(tmp_path):
    """3 GB that take no space on the disk."""
    path = tmp_path / "manifest.json"
    path.touch(0o600)
    os.truncate(path, 3_000_000_000)
    return path


@pytest.mark.parametrize("is_endless", [False, True])
@pytest.mark.parametrize(
    "command",
    [
        *(
            f"{role} --config FILE"
            for role in ("broker", "nameserver", "proxy", "console", "canary")
        ),
        f"cluster config broker-a --compare FILE {NOWHERE}",
        f"account apply FILE {NOWHERE}",
        f"account import FILE {NOWHERE}",
        "migrate config FILE",
        "backup plan broker-a --backups FILE",
        f"topic list --user u --secret-file FILE {NOWHERE}",
        f"topic list --ca-file FILE {NOWHERE}",
    ],
)
def test_a_command_names_the_file_and_the_limit(command, is_endless, huge):
    path = "/dev/zero" if is_endless else str(huge)
    result = CliRunner().invoke(cli, [path if word == "FILE" else word for word in command.split()])
    assert isinstance(result.exception, SystemExit)
    assert f"{path}: Larger than the limit of" in result.stderr


def test_a_body_on_stdin_is_read_only_up_to_the_limit():
    body = io.BytesIO(bytes(5 << 20))
    result = CliRunner().invoke(cli, f"message send t - {NOWHERE}", input=body)
    assert "Larger than the limit of 4.0 MiB" in result.stderr


def test_a_manifest_is_neither_read_whole_nor_waited_for(huge):
    with pytest.raises(Failure, match=r"Larger than the limit of 256\.0 MiB"):
        read_manifest(huge.parent)
    huge.unlink()
    os.mkfifo(huge)
    with pytest.raises(Failure, match="Not a regular file"):
        read_manifest(huge.parent)


def test_a_limit_beyond_all_memory_is_not_allocated(tmp_path):
    content = b"abc" * 1_000_000
    (tmp_path / "file").write_bytes(content)
    assert read_limited(tmp_path / "file", 1 << 60) == content


def test_a_pipe_is_read_up_to_exactly_the_limit():
    def read_pipe(content):
        reading, writing = os.pipe()
        with open(reading, "rb"):
            os.write(writing, content)
            os.close(writing)
            return read_limited(Path(f"/dev/fd/{reading}"), 4)

    assert read_pipe(b"1234") == b"1234"
    with pytest.raises(OSError, match="Larger than the limit of 4 bytes"):
        read_pipe(b"12345")
