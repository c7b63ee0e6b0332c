"""`broker-trio bundle`: builds the wheelhouse from which hosts without internet install.

    checkout ──▶ our wheel ─┬─▶ the wheels that it requires ──▶ manifest, lock ──▶ one tar file
                            └─▶ pip's wheel

This is the only step that asks a package index, by pip and uv as they are configured here. Nothing
is built on a host: a package without a wheel for the hosts' Python ends the command.
"""

import compileall
import io
import os
import platform
import py_compile
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
import zipfile
from pathlib import Path
from typing import Final

import click

from broker_trio.cli.common.output import answer, json_option
from broker_trio.native import SWITCH
from broker_trio.ops.errors import Failure

TOOL_TIMEOUT_S: Final = 600
SHOWN_LINES: Final = 12  # of a tool's last words
NOT_NATIVE: Final = (
    "note: this bundle lacks the native module, so its brokers are slower. To include it, build on "
    "Linux with the hosts' CPU architecture, after: apt install gcc; uv python install {python}"
)
GLIBC_MIN: Final = 28  # cbor2 has no wheels for an older glibc 2.x
GLIBC_2014: Final = 17


@click.command()
@click.argument("out", type=click.Path(file_okay=False, path_type=Path))
@click.option(
    "--project",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="The checkout to build from. Default: this one.",
)
@click.option(
    "--python", default="3.11", show_default=True, help="The hosts' Python version, such as 3.11."
)
@click.option(
    "--platform",
    "platforms",
    multiple=True,
    help="The hosts' wheel platform tag, if it differs from this machine's.",
)
@json_option
def bundle(
    out: Path, *, project: Path | None, python: str, platforms: tuple[str, ...], as_json: bool
) -> None:
    """Build the wheelhouse for hosts without internet access, as one file in OUT."""
    from broker_trio.model.errors import ConfigError  # noqa: PLC0415
    from broker_trio.ops.bundle import manifest_of, tar_of  # noqa: PLC0415

    source = checkout(project)
    with tempfile.TemporaryDirectory(prefix="broker-trio-bundle-") as folder:
        house = Path(folder)
        collect(source, house, python, platforms)
        files = {path.name: path.read_bytes() for path in house.iterdir() if path.suffix == ".whl"}
        here = f"{sys.version_info.major}.{sys.version_info.minor}"
        compiled = bytecode(house, house / "compiled") if python == here else b""
    try:
        manifest = manifest_of(files, python, compiled)
    except ConfigError as error:
        raise Failure(f"bundle: {error}") from error
    out.mkdir(parents=True, exist_ok=True)
    target = out / manifest.tar
    unfinished = target.with_suffix(".part")
    unfinished.write_bytes(tar_of(manifest, files, compiled))
    unfinished.replace(target)
    digest, version = manifest.digest, manifest.version
    size = sum(wheel.size for wheel in manifest.wheels) / 1e6
    answer(
        {"file": str(target), "version": version, "digest": digest, "python": python},
        f"{target}: {version}, {len(manifest.wheels)} wheels, {size:.1f} MB",
        as_json=as_json,
    )


def checkout(project: Path | None) -> Path:
    """The folder of our sources. Raises `Failure` where this is an installed package."""
    found = project or Path(__file__).parents[2]
    if not (found / "pyproject.toml").is_file():
        raise Failure(
            f"{found} holds no pyproject.toml: a bundle is built from a checkout",
            "broker-trio bundle OUT --project CHECKOUT",
        )
    return found


def collect(source: Path, house: Path, python: str, platforms: tuple[str, ...]) -> None:
    """Bring our wheel, pip's, and all that ours requires into `house`."""
    uv = shutil.which("uv")
    if uv is None:
        raise Failure("uv is not on the PATH, and it builds the wheel", "pip install uv")
    build = [uv, "build", "--quiet", "--wheel", "--out-dir", str(house), str(source)]
    call([*build, "--python", builder(uv, python)], {})
    (ours,) = house.glob("*.whl")
    if not suits(ours.name, python, platforms):
        ours.unlink()
        call(build, {SWITCH: "0"})
        (ours,) = house.glob("*.whl")
    our_tag = ours.stem.rpartition("-")[2]
    if our_tag == "any":
        click.echo(NOT_NATIVE.format(python=python), err=True)
    fetch = [uv, "tool", "run", "--quiet", "pip", "download", "--quiet", "--dest", str(house)]
    fetch += ["--disable-pip-version-check", "--only-binary", ":all:", "--python-version", python]
    for tag in platforms and (*accepted_tags(platforms), our_tag):
        fetch += ["--platform", tag]
    call([*fetch, f"{ours}[proxy]", "pip", *required(uv, source, python)], {})


