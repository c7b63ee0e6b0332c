"""Records the names that a release offers, and checks that a later commit still has them.

    uv run --no-sync python .ci/surface.py check .ci/surface.json
    uv run --no-sync python .ci/surface.py record .ci/surface.json

`check` prints each recorded name that is gone, and exits 1 if there is one. New names are fine, and
so is a higher default of a limit. `record` adds today's names to those of earlier releases. To
remove a name on purpose, delete it from the file and say why in the commit: see docs/releasing.md.
"""

import argparse
import importlib
import inspect
import json
import re
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import click
from click.testing import CliRunner

from broker_trio.cli.main import cli

ROOT: Final = Path(__file__).parents[1]
PACKAGE: Final = "broker_trio"
PUBLIC_MODULES: Final = ("testing", "client.events", "client.consumer_events", "client.blocking")
"""The modules, beside the package itself, from which the docs import names."""
SERVERS: Final = ("broker", "nameserver")

Surface = dict[str, Any]
"""For each kind of name a list of names, or a table from a name to its arguments or default."""


def list_commands(command: click.Command, words: tuple[str, ...] = ()) -> dict[str, list[str]]:
    """The options and arguments of a command and of all commands below it."""
    options: set[str] = set()
    for parameter in command.params:
        options.update(parameter.opts, parameter.secondary_opts)
    commands = {" ".join(words) or "broker-trio": sorted(options)}
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            subcommand = command.get_command(context, name)
            assert subcommand is not None
            commands |= list_commands(subcommand, (*words, name))
    return commands


def list_public_attributes(holder: object) -> list[str]:
    return [name for name in dir(holder) if not name.startswith("_")]


def find_exports(*, with_imported: bool) -> dict[str, object]:
    """The public objects by name.

    A public module promises only what it defines. `with_imported` adds what it imports from the
    rest of the package, so that a name which has moved and is imported back still counts.
    """
    package = importlib.import_module(PACKAGE)
    exports = {name: getattr(package, name) for name in list_public_attributes(package)}
    admin = importlib.import_module(f"{PACKAGE}.client.admin")
    for name, value in vars(admin).items():
        if inspect.isclass(value):
            exports[f"admin.{name}"] = value
    for path in PUBLIC_MODULES:
        module = importlib.import_module(f"{PACKAGE}.{path}")
        origin = PACKAGE if with_imported else module.__name__
        for name in list_public_attributes(module):
            value = getattr(module, name)
            if str(getattr(value, "__module__", "")).startswith(origin):
                exports[f"{path}.{name}"] = value
    return exports


def list_arguments(value: Any) -> list[str]:
    """The public parameters of a function, method or class; none for a property or a constant."""
    function = getattr(value, "__func__", value)
    try:
        parameters = inspect.signature(function).parameters
    except (TypeError, ValueError):  # It cannot be called, or is built in and has no signature.
        return []
    return [name for name in parameters if name != "self" and not name.startswith("_")]


def list_python_names(*, with_imported: bool) -> dict[str, list[str]]:
    """The arguments of each public function and class, and of each member of such a class."""
    names = {}
    for name, value in find_exports(with_imported=with_imported).items():
        if not callable(value):
            continue
        names[name] = list_arguments(value)
        if not inspect.isclass(value):
            continue
        for member in list_public_attributes(value):
            if not hasattr(Exception, member):
                names[f"{name}.{member}"] = list_arguments(inspect.getattr_static(value, member))
    return names


def list_settings() -> dict[str, object]:
    """The default of each setting, from the servers' examples, in which it is commented out."""
    defaults: dict[str, object] = {}
    for server in SERVERS:
        example = CliRunner().invoke(cli, [server, "--config-example"], catch_exceptions=False)
        uncommented = re.sub(r"^#(?=[a-z_0-9]+ = )", "", example.output, flags=re.MULTILINE)
        for key, value in tomllib.loads(uncommented).items():
            if isinstance(value, dict):
                defaults |= {f"{server}.{key}.{name}": default for name, default in value.items()}
            else:
                defaults[f"{server}.{key}"] = value
    return defaults


def search_files(files: str, pattern: str) -> list[str]:
    """What the pattern's group matches in the files of a glob."""
    found = set()
    for file in ROOT.glob(files):
        found.update(re.findall(pattern, file.read_text(), re.MULTILINE))
    return sorted(found)


def read_surface(*, with_imported: bool) -> Surface:
    """The names of this checkout. Metrics and variables come from their generated pages."""
    playbooks = [*ROOT.glob("playbooks/*.yml"), *ROOT.glob("playbooks/drills/*.yml")]
    playbooks.remove(ROOT / "playbooks/galaxy.yml")
    dashboards = ROOT.glob("grafana/dashboards/*.json")
    plugin = importlib.import_module(f"{PACKAGE}.testing.plugin")
    return {
        "alerts": search_files("grafana/rules/*.yml", r"alert: (\S+)"),
        "commands": list_commands(cli),
        "dashboards": sorted(json.loads(file.read_text())["uid"] for file in dashboards),
        "fixtures": [name for name in dir(plugin) if name.startswith("rocketmq")],
        "inventory": search_files("docs/**/*inventory*.md", r"^\| `([a-z_]+)` \|"),
        "metrics": search_files("docs/**/*metrics*.md", r"`((?:brokertrio|rocketmq)_[a-z0-9_]+)`"),
        "playbooks": sorted(str(file.relative_to(ROOT)) for file in playbooks),
        "python": list_python_names(with_imported=with_imported),
        "settings": list_settings(),
    }


def is_raised_limit(name: str, old: object, new: object) -> bool:
    if not (isinstance(old, int) and isinstance(new, int)):
        return False
    return name.endswith("_max") and 0 < old < new


def find_breaks(released: Surface, current: Surface, prefix: str = "") -> Iterator[str]:
    """One line for each name that is gone, and for each default that has changed."""
    for key, old in released.items():
        name = f"{prefix}{key}"
        if key not in current:
            yield f"{name}: gone"
            continue
        new = current[key]
        if isinstance(old, dict):
            yield from find_breaks(old, new, f"{name}.")
        elif isinstance(old, list) and isinstance(new, list):
            yield from (f"{name}: {item} is gone" for item in old if item not in new)
        elif old != new and not is_raised_limit(key, old, new):
            yield f"{name}: default was {old!r}, is {new!r}"


def merge(old: object, new: object) -> object:
    """All names of both, with the new defaults."""
    if isinstance(old, dict) and isinstance(new, dict):
        return old | {key: merge(old.get(key), value) for key, value in new.items()}
    if isinstance(old, list) and isinstance(new, list):
        return old + [item for item in new if item not in old]
    return new


def record(file: Path) -> None:
    earlier = json.loads(file.read_text()) if file.exists() else {}
    merged = merge(earlier, read_surface(with_imported=False))
    file.write_text(json.dumps(merged, indent=1, sort_keys=True) + "\n")


def check(file: Path) -> int:
    """Print the breaks, and return the exit code."""
    released = json.loads(file.read_text())
    breaks = list(find_breaks(released, read_surface(with_imported=True)))
    print("\n".join(breaks) or "nothing that was released is missing")
    return 1 if breaks else 0


def main(words: list[str]) -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("action", choices=["check", "record"])
    parser.add_argument("file", type=Path)
    arguments = parser.parse_args(words)
    if arguments.action == "record":
        record(arguments.file)
        return 0
    if not arguments.file.is_file():
        parser.error(f"{arguments.file} does not exist")
    return check(arguments.file)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
