"""Turns the `broker.conf` of Apache's broker into our configuration file.

The result is for a broker that replaces Apache's at its address and on its store, or for one that
replicates it from elsewhere. Every setting of the file is either translated or named in a note.
"""

import re
from collections.abc import Mapping
from pathlib import PurePosixPath
from typing import Any, Final, NamedTuple

import tomli_w

from broker_trio.model.addresses import BROKER_PORT
from broker_trio.model.parse.addresses import join_address
from broker_trio.model.parse.toml import read_toml
from broker_trio.model.settings.apache import EQUIVALENTS

OTHERWISE: Final = {
    "aclEnable": "set auth.mode, and import the accounts: broker-trio account import",
    "authenticationEnabled": "set auth.mode, and create the accounts again",
    "authorizationEnabled": "set auth.mode, and create the accounts again",
    "brokerRole": "the role follows from [classic] or [replication]; a pair has replication.mode",
    "brokerId": "the id follows the role",
    "haListenPort": "replication listens on the port after listenPort, or on replication.listen",
}
"""What to do about settings that we have in another form."""
OURS_ANYWAY: Final = {
    "brokerId": "0", "brokerRole": "ASYNC_MASTER", "aclEnable": "false",
    "authenticationEnabled": "false", "authorizationEnabled": "false",
    "enablePropertyFilter": "true", "recallMessageEnable": "true", "timerWheelEnable": "true",
    "traceTopicEnable": "true",
}  # fmt: skip
DIRECTORIES: Final = {
    "storePathCommitLog": "commitlog", "storePathConsumeQueue": "consumequeue",
    "storePathIndex": "index", "storeCheckpoint": "checkpoint", "abortFile": "abort",
}  # fmt: skip
TRANSLATED: Final = frozenset({*EQUIVALENTS, "brokerIP1", "listenPort"})
KNOWN: Final = frozenset({*TRANSLATED, *OTHERWISE, *OURS_ANYWAY, *DIRECTORIES})
KEY: Final = re.compile(r"^[ \t]*(\w+)[ \t]*[=:]", re.MULTILINE)
OUR_LINE: Final = re.compile(
    r"^[ \t]*(\[|(data|listen|nameservers|[a-z]+_\w+)[ \t]*=)", re.MULTILINE
)
COMMENT: Final = re.compile(r"(^|\s)#")


class ConvertedConf(NamedTuple):
    """Our file's text, and what to do about each setting that it does not have, by name."""

    text: str
    notes: dict[str, str]


def is_broker_conf(text: str) -> bool:
    """Whether a text is Apache's file, and not one of ours into which some of its keys strayed."""
    if OUR_LINE.search(text) or KNOWN.isdisjoint(KEY.findall(text)):
        return False
    try:
        read_toml(text)
    except ValueError:
        return True
    return False


def convert_conf(conf: Mapping[str, str], follow: str = "") -> ConvertedConf:
    """Convert the values of a `broker.conf`. Raises `ValueError` for one that is not valid.

    `follow` is the host:port of Apache's master, if our broker is to replicate it from elsewhere.
    Apache's address and store are then left out.

    A setting with an equivalent is translated. A directory gets a note if it is not at its default
    path in the store. Any other setting gets a note, unless it has the value by which our broker
    works anyway (`OURS_ANYWAY`).
    """
    left = {name: value.strip() for name, value in conf.items()}
    _check_values(left)
    host = left.pop("brokerIP1", "")
    port = left.pop("listenPort", str(BROKER_PORT))
    root = left.pop("storePathRootDir", "")
    values: dict[str, object] = {"classic.follow": follow}
    notes = {"listen, data": "set them for this host; data must be another directory"}
    if not follow:
        values, notes = _address_and_store(host, port, root)
    for name, text in left.items():
        if name in EQUIVALENTS:
            key, form, _ = EQUIVALENTS[name]
            try:
                values[key] = form.read(text)
            except ValueError as error:
                raise ValueError(f"{name}={text[:200]}: {error}") from error
        elif name in DIRECTORIES:
            if not follow and PurePosixPath(text) != PurePosixPath(root, DIRECTORIES[name]):
                notes[name] = f"move or mount it at {DIRECTORIES[name]} in the directory of data"
        elif name not in OURS_ANYWAY or OURS_ANYWAY[name].lower() != text.lower():
            notes[name] = OTHERWISE.get(name, "no equivalent")
    return ConvertedConf(_toml(values), notes)


def _check_values(conf: Mapping[str, str]) -> None:
    """Raises `ValueError` where what was meant may differ from what Apache's broker runs with."""
    if KNOWN.isdisjoint(conf):
        found = "has no setting of Apache's broker" if conf else "is empty, or has only comments"
        raise ValueError(f"it {found}: is it the broker.conf?")
    for name in sorted(TRANSLATED.intersection(conf)):
        text = conf[name]
        if COMMENT.search(text):
            part = "a comment"
            fix = "move the comment to a line of its own"
        elif text.startswith(('"', "'")):
            part = "quotes"
            fix = "remove them"
        else:
            continue
        raise ValueError(
            f"{name}={text[:200]}: Apache's broker reads {part} as part of the value, so it may be "
            "running with a value that you did not intend (mqadmin getBrokerConfig shows it); "
            f"{fix}"
        )


def _address_and_store(host: str, port: str, root: str) -> tuple[dict[str, object], dict[str, str]]:
    """The values and the notes for Apache's address and store."""
    if not port.isdecimal():
        raise ValueError(f"listenPort={port} is not a port")
    values: dict[str, object] = {"listen": join_address(host or "127.0.0.1", int(port))}
    notes = {}
    if not host:
        notes["brokerIP1"] = "not in the file: set listen to the address that clients use"
    if root:
        values["data"] = root
    else:
        notes["storePathRootDir"] = "not in the file: set data to ~/store of Apache's user"
    return values, notes


def _toml(values: Mapping[str, object]) -> str:
    """The file for values by dotted key."""
    settings: dict[str, Any] = {}
    for key, value in sorted(values.items()):
        section, _, name = key.rpartition(".")
        table = settings.setdefault(section, {}) if section else settings
        table[name] = value
    return tomli_w.dumps(settings)
