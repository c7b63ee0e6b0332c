"""Serves release archives on loopback, in the layout of the releases of Prometheus's makers."""

import functools
import hashlib
import tarfile
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path


def publish(directory: Path, name: str, version: str, cpu: str, files: Mapping[str, Path]) -> Path:
    """Write an archive of these files, and its sha256sums.txt."""
    stem = f"{name}-{version}.linux-{cpu}"
    archive = directory / name / f"releases/download/v{version}/{stem}.tar.gz"
    archive.parent.mkdir(parents=True)
    with tarfile.open(archive, "w:gz", compresslevel=0) as tar:
        tar.add(archive.parent, stem, recursive=False)
        for inside, path in files.items():
            tar.add(path, f"{stem}/{inside}")
    digest = hashlib.sha256(archive.read_bytes()).hexdigest()
    other = f"{'0' * 64}  {name}-{version}.darwin-{cpu}.tar.gz"
    archive.with_name("sha256sums.txt").write_text(f"{other}\n{digest}  {archive.name}\n")
    return archive


@contextmanager
def served(directory: Path) -> Iterator[str]:
    """The URL of a server of this directory."""
    handler = functools.partial(SimpleHTTPRequestHandler, directory=directory)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
            thread.join()
