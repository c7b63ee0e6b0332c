"""`--check` refuses what a start would, and accepts what the playbooks check on a running host."""

import socket
from pathlib import Path

import pytest

from tests.tls_files import RealFiles
from tests.unit.cli.commands import invoke

PAIR = 'nameservers = ["127.0.0.1"]\n[replication]\nreplica_id = 1\npeer = "127.0.0.1:10921"\n'
TLS = '[tls]\nmode = "enforcing"\ncertificate_file = "{}"\nca_file = "{}"\n'
OF_BOTH = [
    (TLS.format("gone.pem", "ca.pem"), "certificate_file gone.pem: No such file"),
    ('[auth]\nmode = "permissive"\ninner_file = "gone"', "auth.inner_file gone: No such file"),
    ('allow_insecure_listen = true\nlisten = "192.0.2.1:9000"', "listen on 192.0.2.1:9000: "),
    ('listen = "localhost:9000"\n[http]\naddress = "127.0.0.1:9000"', "both need port 9000"),
]
OF_BROKERS = [
    (PAIR + 'key_file = "gone"', "replication.key_file gone: No such file"),
    ('listen = "127.0.0.1:10915"', "http.address and vip_channel both need port 10913"),
    ('listen = "127.0.0.1:1"', "vip_channel would listen on 127.0.0.1:-1"),
    (f'address = "{"x" * 64}:10911"', "message ids need its IP"),  # too long to be looked up
]


def checked(directory: Path, role: str, text: str, code: int) -> str:
    (directory / "c.toml").write_text(f'data = "{directory}/data"\n{text}')
    return invoke(role, "--config", str(directory / "c.toml"), "--check", code=code).stderr


@pytest.mark.parametrize(
    ("role", "text", "cause"),
    [("nameserver", *case) for case in OF_BOTH]
    + [("broker", *case) for case in OF_BOTH + OF_BROKERS],
)
def test_check_refuses_the_same_settings_as_a_start(
    tmp_path: Path, role: str, text: str, cause: str
) -> None:
    error, advice = checked(tmp_path, role, text, 1).splitlines()
    assert cause in error
    assert advice.endswith(f"broker-trio {role} --config {tmp_path}/c.toml --check")


def test_check_refuses_a_certificate_of_another_ca(tmp_path: Path) -> None:
    files = RealFiles(tmp_path)
    ca, ours = files.write(files.ca()), files.write(files.certificate("host"))
    foreign = files.write(files.certificate("host", issuer="other"))
    checked(tmp_path, "broker", TLS.format(ours, ca), 0)
    assert "not in ca_file" in checked(tmp_path, "broker", TLS.format(foreign, ca), 1)


def test_check_accepts_a_port_in_use_and_a_missing_systemd_credential(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as running:
        listen = f'listen = "127.0.0.1:{running.getsockname()[1]}"\naddress = "localhost:10911"\n'
        key = 'key_file = "/run/credentials/none.service/pair-key"'
        checked(tmp_path, "broker", listen + PAIR + key, 0)
