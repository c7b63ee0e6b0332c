"""Compiles the C module into the wheel. If that fails, the wheel is made without it.

Hatchling runs this file while it builds; the package never imports it.
"""

import contextlib
import os
import platform
import re
import runpy
import sys
import sysconfig
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface
from setuptools import Distribution, Extension
from setuptools.errors import BaseError, CCompilerError

HERE = Path(__file__).parent
BASELINES = {"x86_64": "-march=x86-64", "aarch64": "-march=armv8-a"}
CPU_FLAG = re.compile(r"(?<!\S)-m(?!(?:32|64)\b)\S+")


def baseline_flags() -> list[str]:
    """Flags for the oldest CPU of this architecture: the wheel may be installed on any host.

    The last `-march` overrides the compiler's default, but not a flag such as `-mavx2`, so those
    are removed from the environment.
    """
    for name in ("CC", "CFLAGS", "CPPFLAGS"):
        if name in os.environ:
            os.environ[name] = CPU_FLAG.sub("", os.environ[name])
    baseline = BASELINES.get(platform.machine())
    return [baseline] if baseline else []


def build(name: str, digest: int, folder: str) -> Path:
    """Compile for Python's stable ABI. Equal sources give equal bytes, wherever they lie."""
    sources = sorted(path.name for path in HERE.glob("*.c"))
    flags = ["-O3", "-g0", "-fwrapv", "-fvisibility=hidden", "-fstack-protector-strong"]
    flags += ["-fno-plt", f"-DSOURCES={digest}", *baseline_flags()]
    extension = Extension(name, sources, extra_compile_args=flags, py_limited_api=True)
    # Python's own command may add a search path for libraries, which must not reach other hosts.
    os.environ.setdefault("LDSHARED", f"{os.environ.get('CC', 'cc')} -shared")
    command = Distribution({"ext_modules": [extension]}).get_command_obj("build_ext")
    command.build_lib = command.build_temp = folder
    command.ensure_finalized()
    with contextlib.chdir(HERE):
        command.run()
    return Path(command.get_ext_fullpath(name))


class NativeHook(BuildHookInterface):  # type: ignore[type-arg]  # they differ by version
    """Adds the module beside the package, so that an editable installation gets it too."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self._folder = tempfile.TemporaryDirectory()
        native = runpy.run_path(str(HERE / "__init__.py"))
        if sys.platform != "linux" or native["is_switched_off"]():
            return
        try:
            file = build(native["MODULE"], native["digest_of_sources"](), self._folder.name)
        except (BaseError, CCompilerError, OSError) as error:
            self.app.display_warning(f"built without the native module, so slower: {error}")
            return
        build_data["force_include"][str(file)] = file.name
        build_data["pure_python"] = False
        machine = sysconfig.get_platform().replace("-", "_")
        # Newer headers may produce code that fails on older Pythons, despite the stable ABI.
        build_data["tag"] = f"cp3{sys.version_info.minor}-abi3-{machine}"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._folder.cleanup()
