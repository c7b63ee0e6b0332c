"""Compares a host with the arguments of `rmq_files`, and runs that module unless all is equal.

    one shell command: stat, sha256sum, getent, each `holds` ─┬─ as wanted ─────▶ ok
                                                              └─ anything else ─▶ the module

Starting a module costs a host many times the CPU time of this command, and most runs change
nothing. Only the module changes a host or reports an error, also one in the arguments.
"""

import copy
import hashlib
import re
import shlex
from typing import Any

from ansible.module_utils.common.arg_spec import ArgumentSpecValidator
from ansible.plugins.action import normal, raw

from ..modules.rmq_files import access, options, stamp_path, stamp_text

Arguments = dict[str, Any]
# The type `path` would expand ~ and $NAME with the controller's environment.
OPTIONS_AS_WRITTEN = options(path_type="str")
ACCESS_LINE = re.compile(r"^access (\S+ \d+) (.+?)\r?$", re.MULTILINE)
DIGEST_LINE = re.compile(r"^([0-9a-f]{64})  (.+?)\r?$", re.MULTILINE)
SCRIPT_CHARS_MAX = 30_000  # Linux allows an argument of 128 KiB, and quoting makes it longer


class ActionModule(normal.ActionModule):
    def __init__(self, task, connection, play_context, loader, templar, shared_loader_obj=None):
        super().__init__(task, connection, play_context, loader, templar, shared_loader_obj)
        self.task = task
        self.raw_arguments = (connection, play_context, loader, templar, shared_loader_obj)

    def run(self, tmp: None = None, task_vars: Arguments | None = None) -> dict[str, Any]:
        if not self.task.async_val and self.is_host_as_wanted():
            return {"changed": False, "paths": [], "applied": [], "diff": []}
        return super().run(tmp, task_vars)

    def is_host_as_wanted(self) -> bool:
        checked = ArgumentSpecValidator(OPTIONS_AS_WRITTEN).validate(self.task.args)
        if checked.error_messages:
            return False
        wanted = checked.validated_parameters
        script = reading_script(wanted)
        if not 0 < len(script) < SCRIPT_CHARS_MAX:
            return False
        reading = copy.copy(self.task)
        reading.args = {"_raw_params": shlex.join(["sh", "-c", script])}
        reading.check_mode = False
        reading.environment = []
        done = raw.ActionModule(reading, *self.raw_arguments).run()
        return done["rc"] == 0 and shows_all(done["stdout"], wanted)


def reading_script(wanted: Arguments) -> str:
    """Prints owners, modes and digests. It fails if something is missing or does not hold."""
    checks = []
    if user := wanted["user"]:
        checks += [["getent", table, user["name"]] for table in ("group", "passwd")]
    hashed = [file["path"] for file in wanted["files"]]
    for each in wanted["apply"]:
        hashed += [*each["files"], stamp_path(each)]
        if each["holds"]:
            checks.append(shlex.split(each["holds"]))
    commands = []
    if paths := [each["path"] for each in wanted["folders"] + wanted["files"]]:
        commands.append(shlex.join(["stat", "-L", "-c", "access %U:%G %04a %n", "--", *paths]))
    if hashed:
        commands.append(shlex.join(["sha256sum", "--", *hashed]))
    commands += [shlex.join(words) + " </dev/null >/dev/null 2>&1" for words in checks]
    return " && ".join(commands)


def shows_all(output: str, wanted: Arguments) -> bool:
    """Whether the script's output proves that the module would change nothing."""
    accesses = {path: text + "\n" for text, path in ACCESS_LINE.findall(output)}
    digests = {path: digest for digest, path in DIGEST_LINE.findall(output)}
    for each in wanted["folders"] + wanted["files"]:
        if accesses.get(each["path"]) != access(each):
            return False
    texts = {file["path"]: file["content"] for file in wanted["files"]}
    for each in wanted["apply"]:
        texts[stamp_path(each)] = stamp_text(each, digests.get)
    return all(
        digests.get(path) == hashlib.sha256(text.encode()).hexdigest()
        for path, text in texts.items()
    )