def builder(uv: str, python: str) -> str:
    """The interpreter that builds our wheel, whose native module does not load on older ones.

    This one, unless it is newer than the hosts' and this machine also has theirs.
    """
    if sys.version_info.minor <= minor_of(python):
        return sys.executable
    find = [uv, "python", "find", "--no-project", f"cpython@3.{minor_of(python)}"]
    found = subprocess.run(find, capture_output=True, text=True, check=False)
    return sys.executable if found.returncode else found.stdout.strip()


def required(uv: str, source: Path, python: str) -> list[str]:
    """The names of all packages that we need on the hosts' Python.

    pip judges a marker such as `python_version < "3.13"` by the Python that runs it, whatever
    `--python-version` says, and would leave such packages out.
    """
    resolve = [uv, "pip", "compile", "--quiet", "--no-header", "--no-annotate"]
    resolve += ["--python", sys.executable, "--python-version", f"3.{minor_of(python)}"]
    project = source / "pyproject.toml"
    extras = tomllib.loads(project.read_text("utf-8"))["project"].get("optional-dependencies", {})
    if "proxy" in extras:  # releases before 0.8 lack it, and uv refuses an unknown extra
        resolve += ["--extra", "proxy"]
    pins = call([*resolve, "--python-platform", "linux", str(project)], {})
    return re.findall(r"^([\w.-]+)==", pins, re.MULTILINE)


def accepted_tags(platforms: tuple[str, ...]) -> list[str]:
    """The tags, and those of each older glibc: pip takes only the tags that it is given."""
    tags = []
    for tag in platforms:
        found = re.fullmatch(r"manylinux(?:_2_(\d+)|2014)_(\w+)", tag)
        if found is None:
            tags.append(tag)
            continue
        glibc, machine = int(found[1] or GLIBC_2014), found[2]
        if glibc < GLIBC_MIN:
            click.echo(f"note: the hosts need glibc 2.{GLIBC_MIN}, newer than {tag}", err=True)
        older = range(max(glibc, GLIBC_MIN), GLIBC_2014 - 1, -1)
        tags += [*(f"manylinux_2_{each}_{machine}" for each in older), f"manylinux2014_{machine}"]
    return tags


def minor_of(python: str) -> int:
    """11 for "3.11", "311" and "3.11.2". Raises `Failure`."""
    found = re.match(r"3\.?(\d+)", python)
    if found is None:
        raise Failure(f"--python {python} is not a version", "broker-trio bundle OUT --python 3.11")
    return int(found[1])


def suits(wheel: str, python: str, platforms: tuple[str, ...]) -> bool:
    """Whether hosts with this Python and these tags can load a wheel that was built here."""
    built = re.search(r"-cp3(\d+)-abi3-linux(\w+)", wheel)
    if built is None:
        return True
    kinds = ("linux", "manylinux" if platform.libc_ver()[0] == "glibc" else "musllinux")
    return int(built[1]) <= minor_of(python) and all(
        tag.startswith(kinds) and tag.endswith(built[2]) for tag in platforms
    )


def bytecode(house: Path, folder: Path) -> bytes:
    """The bytecode of all wheels in `house`, as a zip of paths below site-packages.

    Python never compares it with its source: both come from one bundle, whose hashes were checked.
    """
    for wheel in sorted(house.glob("*.whl")):
        if not wheel.name.startswith("pip-"):
            with zipfile.ZipFile(wheel) as packed:
                packed.extractall(folder)
    mode = py_compile.PycInvalidationMode.UNCHECKED_HASH
    compileall.compile_dir(folder, quiet=2, invalidation_mode=mode)
    out = io.BytesIO()
    with zipfile.ZipFile(out, "w", zipfile.ZIP_DEFLATED) as packed:
        for path in sorted(folder.rglob("*.pyc")):
            entry = zipfile.ZipInfo(str(path.relative_to(folder)))
            packed.writestr(entry, path.read_bytes(), zipfile.ZIP_DEFLATED)
    return out.getvalue()


def call(command: list[str], variables: dict[str, str]) -> str:
    """Run a tool; returns its output. Raises `Failure` with its last lines."""
    try:
        done = subprocess.run(
            command,
            capture_output=True,
            text=True,
            timeout=TOOL_TIMEOUT_S,
            env=os.environ | variables,
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        raise Failure(f"{' '.join(command)}: timed out after {TOOL_TIMEOUT_S} s") from error
    if done.returncode:
        last = "\n".join((done.stdout + done.stderr).splitlines()[-SHOWN_LINES:])
        raise Failure(f"{' '.join(command)}: exit code {done.returncode}\n{last}")
    sys.stderr.write(done.stderr)
    return done.stdout
