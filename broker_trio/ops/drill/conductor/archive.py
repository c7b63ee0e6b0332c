"""Packs a drill's conductor as a zip application.

For a drill on real hosts, a playbook calls `pack_conductor` on the Ansible controller (through
playbooks/plugins/plugin_utils/rmq_inventory/drills.py). It then runs the archive on the host that
sends the drill's test messages.

The hosts may run another release than the controller. The archive takes the place of their package
`broker_trio`, and uses only their Python, Trio and msgspec.
"""

import io
import json
import zipfile
from collections.abc import Mapping, Sequence
from importlib.resources import files
from pathlib import PurePosixPath
from typing import Any, Final

from broker_trio.ops.drill.decisions import REASONS

MAIN: Final = "broker_trio.ops.drill.conductor.playbook"
MODULES: Final = (
    MAIN,
    "broker_trio.ops.drill.conductor.sequence",
    "broker_trio.ops.drill.conductor.marks",
    "broker_trio.ops.drill.run.polling",
    "broker_trio.ops.drill.catalogue",
    "broker_trio.ops.drill.records",
    "broker_trio.ops.drill.wording",
    "broker_trio.ops.errors",
    "broker_trio.model.names",
    "broker_trio.model.addresses",
    "broker_trio.model.parse.addresses",
    "broker_trio.runtime.ambient",
)
"""The main module, and all of ours that it imports."""


def pack_conductor(steps: Sequence[Mapping[str, Any]]) -> bytes:
    """Return the bytes of a zip application that takes these steps.

    Each step has the fields of a catalogue's `Step`: `do`, `whom` and `seconds`. The archive's
    `__init__.py` files are empty, so that they import nothing beyond `MODULES`.
    """
    main = f"from {MAIN} import main\n\nmain({json.dumps(steps)!r}, {REASONS!r})\n"
    sources = {"__main__.py": main.encode()}
    for module in MODULES:
        path = PurePosixPath(*module.split(".")).with_suffix(".py")
        sources[str(path)] = files("broker_trio").joinpath(*path.parts[1:]).read_bytes()
        for package in path.parents[:-1]:
            sources[f"{package}/__init__.py"] = b""
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for name, source in sources.items():
            archive.writestr(zipfile.ZipInfo(name), source, zipfile.ZIP_DEFLATED)
    return packed.getvalue()
