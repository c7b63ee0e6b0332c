"""`broker-trio console` as a process, the way systemd runs it."""

import os
import socket
import subprocess
import sys

import pytest


@pytest.mark.slow
def test_console_reports_ready_without_a_cluster_and_stops_at_sigterm(tmp_path):
    config, name = tmp_path / "console.toml", f"console-{os.getpid()}"
    config.write_text('listen = "127.0.0.1:0"')
    command = [sys.executable, "-m", "broker_trio", "console", "--config", config]
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(f"\0{name}")
        systemd.settimeout(120)
        with subprocess.Popen(command, env=os.environ | {"NOTIFY_SOCKET": f"@{name}"}) as process:
            try:
                assert systemd.recv(100).startswith(b"EXTEND_TIMEOUT_USEC=")
                assert systemd.recv(100) == b"READY=1"
            finally:
                process.terminate()
            assert process.wait(120) == 0
