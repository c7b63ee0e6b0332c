"""The examples of docs/clients.md run as they stand, but for addresses and names.

Rust's takes minutes to compile, so ../test_rust.py runs it outside the gate.
"""

import re
import subprocess
from pathlib import Path

import pytest

from tests.interop import cache
from tests.interop.grpc.clients import runtime

PAGE = (Path(__file__).parents[3] / "docs" / "clients.md").read_text()
EXAMPLES = dict(re.findall(r"(?s)\n## (\w+ with \w+)\n\n```\w+\n(.*?)```", PAGE))
FILES = {"java": "Hello.java", "python": "hello.py", "node": "hello.js"}


@pytest.mark.parametrize("title", EXAMPLES)
def test_example_prints_its_message(open_site, tmp_path, title):
    assert len(EXAMPLES) == len(re.findall(r"```(?!sh|toml|rust)\w", PAGE))
    language, topic = title.split()[0].lower(), title.replace(" ", "-")
    done = open_site.command("topic", "create", topic)
    assert done.returncode == 0, done.stderr
    text = EXAMPLES[title].replace("greetings", topic).replace("readers", open_site.group())
    text = text.replace("127.0.0.1:8081", open_site.proxy.address)
    script = tmp_path / FILES[language]
    script.write_text(text.replace("127.0.0.1:9876", open_site.nameserver.address))
    command = runtime(language, tmp_path)
    if title.endswith("remoting"):
        command[-1] = cache.java_class_path()
    done = subprocess.run(
        [*command, str(script)], capture_output=True, text=True, timeout=240, check=False
    )
    assert done.returncode == 0, done.stderr[-3_000:]
    assert "hello" in done.stdout.splitlines()
