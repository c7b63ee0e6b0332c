"""Starts the module rmq_files only if something differs.

Most runs find nearly every file as it should be. One shell command reads the owners, modes and
digests, and tries the commands `holds`. If that shows any difference, or fails in any way, the
module runs and decides.
"""

import json
import re
import shlex
from typing import Any

from ..module_utils.rmq_file_options import OPTIONS, describe_access
from ..module_utils.rmq_servers import sha256_of
from ..plugin_utils.shell_action import ShellAction

DIGEST_LINE = re.compile(r"^([0-9a-f]{64})  (.*?)\r?$", re.MULTILINE)


def stamp_path(entry: dict[str, Any]) -> str:
    return "%s/%s" % (entry["notes"], entry["name"])


def write_script(wanted: dict[str, Any]) -> str:
    """Return the shell script that reads what `is_as_wanted` compares."""
    owned = [each["path"] for each in wanted["folders"] + wanted["files"]]
    hashed = [each["path"] for each in wanted["files"]]
    for entry in wanted["apply"]:
        hashed += [*entry["files"], stamp_path(entry)]
    printing = [
        ["stat", "--dereference", "--format=%n %U:%G %04a", "--", *owned] if owned else [],
        ["sha256sum", "--", *hashed] if hashed else [],
    ]
    checks = [shlex.split(entry["holds"]) for entry in wanted["apply"]]
    if user := wanted["user"]:
        checks += [["getent", "passwd", user["name"]], ["getent", "group", user["name"]]]
    commands = [shlex.join(words) for words in printing if words]
    commands += [shlex.join(words) + " >/dev/null" for words in checks if words]
    return " && ".join(commands) or "true"


def is_as_wanted(wanted: dict[str, Any], output: str) -> bool:
    lines = set(output.splitlines())
    digests = {path: digest for digest, path in DIGEST_LINE.findall(output)}
    for each in wanted["folders"] + wanted["files"]:
        if "%s %s" % (each["path"], describe_access(each).strip()) not in lines:
            return False
    if any(digests.get(each["path"]) != sha256_of(each["content"]) for each in wanted["files"]):
        return False
    for entry in wanted["apply"]:
        stamp = {path: entry["hashes"].get(path) or digests.get(path) for path in entry["files"]}
        if digests.get(stamp_path(entry)) != sha256_of(json.dumps(stamp)):
            return False
    return True


class ActionModule(ShellAction):
    def run(self, tmp=None, task_vars=None):
        wanted = self.validate_argument_spec(OPTIONS)[1]
        done = self.run_shell(shlex.join(["sh", "-c", write_script(wanted)]))
        if done["rc"] == 0 and is_as_wanted(wanted, done["stdout"]):
            return {"changed": False, "paths": [], "applied": [], "diff": []}
        return super().run(tmp, task_vars)
