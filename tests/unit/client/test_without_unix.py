"""The client imports and sends without the modules and functions that only Unix has."""

import subprocess
import sys

import pytest

PROGRAM = """
import os, select, signal, socket, sys
import anyio, cbor2, msgspec

anyio.run(anyio.sleep, 0)  # These choose by the platform themselves, so they are loaded first.
for name in "fcntl grp pty pwd resource syslog termios tty trio".split():
    sys.modules[name] = None
for module, names in {
    os: "fork register_at_fork getuid geteuid getgid uname fdatasync pread preadv killpg sysconf "
        "statvfs O_CLOEXEC O_DIRECTORY O_NOFOLLOW O_NONBLOCK RWF_NOWAIT",
    select: "PIPE_BUF epoll poll",
    signal: "SIGHUP SIGKILL SIGUSR1 pthread_sigmask",
    socket: "MSG_DONTWAIT SO_REUSEPORT TCP_USER_TIMEOUT",
}.items():
    for name in names.split():
        vars(module).pop(name, None)

from broker_trio import *
from broker_trio.client import blocking
from broker_trio.worker import Worker

with blocking.connect(sys.argv[1]) as mq:
    mq.send("orders", "x")
    with mq.subscribe("orders", group="g", start="first") as messages:
        print(next(messages).body, "orders" in mq.wait(mq.client.admin.topics.names))
import asyncio

async def open_with_tls():
    async with connect(tls=True):  # reads the variables and the profile
        pass

asyncio.run(open_with_tls())
"""


@pytest.mark.slow
def test_the_client_needs_nothing_that_windows_lacks(rocketmq_threaded, tmp_path, monkeypatch):
    rocketmq_threaded.create_topic("orders")
    profiles = tmp_path / "broker-trio" / "profiles.toml"
    profiles.parent.mkdir()
    profiles.write_text(f'[default]\nnameservers = "{rocketmq_threaded.url}"\n')
    profiles.chmod(0o600)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    words = [sys.executable, "-c", PROGRAM, rocketmq_threaded.url]
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    assert (done.stdout, done.stderr) == ("b'x' True\n", "")
