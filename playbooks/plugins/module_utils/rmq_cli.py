"""Runs the installed `broker-trio … --json` on a host, for modules that ask or change a cluster.

Exit codes are the command line's own: 0 ok, 1 failed, 2 usage, 3 refused, 4 unreachable, 5 unknown.
"""

import json
import os
from typing import Any

PROGRAM = "/opt/broker-trio/current/bin/broker-trio"
USAGE_ERROR = 2
# An older release exits with 2 for a wrong value too, so only Click's text shows what it lacks.
CLICK_UNKNOWN_OPTION = "no such option"
CLICK_UNKNOWN_COMMAND = "no such command"
MEANINGS = {
    1: "failed",
    2: "usage error",
    3: "refused by a safety check, nothing was done",
    4: "no server was reachable, nothing was done",
    5: "the request was sent, and its outcome is unknown",
}
OPTIONS = {
    "nameservers": {"type": "list", "elements": "str", "required": True},
    "program": {"type": "str", "default": PROGRAM},
}


class CommandResult:
    """The response of a command: exit code, JSON (None where there was none) and error text."""

    def __init__(self, code: int, data: Any, text: str) -> None:
        self.code = code
        self.data = data
        self.text = text

    @property
    def problem(self):
        """The error text without its advice, which is for people who type commands."""
        lines = [line for line in self.text.splitlines() if not line.startswith(" next: ")]
        return " ".join(" ".join(lines).split()).removeprefix("error: ")

    @property
    def advice(self):
        """What the command suggests doing, which it prints after "next:" below an error."""
        return " ".join(self.text.partition("\n next: ")[2].split())

    @property
    def lacks_option(self):
        """Whether the installed release is older than an option of the command."""
        return self.code == USAGE_ERROR and CLICK_UNKNOWN_OPTION in self.text.lower()

    @property
    def lacks_command(self):
        """Whether the installed release is older than the command."""
        return self.code == USAGE_ERROR and CLICK_UNKNOWN_COMMAND in self.text.lower()

    @property
    def meaning(self):
        return MEANINGS.get(self.code, "exited with code %s" % self.code)


class Cli:
    """Runs commands for a module that has the options in `OPTIONS`.

    `ask` returns a failure to its caller, whereas `must` fails the module.
    """

    def __init__(self, module):
        self.module = module
        self.program = module.params["program"]
        self.answers = {}

    @property
    def is_installed(self):
        return os.access(self.program, os.X_OK)

    def ask(self, *words, **options):
        """Run a command. `nameservers` are those of the module, unless given; `stdin` is its input."""
        given = {"data": options["stdin"]} if "stdin" in options else {}
        nameservers = options.get("nameservers") or self.module.params["nameservers"]
        command = [self.program, *words, "-n", ";".join(nameservers), "--json"]
        code, out, err = self.module.run_command(command, **given)
        pass_warnings(self.module, err)
        return CommandResult(code, parsed(out), err.strip() or out.strip()[-500:])

    def ask_once(self, *words, **options):
        """Like `ask`, but cache the result until `forget`, for loops over many servers."""
        key = words, tuple(options.get("nameservers", ()))
        if key not in self.answers:
            self.answers[key] = self.ask(*words, **options)
        return self.answers[key]

    def forget(self):
        self.answers.clear()

    def change(self, accepted, *words):
        """Run a command that refuses to make messages unreadable, unless that is `accepted`.

        In check mode the command runs with --dry-run. An older release lacks these options: there
        the command runs unchecked, and check mode returns None.
        """
        more = ["--yes"] * accepted + ["--dry-run"] * self.module.check_mode
        result = self.ask(*words, *more)
        if result.lacks_option:
            return None if self.module.check_mode else self.must(*words)
        return self.checked(result, [*words, *more])

    def must(self, *words, **options):
        """Run a command and return its JSON. A non-zero exit code fails the module."""
        return self.checked(self.ask(*words, **options), words)

    def checked(self, result, words):
        """Return a result's JSON, or fail the module if its exit code is not 0."""
        if result.code:
            text = "broker-trio %s: %s: %s" % (" ".join(words), result.meaning, result.text)
            self.module.fail_json(msg=text, rc=result.code, answer=result.data)
        return result.data


def pass_warnings(module, stderr):
    for line in stderr.splitlines():
        if line.startswith("warning: "):
            module.warn(line.removeprefix("warning: "))


def parsed(text):
    """The first document on stdout; None where there is none."""
    for line in text.splitlines():
        try:
            return json.loads(line)
        except ValueError:
            continue
    return None
