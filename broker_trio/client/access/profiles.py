"""Reads profiles: a cluster's nameservers, with an account and TLS settings, under a name.

Each profile is a section of `~/.config/broker-trio/profiles.toml`, which `connect`,
`Options.from_profile` and the command line use. Relative paths in a profile begin at the directory
of that file.
"""

import shlex
import stat
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

from broker_trio.model.addresses import NAMESERVER_PORT
from broker_trio.model.parse.addresses import read_cluster_url
from broker_trio.model.parse.text_files import read_text
from broker_trio.model.parse.toml import read_toml
from broker_trio.runtime.ambient import variable

DEFAULT: Final = "default"


class Profile(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One section of the file. Its keys are options of the client."""

    nameservers: str | tuple[str, ...] = ()
    user: str = ""
    secret_file: str = ""
    tls: bool | None = None
    ca_file: str = ""
    certificate_file: str = ""
    tls_names: dict[str, str] = {}


def profiles_file() -> Path:
    """Return the path of the user's profiles.toml, by the XDG rules."""
    directory = variable("XDG_CONFIG_HOME")
    try:
        base = Path(directory) if directory.startswith("/") else Path.home() / ".config"
    except RuntimeError:  # the user of a container may have no home directory
        base = Path("/.config")
    return base / "broker-trio" / "profiles.toml"


def read_profile(name: str, *, required: bool = True) -> tuple[tuple[str, ...], Any]:
    """A profile's nameservers and `OptionNames`, or none if it is missing. Raises `ValueError`."""
    path = profiles_file()
    try:
        sections = read_toml(read_text(path))
    except (FileNotFoundError, NotADirectoryError, PermissionError) as error:
        # Nobody named a profile, so a missing or forbidden file is no error: after `su`, for
        # example, the home directory may still be another user's.
        if not required:
            return (), {}
        raise ValueError(f"no profile {name}: {path}: {error.strerror}") from error
    except (OSError, ValueError) as error:
        raise ValueError(f"{path}: {error}") from error
    if name not in sections:
        if not required:
            return (), {}
        raise ValueError(f"no profile {name} in {path}; it has: {', '.join(sections) or 'none'}")
    check_private(path)
    try:
        return _options_of(msgspec.convert(sections[name], Profile), path.parent)
    except msgspec.ValidationError as error:
        keys = ", ".join(Profile.__struct_fields__)
        raise ValueError(f"{path}: [{name}]: {error}; a profile has {keys}") from error
    except (ValueError, RuntimeError) as error:  # the latter for `~name` of an unknown user
        raise ValueError(f"{path}: [{name}]: {error}") from error


def merge_profile(
    nameservers: tuple[str, ...], name: str, given: Mapping[str, Any]
) -> tuple[tuple[str, ...], Any]:
    """Complete the given nameservers and `OptionNames` from a profile. Raises `ValueError`.

    Without a `name`, the default profile is used, if there is one. It is ignored if it lists
    nameservers and none of them is among the given ones, so that no signature goes to another
    cluster.
    """
    own, saved = read_profile(name or DEFAULT, required=bool(name))
    nameservers = nameservers or own
    if not name and own and not set(own) & set(nameservers):
        saved = {}
    # The caller names another user than the profile, so the profile's secret does not apply.
    if given.get("user", saved.get("user")) != saved.get("user"):
        saved.pop("secret_file", None)
    return nameservers, {**saved, **given}


def _options_of(profile: Profile, directory: Path) -> tuple[tuple[str, ...], Any]:
    def beside(name: str) -> str:
        return name and str(directory / Path(name).expanduser())

    nameservers, is_tls = read_cluster_url(profile.nameservers, NAMESERVER_PORT)
    if profile.secret_file:
        check_private(Path(beside(profile.secret_file)))
    return nameservers, {
        "user": profile.user,
        "secret_file": beside(profile.secret_file),
        "tls": is_tls or profile.tls,
        "ca_file": beside(profile.ca_file),
        "certificate_file": beside(profile.certificate_file),
        "tls_names": profile.tls_names,
    }


def check_private(path: Path) -> None:
    """Raises `ValueError` if users other than its owner and its group may read or change a file."""
    try:
        mode = path.stat().st_mode
    except OSError as error:
        raise ValueError(f"{path}: {error.strerror}") from error
    has_modes = sys.platform != "win32"  # Windows reports every file as open to all
    if has_modes and stat.S_ISREG(mode) and mode & (stat.S_IROTH | stat.S_IWOTH):
        raise ValueError(f"{path} is open to other users: chmod 600 {shlex.quote(str(path))}")
