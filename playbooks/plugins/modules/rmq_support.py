#!/usr/bin/python
"""Collects logs, settings, metrics and facts of a host in a tar file, without secrets.

An operator runs the playbook support_bundle to get one file for a problem report. It calls this
module on each host, and once more on the controller to join the results.
"""

DOCUMENTATION = r"""
module: rmq_support
short_description: Logs, redacted settings, metrics and facts of a host as one tar file
description:
  - Changes nothing but the tar file. It continues if something cannot be read, and lists that in index.txt.
  - Replaces the values of keys that are named like secrets, and the content of each credential wherever it appears.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Writes nothing.}
  diff_mode: {support: none, description: A new file.}
options:
  dest: {description: The tar file to write., type: path, required: true}
  name: {description: Name of the top directory inside the tar file., type: str, required: true}
  units: {description: Units whose journals are collected., type: list, elements: str, default: []}
  http_addresses:
    description: HTTP addresses as host:port of the servers whose C(/metrics) and C(/readyz) are collected.
    type: list
    elements: str
    default: []
  canary_address: {description: HTTP address of the host's canary as host:port., type: str, default: ''}
  scrape_secret: {description: "Secret of the account prometheus, for the canary's pages.", type: str, default: ''}
  stores:
    description: Data directories whose events and lists of files are collected. No message is read.
    type: list
    elements: path
    default: []
  commands:
    description: Further commands whose output is collected, each as a list of arguments.
    type: list
    elements: list
    default: []
  since: {description: "The time from which journals are collected, in the form of C(journalctl --since).", type: str, default: '-24h'}
  lines: {description: The most lines to collect from each journal., type: int, default: 20000}
  parts: {description: "With I(state=joined), the hosts' tar files.", type: list, elements: path, default: []}
  notes: {description: "With I(state=joined), further texts to add, by file name.", type: dict, default: {}}
  state:
    description:
      - C(collected) writes the tar file of this host. C(joined) merges I(parts) and I(notes) into one, on the
        controller.
    type: str
    choices: [collected, joined]
    default: collected
"""

EXAMPLES = r"""
- name: Collect
  broker_trio.cluster.rmq_support:
    dest: /tmp/support.tar.gz
    name: broker-a0
    units: [broker-trio-broker@broker-a-1.service]
    http_addresses: [10.0.0.4:10913]
"""

RETURN = r"""
files:
  description: Names of the files in it.
  returned: always
  type: list
missing:
  description: What could not be collected, and why.
  returned: always
  type: list
"""

import glob
import io
import os
import re
import tarfile
import time
from functools import partial

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_secured import CREDENTIALS, ETC, SECRETS, get_canary_page, get_page

SECRET = re.compile(
    r"""(?imx)^( \s* (?:Environment=.*?)? ["']?
        (?! (?:Load|Import)Credential )  # names the file of one; SetCredential has its content
        [\w.-]* (?: secret | passw | passphrase | token | credential | (?:private|access|pair|api)[_-]?key )
        [\w.-]* (?<![_-]file) (?<![_-]path) ["']? \s*[=:]\s* )
        (.+)$"""
)
HIDDEN = "[redacted]"
TEXT_BYTES_MAX = 64 << 20
SHORT = 8  # A shorter credential is not redacted, since it would match all over ordinary text.
# The files that are copied.
KEPT = [
    "/etc/broker-trio/*.toml",
    "/etc/broker-trio/console/console.toml",
    "/etc/broker-trio/proxy/proxy.toml",
    "/etc/broker-trio/canary/canary.toml",
    "/etc/broker-trio/*.nft",
    "/etc/systemd/system/broker-trio-*",
    "/etc/systemd/system/broker-trio-*.d/*",
    "/etc/sysctl.d/60-broker-trio.conf",
    "/run/broker-trio/*/started",
]
# The commands that are run, by the name of their output in the tar file.
ASKED = {
    "host/uptime.txt": ["uptime"],
    "host/date.txt": ["date", "-Is"],
    "host/kernel.txt": ["uname", "-a"],
    "host/disks.txt": ["df", "-hT"],
    "host/memory.txt": ["free", "-m"],
    "host/addresses.txt": ["ip", "address"],
    "host/sockets.txt": ["ss", "-tanp"],
    "host/firewall.txt": ["nft", "list", "ruleset"],
    "host/processes.txt": ["ps", "-eo", "pid,ppid,user,rss,pcpu,etime,stat,comm,args"],
    "host/releases.txt": ["ls", "-l", "/opt/broker-trio"],
    "host/credentials.txt": ["ls", "-lR", ETC],
    "host/kernel-log.txt": ["journalctl", "-k", "-n", "500", "--no-pager"],
}


def secrets_in(directory):
    """The contents of credentials, which must not leave the host."""
    found = []
    for path in sorted(glob.glob(os.path.join(directory, "*"))):
        try:
            with open(path, "rb") as content:
                value = content.read().strip().decode("utf-8", "replace")
        except OSError:
            continue
        found += [line for line in value.splitlines() if len(line) >= SHORT]
    return found


def redacted(text, secrets):
    """The text without the values of keys that are named like secrets, and without `secrets`."""
    text = SECRET.sub(lambda match: match.group(1) + HIDDEN, text)
    for secret in secrets:
        text = text.replace(secret, HIDDEN)
    return text


