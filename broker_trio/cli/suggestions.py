"""Writes the "Did you mean …?" hint that main.py adds when a typed command does not exist.

Spelling alone misleads: `version` resembles `verify`, and `unpause` resembles `pause`. So the words
that people know from other tools are looked up first.
"""

from collections.abc import Collection
from difflib import get_close_matches
from typing import Final

HOW_TO_START: Final = (
    "Did you mean 'up', which starts a local cluster? On hosts, the playbook site starts the "
    "servers."
)
HOW_TO_STOP: Final = (
    "Ctrl-C stops the cluster of 'up', and 'lab down' removes a lab. On a host, use systemctl stop."
)
EXPLANATIONS: Final = {
    "start": HOW_TO_START,
    "run": HOW_TO_START,
    "serve": HOW_TO_START,
    "cluster start": HOW_TO_START,
    "cluster up": HOW_TO_START,
    "stop": HOW_TO_STOP,
    "down": HOW_TO_STOP,
    "shutdown": HOW_TO_STOP,
    "cluster stop": HOW_TO_STOP,
    "cluster down": HOW_TO_STOP,
    "restart": "The playbook restart restarts the servers of a cluster, one at a time.",
    "deploy": "The playbook site deploys a cluster, from the inventory that 'init' writes.",
    "install": "The playbook site deploys a cluster, from the inventory that 'init' writes.",
    "upgrade": "The playbook upgrade upgrades a cluster, one server at a time.",
}
"""Words for a task that no single command does."""

MEANT: Final[dict[str, tuple[str, ...]]] = {
    "health": ("status", "doctor"),
    "capacity": ("bench capacity",),
    "check": ("doctor",),
    "info": ("cluster list", "cluster info"),
    "list": ("topic list", "group list", "cluster list"),
    "ls": ("topic list", "group list", "cluster list"),
    "ps": ("status",),
    "brokers": ("cluster list",),
    "nameservers": ("cluster nameservers",),
    "topics": ("topic list",),
    "groups": ("group list",),
    "clients": ("client list",),
    "consumers": ("client consumers",),
    "producers": ("client producers",),
    "users": ("account list",),
    "user": ("account",),
    "acl": ("account",),
    "create": ("topic create", "group create"),
    "delete": ("topic delete", "group delete"),
    "describe": ("topic describe", "group describe"),
    "send": ("produce", "message send"),
    "publish": ("produce", "message send"),
    "pub": ("produce", "message send"),
    "read": ("consume", "message peek"),
    "receive": ("consume", "message peek"),
    "subscribe": ("consume",),
    "sub": ("consume",),
    "tail": ("consume", "message peek"),
    "peek": ("message peek",),
    "lag": ("group lag",),
    "why": ("group why",),
    "reset": ("offset reset",),
    "replay": ("offset reset", "topic replay"),
    "config": ("cluster config",),
    "free": ("cluster free",),
    "drain": ("cluster drain",),
    "failover": ("promote", "switchover"),
    "rejoin": ("pair rejoin",),
    "restore": ("backup restore", "undegrade"),
    "log": ("events",),
    "logs": ("events",),
    "alerts": ("runbook",),
    "symptoms": ("runbook symptoms",),
    "troubleshoot": ("runbook symptoms",),
    "ui": ("console",),
    "cluster health": ("status", "doctor"),
    "cluster brokers": ("cluster list",),
    "topic status": ("topic describe",),
    "topic lag": ("group lag",),
    "topic send": ("produce", "message send"),
    "topic read": ("consume", "message peek"),
    "topic peek": ("message peek",),
    "group status": ("group lag", "group why"),
    "group members": ("client consumers",),
    "group reset": ("offset reset",),
    "group offsets": ("offset show",),
    "offset lag": ("group lag",),
    "pair list": ("status",),
    "pair ls": ("status",),
    "pair failover": ("promote", "switchover"),
}
"""The commands that were meant, by what was typed."""

SYNONYMS: Final = (
    ("describe", "show", "info", "get"),
    ("list", "ls", "show", "peek"),
    ("create", "add", "new", "take"),
    ("delete", "remove", "rm", "del", "drop", "cancel", "dismiss"),
    ("change", "update", "alter", "edit", "set", "config", "reset"),
    ("query", "find", "search"),
    ("resume", "unpause", "continue"),
    ("send-back", "resend", "retry", "redrive", "replay"),
    ("up", "start", "run"),
    ("down", "stop"),
)
"""Verbs of similar meaning. A group is searched for them in this order."""


def suggest(group: str, word: str, siblings: Collection[str], top_level: Collection[str]) -> str:
    """Return a sentence on what was meant by `word`, or "" if nothing fits.

    `group` is empty at the top level, and `siblings` are the commands of that group.

    The first rule that applies decides:
    - A task that no single command does, such as `stop`: an explanation.
    - A command in the wrong case, such as `Topic`: that command.
    - A word from other tools, such as `ls`: the commands in `MEANT`.
    - A top-level command typed inside a group, such as `topic doctor`: that command.
    - A synonym inside a group, such as `topic rm`, or else the closest spelling.
    """
    word = word.lower()
    typed = f"{group} {word}".strip()
    if typed in EXPLANATIONS:
        return EXPLANATIONS[typed]
    if word in siblings:
        return f"Did you mean '{word}'?"
    if typed in MEANT:
        return _ask_about(MEANT[typed], is_in_group=bool(group))
    if group and word in top_level:
        return _ask_about((word,), is_in_group=True)
    synonyms = [verb for verbs in SYNONYMS if group and word in verbs for verb in verbs]
    found = [verb for verb in synonyms if verb in siblings] or get_close_matches(word, siblings, 1)
    return f"Did you mean '{found[0]}'?" if found else ""


def _ask_about(commands: tuple[str, ...], *, is_in_group: bool) -> str:
    """Return "Did you mean …?", within a group as full commands, since they are not its own."""
    program = "broker-trio " if is_in_group else ""
    return f"Did you mean {' or '.join(repr(program + command) for command in commands)}?"
