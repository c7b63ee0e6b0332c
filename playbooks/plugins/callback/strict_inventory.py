"""Ends a run with exit code 2 if Ansible has misread the inventory, or our plugins cannot read it.

Without our ansible.cfg, Ansible only warns of a file that it cannot parse and
of a host that is written twice. The playbooks would then take a part of the cluster for all of it.

It also ends a run whose hosts differ in a variable of the whole cluster. Every playbook passes this
callback, whatever its tags and `--limit`, and it costs no task.
"""

import os
import re
import sys
from pathlib import Path

import yaml
from ansible import context
from ansible.inventory.manager import IGNORED, InventoryManager
from ansible.plugins.callback import CallbackBase
from ansible.utils.display import Display

from ..plugin_utils import run_facts
from ..plugin_utils.cached_hostvars import CachedHostVars

DOCUMENTATION = """
name: strict_inventory
type: aggregate
short_description: Refuses an inventory that was read in part
description: Turns Ansible's warnings about an inventory into errors.
"""
# Certificates and secrets may lie in an inventory directory, and are not expected to name hosts.
KEY_DIRECTORIES = ("tls", "certs")
KEY_EXTENSIONS = (".pem", ".key", ".crt", ".cer", ".csr", ".srl", ".p12", ".secret")


def files_of(source):
    """The files that should name hosts."""
    if not os.path.isdir(source):
        return [] if source.lower().endswith(KEY_EXTENSIONS) else [source]
    names = [name for name in sorted(os.listdir(source)) if name not in KEY_DIRECTORIES]
    paths = [os.path.join(source, name) for name in names if not IGNORED.search(os.fsencode(name))]
    return [file for path in paths for file in files_of(path)]


def all_files_of(source):
    """The files that Ansible tries to parse, in its order."""
    if not os.path.isdir(source):
        return [source]
    names = [name for name in sorted(os.listdir(source)) if not IGNORED.search(os.fsencode(name))]
    return [file for name in names for file in all_files_of(os.path.join(source, name))]


def repeated_keys(node):
    """Keys that one mapping of a YAML document has twice."""
    if not isinstance(node, yaml.MappingNode):
        return []
    keys = [key.value for key, _ in node.value]
    here = [key for number, key in enumerate(keys) if key in keys[:number]]
    return here + [key for _, value in node.value for key in repeated_keys(value)]


def yaml_files_of(source):
    """The YAML files with the hosts and the variables of a source."""
    directory = Path(source) if os.path.isdir(source) else Path(source).parent
    files = [Path(file) for file in files_of(source)]
    files += sorted(directory.glob("group_vars/**/*")) + sorted(directory.glob("host_vars/**/*"))
    return [file for file in files if file.suffix in (".yml", ".yaml") and file.is_file()]


def syntax_problems(file):
    """Yield the cause of a YAML error, such as a stray space. Ansible shows only its position."""
    text = file.read_text("utf-8-sig", errors="replace")
    try:
        yaml.compose(text, getattr(yaml, "CSafeLoader", yaml.SafeLoader))
    except yaml.YAMLError as error:
        from broker_trio.model.parse.mistakes import yaml_mistake  # noqa: PLC0415

        mark = getattr(error, "problem_mark", None)
        if mark is not None and (cause := yaml_mistake(text, mark.line)):
            yield "%s is not YAML at line %d: %s" % (file, mark.line + 1, cause)


def is_dynamic(file):
    """Whether a source of hosts is a script, or the settings of an inventory plugin."""
    text = Path(file).read_bytes() if os.path.isfile(file) else b""
    return text.startswith(b"#!") or re.search(rb"^plugin:", text, re.MULTILINE) is not None


def problems_of(loader, sources):
    """Yield the inventory's problems. It is parsed again, to learn which files Ansible skipped.

    `sources` are the values of -i. One with a comma is a list of hosts, and has no file to check.
    """
    for source in sources:
        for file in yaml_files_of(source) if "," not in source else ():
            yield from syntax_problems(file)
    paths = [source for source in sources if "," not in source]
    tried = [file for path in paths for file in all_files_of(path)]
    if len(sources) == len(tried) == 1 and is_dynamic(tried[0]):
        # The only source is a script or a plugin. The run has hosts, so Ansible has read it, and
        # running it again may be slow.
        return
    inventory = InventoryManager(loader, parse=False)
    parsed = {file for file in tried if inventory.parse_source(file, cache=True)}
    for file in [file for path in paths for file in files_of(path)]:
        if file not in parsed:
            yield "%s could not be parsed: fix it, or move it out of the inventory" % file
        elif file.endswith((".yml", ".yaml")):
            with open(file, "rb") as text:
                for key in repeated_keys(yaml.compose(text, yaml.SafeLoader)):
                    yield "%s has %s twice: rename or delete one" % (file, key)
    for file in {str(host.vars.get("inventory_file")) for host in inventory.hosts.values()}:
        if file.lower().endswith(KEY_EXTENSIONS):
            yield "%s was taken for a list of hosts: name the file of hosts with -i" % file


def end_run(message):
    Display().error(message)
    sys.stdout.flush()
    os._exit(2)  # Ansible would turn an exception of a callback into a warning


class CallbackModule(CallbackBase):
    CALLBACK_VERSION = 2.0
    CALLBACK_TYPE = "aggregate"
    CALLBACK_NAME = "strict_inventory"

    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        try:
            # This import also finds the package.
            from ..plugin_utils.rmq_inventory.cluster_wide import list_differences  # noqa: PLC0415
        except ImportError as error:
            end_run(str(error))  # Ansible would go on, and fail at the first of our filters
        self.list_differences = list_differences
        self.has_compared = False

    def v2_playbook_on_start(self, playbook):
        sources = context.CLIARGS.get("inventory") or ()
        sources = [sources] if isinstance(sources, str) else sources
        if not run_facts.has_hosts(playbook.get_plays()[0]):
            return
        if problems := list(problems_of(playbook.get_loader(), sources)):
            end_run("\n".join(problems))

    def v2_playbook_on_play_start(self, play):
        """Hosts have their variables only from the first play on that has a host."""
        if self.has_compared or not run_facts.is_our_play(play):
            return
        if not run_facts.has_host_variables(play):
            return
        self.has_compared = True
        variables = play.get_variable_manager().get_vars()
        try:
            lines = self.list_differences(
                CachedHostVars(variables["hostvars"]), variables["groups"]
            )
        except Exception as error:  # noqa: BLE001 - Ansible would only warn of it, and go on
            lines = ["the variables of the hosts cannot be compared: %s" % error]
        if lines:
            end_run("\n".join(lines))
