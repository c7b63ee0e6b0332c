"""Describes a wheelhouse by a manifest with which a host proves that it is complete and unchanged.

    OUT/broker-trio-0.14.0-py3.11.tar
      ├─ manifest.json       version, Pythons, each file's sha256 and size, one digest over all
      ├─ requirements.lock   name==version --hash=sha256:…  (pip: --no-index --require-hashes)
      ├─ compiled.zip        their bytecode, for the builder's Python
      └─ *.whl               our wheel, all that it requires, and pip, for each Python and CPU

A wheel without a `.data` directory is installed by unpacking it, and its bytecode comes
along, so that small hosts compile nothing. With `.data` pip installs it; hosts need no pip of their
own, for pip's wheel runs from its file. The digest names an installation: a host that has this
digest has the same files, and nothing to do. A bundle that is extended for a newer Python keeps its
digest, since it has the same versions of everything.
"""

import hashlib
import io
import re
import tarfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Annotated, Final

import msgspec

from broker_trio.model.errors import ConfigError
from broker_trio.model.parse.files import read_limited

OURS: Final = "broker-trio"
LOCK: Final = "requirements.lock"
MANIFEST: Final = "manifest.json"
BUNDLE_BYTES_MAX: Final = 1 << 30
COMPILED: Final = "compiled.zip"
WHEEL: Final = re.compile(r"(?P<name>[^-]+)-(?P<version>[^-]+)(-\d[^-]*)?-[^-]+-[^-]+-[^-]+\.whl")


class Wheel(msgspec.Struct, frozen=True, kw_only=True):
    """One file of the bundle. `size` in bytes, `sha256` in hex."""

    file: str
    name: str
    version: str
    sha256: str
    size: int


class Manifest(msgspec.Struct, frozen=True, kw_only=True):
    """The contents of a bundle. `pythons`: those that it has wheels for; `python`: the oldest."""

    version: str
    python: str
    pythons: Annotated[tuple[str, ...], msgspec.Meta(min_length=1)]
    pip: str  # the file name of pip's wheel
    digest: str
    wheels: tuple[Wheel, ...]
    compiled: str = ""  # sha256 of the bytecode; empty where there is none

    @property
    def tar(self) -> str:
        """The bundle's file name."""
        return f"{OURS}-{self.version}-py{self.python}.tar"


def wheel_of(file: str, content: bytes) -> Wheel:
    """The entry of one file. Raises `ConfigError` where its name is not that of a wheel."""
    found = WHEEL.fullmatch(file)
    if found is None:
        raise ConfigError(f"{file} is not a wheel: a bundle cannot contain source distributions")
    name = re.sub(r"[-_.]+", "-", found["name"]).lower()
    digest = hashlib.sha256(content).hexdigest()
    return Wheel(file=file, name=name, version=found["version"], sha256=digest, size=len(content))


def manifest_of(
    files: Mapping[str, bytes], pythons: Sequence[str], compiled: bytes = b"", *, digest: str = ""
) -> Manifest:
    """The manifest of these wheels. Raises `ConfigError` for a missing or a double one."""
    wheels = tuple(wheel_of(file, files[file]) for file in sorted(files))
    names = [name for name, _ in {(wheel.name, wheel.version) for wheel in wheels}]
    if double := sorted({name for name in names if names.count(name) > 1}):
        raise ConfigError(f"two versions of {', '.join(double)} in one bundle")
    by_name = {wheel.name: wheel for wheel in wheels}
    if missing := {OURS, "pip"} - by_name.keys():
        raise ConfigError(f"the bundle lacks {' and '.join(sorted(missing))}")
    whole = "\n".join(f"{wheel.sha256}  {wheel.file}" for wheel in wheels)
    return Manifest(
        version=by_name[OURS].version,
        python=pythons[0],
        pythons=tuple(pythons),
        pip=by_name["pip"].file,
        digest=digest or hashlib.sha256(f"{' '.join(pythons)}\n{whole}".encode()).hexdigest(),
        wheels=wheels,
        compiled=hashlib.sha256(compiled).hexdigest() if compiled else "",
    )


def lock_of(manifest: Manifest) -> str:
    """The file for `pip install --require-hashes -r`: every wheel but pip's own."""
    hashes: dict[str, str] = {}
    for wheel in manifest.wheels:
        if wheel.name != "pip":
            pin = f"{wheel.name}=={wheel.version}"
            hashes[pin] = f"{hashes.get(pin, '')} --hash=sha256:{wheel.sha256}"
    return "".join(f"{pin}{options}\n" for pin, options in hashes.items())


def tar_of(manifest: Manifest, files: Mapping[str, bytes], compiled: bytes = b"") -> bytes:
    """The bundle's bytes; equal wheels give equal bytes, on any machine at any time."""
    texts = {
        MANIFEST: msgspec.json.format(msgspec.json.encode(manifest), indent=1) + b"\n",
        LOCK: lock_of(manifest).encode(),
    } | ({COMPILED: compiled} if compiled else {})
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w", format=tarfile.PAX_FORMAT) as tar:
        for name, content in sorted({**texts, **files}.items()):
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            entry.mode = 0o644
            tar.addfile(entry, io.BytesIO(content))
    return packed.getvalue()


def read_bundle(path: Path) -> tuple[Manifest, dict[str, bytes], bytes]:
    """The manifest, wheels and bytecode of a bundle, after a check. Raises `ConfigError`."""
    try:
        content = io.BytesIO(read_limited(path, BUNDLE_BYTES_MAX))
        with tarfile.open(fileobj=content, mode="r:") as tar:  # Bundles are never compressed.
            files = {entry.name: file.read() for entry in tar if (file := tar.extractfile(entry))}
        manifest = msgspec.json.decode(files[MANIFEST], type=Manifest)
        wheels = {wheel.file: files[wheel.file] for wheel in manifest.wheels}
    except (OSError, tarfile.TarError, KeyError, ValueError, msgspec.DecodeError) as error:
        raise ConfigError(f"{path} is not a bundle: {error}") from error
    compiled = files.get(COMPILED, b"")
    if manifest != manifest_of(wheels, manifest.pythons, compiled, digest=manifest.digest):
        raise ConfigError(f"{path} is damaged: its files differ from its manifest")
    return manifest, wheels, compiled
