"""The Rust example of docs/clients.md runs as it stands, but for its address and names."""

import os
import re
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.interop import cache
from tests.interop.grpc.site import GrpcSite

PAGE = (Path(__file__).parents[2] / "docs" / "clients.md").read_text()
SECTION = r"(?s)\n## Rust with gRPC\n.*?```toml\n(.*?)```.*?```rust\n(.*?)```"
PACKAGE = '[package]\nname = "hello"\nversion = "1.0.0"\nedition = "2024"\n\n'
BUILD_S = 1_200


@pytest.mark.slow  # for its longer time limit
def test_example_prints_its_message(tmp_path):
    cache.require("cargo")
    ((dependencies, source),) = re.findall(SECTION, PAGE)
    project = tmp_path / "hello"
    (project / "src").mkdir(parents=True)
    (project / "Cargo.toml").write_text(PACKAGE + dependencies)
    target = cache.cache() / "rust"
    with ExitStack() as stack:
        site = GrpcSite(tmp_path / "site", None, stack)
        source = source.replace("greetings", site.topic()).replace("readers", site.group())
        (project / "src/main.rs").write_text(source.replace("127.0.0.1:8081", site.proxy.address))
        build = ["cargo", "build", "-q", "--config=profile.dev.debug=0", f"--target-dir={target}"]
        cache.run(build, project, BUILD_S)
        done = subprocess.run(
            [target / "debug" / "hello"],
            env={"PATH": os.environ["PATH"]},
            capture_output=True,
            text=True,
            timeout=240,
            check=False,
        )
    assert done.returncode == 0, done.stderr[-3_000:]
    assert "hello" in done.stdout.splitlines()