class Bundle:
    """A tar file of redacted texts, and a list of what could not be collected."""

    def __init__(self, module):
        self.module = module
        self.params = module.params
        self.secrets = secrets_in(CREDENTIALS) + secrets_in(SECRETS)
        self.texts = {}
        self.missing = []

    def keep(self, name, text):
        if len(text) > TEXT_BYTES_MAX:
            text = "(the last part)\n" + text[-TEXT_BYTES_MAX:]
        self.texts[name] = redacted(text, self.secrets)

    def lack(self, name, why):
        self.missing.append("%s: %s" % (name, why))

    def ran(self, name, command):
        try:
            code, out, err = self.module.run_command(command, handle_exceptions=False)
        except OSError as error:
            self.lack(name, error)
            return
        self.keep(name, out + (("\n" + err) if err else ""))
        if code and not (code == 1 and out):  # A command that reports a fault exits with 1.
            self.lack(name, "%s exited with %d" % (" ".join(command), code))

    def files(self, patterns):
        for path in sorted({path for pattern in patterns for path in glob.glob(pattern)}):
            if os.path.isfile(path):
                try:
                    with open(path, errors="replace") as text:
                        self.keep("files" + path, text.read(TEXT_BYTES_MAX))
                except OSError as error:
                    self.lack(path, error)

    def keep_events(self, store):
        """Collect a server's files of events, which `events` cannot fetch while it is down."""
        for name in ("previous", "current"):
            path = os.path.join(os.path.realpath(store), "events", name)
            if os.path.realpath(path) == path:  # Root must not follow a link of the server's user.
                self.files([glob.escape(path)])

    def fetch_pages(self, address, get):
        for page in ("metrics", "readyz"):
            name = "http/%s-%s.txt" % (address.replace(":", "-"), page)
            try:
                status, body = get(address, page, timeout=10)
                self.keep(name, body if status == 200 else "%d\n%s" % (status, body))
            except OSError as error:
                self.lack(name, error)

    def fetch_canary_pages(self) -> None:
        if address := self.params["canary_address"]:
            self.fetch_pages(address, partial(get_canary_page, secret=self.params["scrape_secret"]))

    def collect(self):
        params = self.params
        for name, command in ASKED.items():
            self.ran(name, command)
        self.files(KEPT)
        for unit in params["units"]:
            self.ran("units/%s.txt" % unit, ["systemctl", "status", "--no-pager", "-l", unit])
            words = ["--since", params["since"], "-n", str(params["lines"]), "-o", "short-iso"]
            self.ran("logs/%s.log" % unit, ["journalctl", "--no-pager", "-u", unit, *words])
        for address in params["http_addresses"]:
            self.fetch_pages(address, get_page)
        self.fetch_canary_pages()
        for number, command in enumerate(params["commands"]):
            words = [
                each for each in command[1:] if not each.startswith("-") and ":" not in each
            ] or ["version"]
            self.ran("cluster/%02d-%s.txt" % (number, "-".join(words[:3])), command)
        for store in params["stores"]:
            self.keep_events(store)
            name = "stores/%s.txt" % store.strip("/").replace("/", "-")
            self.ran(
                name,
                ["find", store, "-xdev", "-type", "f", "-printf", "%P %s %b %TY-%Tm-%TdT%TH:%TM\n"],
            )

    def write(self):
        self.texts["index.txt"] = "".join(
            line + "\n" for line in [*sorted(self.texts), "", "missing:", *self.missing]
        )
        now = time.time()
        unfinished = self.params["dest"] + ".part"
        handle = os.open(unfinished, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        with os.fdopen(handle, "wb") as out, tarfile.open(fileobj=out, mode="w:gz") as tar:
            for name, text in sorted(self.texts.items()):
                data = text.encode("utf-8", "replace")
                entry = tarfile.TarInfo("%s/%s" % (self.params["name"], name))
                entry.size = len(data)
                entry.mtime = int(now)
                entry.mode = 0o600
                tar.addfile(entry, io.BytesIO(data))
        os.replace(unfinished, self.params["dest"])


def joined(params):
    """Join the hosts' tar files and `notes` into one; the names of its files."""
    unfinished = params["dest"] + ".part"
    names = []
    handle = os.open(unfinished, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with os.fdopen(handle, "wb") as out, tarfile.open(fileobj=out, mode="w:gz") as tar:
        for name, text in sorted(params["notes"].items()):
            data = text.encode()
            entry = tarfile.TarInfo("%s/%s" % (params["name"], name))
            entry.size, entry.mtime, entry.mode = len(data), int(time.time()), 0o600
            tar.addfile(entry, io.BytesIO(data))
            names.append(entry.name)
        for part in params["parts"]:
            with tarfile.open(part) as host:
                for entry in host:
                    content = host.extractfile(entry)
                    entry.name = "%s/%s" % (params["name"], entry.name)
                    tar.addfile(entry, content)
                    names.append(entry.name)
    os.replace(unfinished, params["dest"])
    return names


def main():
    strings = {"type": "list", "elements": "str", "default": []}
    paths = {"type": "list", "elements": "path", "default": []}
    module = AnsibleModule(
        argument_spec={
            "dest": {"type": "path", "required": True},
            "name": {"type": "str", "required": True},
            "units": strings,
            "http_addresses": strings,
            "canary_address": {"type": "str", "default": ""},
            "scrape_secret": {"type": "str", "default": "", "no_log": True},
            "stores": paths,
            "commands": {"type": "list", "elements": "list", "default": []},
            "since": {"type": "str", "default": "-24h"},
            "lines": {"type": "int", "default": 20000},
            "parts": paths,
            "notes": {"type": "dict", "default": {}},
            "state": {"type": "str", "choices": ["collected", "joined"], "default": "collected"},
        },
        supports_check_mode=True,
    )
    if module.check_mode:
        module.exit_json(changed=True, files=[], missing=[])
    if module.params["state"] == "joined":
        module.exit_json(changed=True, files=joined(module.params), missing=[])
    bundle = Bundle(module)
    bundle.collect()
    bundle.write()
    module.exit_json(changed=True, files=sorted(bundle.texts), missing=bundle.missing)


if __name__ == "__main__":
    main()
