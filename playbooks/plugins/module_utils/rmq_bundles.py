"""Reads a bundle's manifest: which Pythons and CPUs it supports, and which wheels a host needs.

`broker-trio bundle` builds a bundle, preflight compares it with the hosts, and the module
rmq_release installs it.

The manifest has `wheels` (each with its `file`), `pythons` (versions such as "3.11") and `pip`, the
file of the wheel that is only an installer.
"""

import json
import re
import tarfile
from typing import IO, Any, cast

CPU = re.compile(r"linux.*?_(x86_64|[a-z][a-z0-9]*)\.whl$")


def manifest_in(path: str) -> Any:
    """The manifest of a bundle. Raises OSError, KeyError, ValueError or TarError."""
    with tarfile.open(path) as tar:
        return json.load(cast(IO[bytes], tar.extractfile("manifest.json")))


def cpu_of(file: str) -> str:
    """The CPU that a wheel is for; "" for any."""
    found = CPU.search(file)
    return found.group(1) if found else ""


def served(manifest: dict[str, Any]) -> dict[str, list[str]]:
    """The `pythons` and `cpus` that a bundle has wheels for.

    A host keeps the bundles of all releases that it has run, and those up to 0.7 name one `python`.
    """
    cpus = {cpu_of(wheel["file"]) for wheel in manifest["wheels"]} - {""}
    return {"pythons": manifest.get("pythons") or [manifest["python"]], "cpus": sorted(cpus)}


def wheels_for(manifest: dict[str, Any], cpu: str) -> list[str]:
    """List the wheels for a CPU. Those of all Pythons can be unpacked into one directory."""
    files = [wheel["file"] for wheel in manifest["wheels"] if wheel["file"] != manifest["pip"]]
    return [file for file in files if cpu_of(file) in ("", cpu)]
