"""Writes the files of a backup as a store.

The playbooks run this file on hosts without our package, so it needs only Python 3.9.
"""

import errno
import fcntl
import json
import os
import shutil
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

MARKER = "restored.json"
PARTS = ("commitlog", "config", "broker_trio", "consumequeue", "index")
UNFINISHED = ".restore"  # It is inside the data directory, which may be a volume.
MARKER_KEYS = ("broker", "replica", "store_id", "epoch", "end", "time")


def sync(path: "str | Path") -> None:
    """Write a file's bytes, or a directory's names, to the disk."""
    handle = os.open(path, os.O_RDONLY)
    try:
        os.fsync(handle)
    finally:
        os.close(handle)


def list_parts(data: Path) -> list[str]:
    return [name for name in PARTS if (data / name).exists()]


def read_marker(data: Path) -> dict[str, Any]:
    """Return what a store says of the backup that it came from; {} if it was not restored."""
    try:
        return dict(json.loads((data / MARKER).read_bytes()))
    except (OSError, ValueError, TypeError, RecursionError):
        return {}


def is_restored(data: Path, digest: str) -> bool:
    return bool(list_parts(data)) and read_marker(data).get("manifest_sha256") == digest


def find_obstacle(data: Path) -> str:
    """Return why no store may be written here, or ""."""
    parts = list_parts(data)
    if not parts or (data / UNFINISHED / MARKER).exists():  # Its moving was interrupted.
        return ""
    return (
        f"{data} has a store ({', '.join(parts)}): a restore needs a host without one; "
        "rename it, or remove it with the playbook destroy"
    )


def write_store(
    data: Path,
    manifest: Mapping[str, Any],
    contents: Iterable[tuple[str, bytes]],
    *,
    name: str,
    digest: str,
    owner: str = "",
) -> None:
    """Write the store into a directory of its own, then move it into place, the marker last.

    `contents` has the path and the bytes of each file. Raises `OSError`.
    """
    marker = {key: manifest[key] for key in MARKER_KEYS}
    marker.update(backup=name, manifest_sha256=digest)
    unfinished = data / UNFINISHED
    with _lock_empty_directory(data):
        for part in (*list_parts(data), UNFINISHED):  # An interrupted run has left these.
            if (data / part).exists():
                shutil.rmtree(data / part)
        _write_files(unfinished, manifest, contents)
        (unfinished / MARKER).write_text(json.dumps(marker))
        for written in unfinished.rglob("*"):
            if owner:
                shutil.chown(written, owner, owner)
            written.chmod(0o750 if written.is_dir() else 0o640)
            sync(written)
        sync(unfinished)
        for part in (*list_parts(unfinished), MARKER):
            (unfinished / part).rename(data / part)
        unfinished.rmdir()
        sync(data)


@contextmanager
def _lock_empty_directory(data: Path) -> Iterator[None]:
    """A restore outlives an interrupted playbook, and the next one would delete its files."""
    data.mkdir(parents=True, exist_ok=True)
    handle = os.open(data, os.O_RDONLY)
    try:
        try:
            fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            text = "another restore is still writing there: run this again once it has ended"
            raise OSError(errno.EBUSY, text, str(data)) from None
        if obstacle := find_obstacle(data):  # That one may have ended since the caller asked.
            raise OSError(errno.EEXIST, obstacle, str(data))
        yield
    finally:
        os.close(handle)


def _write_files(
    store: Path, manifest: Mapping[str, Any], contents: Iterable[tuple[str, bytes]]
) -> None:
    store.mkdir(mode=0o750)
    (store / "commitlog").mkdir()
    (store / "config").mkdir()
    for path, content in contents:
        part, _, file_name = path.partition("/")
        if part == "log":
            _write_piece(store, manifest, int(file_name), content)
        elif part in PARTS:
            (store / part).mkdir(exist_ok=True)
            (store / path).write_bytes(content)


def _write_piece(store: Path, manifest: Mapping[str, Any], offset: int, content: bytes) -> None:
    """Write into one segment or more. What no piece covers stays zero."""
    segment_bytes = manifest["segment_bytes"]
    while content:
        position = (offset - manifest["begin"]) % segment_bytes
        path = store / f"commitlog/{offset - position:020d}"
        path.touch()
        with path.open("r+b") as segment:
            segment.truncate(segment_bytes)
            segment.seek(position)
            written = segment.write(content[: segment_bytes - position])
        offset += written
        content = content[written:]
