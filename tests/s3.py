"""Runs SeaweedFS as a real S3 server, on loopback or in a lab's network."""

import json
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest
from obstore.store import S3Store

from tests.ports import take_port
from tests.waiting import wait_for

BUCKET = "backups"
SECRETS = {
    "access_key": "THEACCESSKEYOFTHETESTS",
    "secret_key": "the+secret/key-of-the-tests",
    "encryption_key": "5e" * 32,
}
MISSING = "no weed on PATH: install conda-forge's seaweedfs, as .ci/run does"


class S3Server:
    """Only S3 listens on `host`. `inside` are the words that run a command in its network."""

    def __init__(self, directory: Path, host: str, inside: Sequence[str]) -> None:
        self.directory = directory
        self._host = host
        self._inside = inside
        self._ports = {part: take_port() for part in ("master", "volume", "filer", "s3")}
        self.endpoint = f"http://{host}:{self._ports['s3']}"
        self.tls_endpoint = f"https://{host}:{self._ports['s3'] + 2}"

    def start(self, certificate: Path | None) -> None:
        keys = {"accessKey": SECRETS["access_key"], "secretKey": SECRETS["secret_key"]}
        identity = {"name": "tests", "credentials": [keys], "actions": ["Read", "Write", "List"]}
        self.directory.mkdir(parents=True, exist_ok=True)
        (self.directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
        command = ["weed", "-logtostderr", "server", "-dir=.", "-ip=127.0.0.1"]
        command += ["-master.telemetry=false", "-master.peers=none", "-volume.max=100"]
        command += ["-s3", "-s3.config=s3.json", f"-s3.ip.bind={self._host}", "-s3.port.iceberg=0"]
        command += ["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]
        for part, port in self._ports.items():
            command += [f"-{part}.port={port}", f"-{part}.port.grpc={port + 1}"]
        if certificate is not None:
            command += [f"-s3.cert.file={certificate}", f"-s3.key.file={certificate}"]
            command += [f"-s3.port.https={self._ports['s3'] + 2}"]
        with (self.directory / "out.log").open("wb") as log:
            self.process = subprocess.Popen(
                [*self._inside, *command], cwd=self.directory, stdout=log, stderr=log
            )

    def is_ready(self) -> bool:
        log = (self.directory / "out.log").read_text()
        assert self.process.poll() is None, log[-3000:]
        return "Start Seaweed S3 API Server" in log

    def administer(self, *commands: str) -> str:
        port = self._ports["master"]
        shell = [*self._inside, "weed", "shell", f"-master=127.0.0.1:{port}.{port + 1}"]
        lines = "".join(f"{command}\n" for command in commands)
        return subprocess.run(
            shell, input=lines, text=True, capture_output=True, check=True, timeout=60
        ).stdout

    def write_settings(self, path: Path, prefix: str, **changes: str) -> Path:
        settings = {"endpoint": self.endpoint, "bucket": BUCKET, "prefix": prefix, **SECRETS}
        lines = [f"{key} = {json.dumps(value)}\n" for key, value in (settings | changes).items()]
        path.write_text("".join(lines))
        return path

    def connect(self, prefix: str) -> S3Store:
        """A client that sees the objects as they are stored."""
        return S3Store(
            BUCKET,
            prefix=prefix,
            endpoint=self.endpoint,
            region="us-east-1",
            access_key_id=SECRETS["access_key"],
            secret_access_key=SECRETS["secret_key"],
            client_options={"allow_http": True},
        )


@contextmanager
def serve_s3(
    directory: Path,
    host: str = "127.0.0.1",
    inside: Sequence[str] = (),
    certificate: Path | None = None,
) -> Iterator[S3Server]:
    if shutil.which("weed") is None:
        pytest.skip(MISSING)
    server = S3Server(directory, host, inside)
    server.start(certificate)
    try:
        wait_for(server.is_ready, "SeaweedFS", 120)
        server.administer(f"s3.bucket.create -name {BUCKET}")
        yield server
    finally:
        server.process.kill()
        server.process.wait()
