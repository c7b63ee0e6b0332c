#!/usr/bin/python
"""Creates a role's user, directories and files, and runs the commands that make them take effect.

The roles use it in place of Ansible's `user`, `file`, `copy` and handlers. One task saves round
trips. And a handler would be forgotten if a run were interrupted, whereas each entry of `apply` has
a *stamp file* on the host, with the hashes of the files for which its commands last ran.
"""

DOCUMENTATION = r"""
module: rmq_files
short_description: User, directories and files of a role in one round trip
description:
  - Changes only what differs, and replaces each file by a rename.
  - A command of I(apply) runs if one of its files differs from the last time, or if its effect does not hold. So the next
    run finishes one that was interrupted between a file and its command.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Reports what would change.}
  diff_mode: {support: full, description: One diff for each file and directory.}
options:
  user:
    description: System user with a group of the same name, created first.
    type: dict
    suboptions:
      name: {description: Name of the user and of its group., type: str, required: true}
      home: {description: "The user's home directory, which is not created.", type: path, required: true}
  folders:
    description: Directories to create. List a parent before its children.
    type: list
    elements: dict
    default: []
    suboptions:
      path: {description: The directory., type: path, required: true}
      owner: {description: The user that owns the directory., type: str, default: root}
      group: {description: The group that owns the directory., type: str, default: root}
      mode: {description: Permissions in octal., type: str, default: '0755'}
  files:
    description: Files with their content.
    type: list
    elements: dict
    default: []
    suboptions:
      path: {description: The file., type: path, required: true}
      content: {description: The text that the file must have., type: str, required: true}
      owner: {description: The user that owns the file., type: str, default: root}
      group: {description: The group that owns the file., type: str, default: root}
      mode: {description: Permissions in octal., type: str, default: '0644'}
      validate:
        description:
          - Command that must accept the new file before it replaces the old one; C(%s) is the new file's path.
          - The new file has its final name, in a directory of its own.
        type: str
        default: ''
  apply:
    description: Commands that make changed files take effect, such as a reload of the firewall.
    type: list
    elements: dict
    default: []
    suboptions:
      name: {description: Name of the stamp file that stores the files' hashes., type: str, required: true}
      files: {description: The files whose change makes the commands run., type: list, elements: path, required: true}
      run: {description: "The commands to run, in order and without a shell.", type: list, elements: str, required: true}
      hashes:
        description: The sha256 by path of files that an earlier task would have written, but did not in check mode.
        type: dict
        default: {}
      holds:
        description:
          - A command that succeeds while the change is in effect. If it fails, I(run) runs although no file has
            changed.
        type: str
        default: ''
      notes: {description: Directory of the stamp files., type: path, default: /etc/broker-trio/.applied}
"""

EXAMPLES = r"""
- name: Configure
  broker_trio.cluster.rmq_files:
    folders: [{path: /etc/broker-trio, group: broker-trio, mode: '0750'}]
    files:
      - {path: /etc/broker-trio/firewall.nft, content: 'table inet x {}', validate: nft --check --file %s}
"""

RETURN = r"""
paths:
  description: Paths that were changed, or would be.
  returned: always
  type: list
applied:
  description: Names of I(apply) whose commands ran, or would.
  returned: always
  type: list
"""

import grp
import hashlib
import json
import os
import pwd
import shlex
import shutil
import stat

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_file_options import OPTIONS, describe_access

SHOWN_CHARS = 800


class Changes:
    """Collects differences, and changes what differs except in check mode."""

    def __init__(self, module):
        self.module = module
        self.dry = module.check_mode
        self.paths = []
        self.diff = []
        self.applied = []

    def note(self, path, before, after):
        self.paths.append(path)
        self.diff.append(
            {"before_header": path, "after_header": path, "before": before, "after": after}
        )

    def must(self, command):
        code, out, err = self.module.run_command(shlex.split(command))
        if code:
            text = (err or out).strip()[-SHOWN_CHARS:]
            self.fail("%s: exit code %d: %s" % (command, code, text))

    def fail(self, text):
        self.module.fail_json(msg=text, paths=self.paths, applied=self.applied)

    def user(self, wanted):
        """Create a system user and its group, where they are missing."""
        name = wanted["name"]
        try:
            grp.getgrnam(name)
        except KeyError:
            self.note("group " + name, "absent\n", "present\n")
            if not self.dry:
                self.must("groupadd --system " + shlex.quote(name))
        try:
            pwd.getpwnam(name)
        except KeyError:
            self.note("user " + name, "absent\n", "present\n")
            words = ["useradd", "--system", "--no-create-home", "--shell", "/usr/sbin/nologin"]
            words += ["--home-dir", wanted["home"], "--gid", name, name]
            if not self.dry:
                self.must(" ".join(shlex.quote(word) for word in words))

    def ids(self, wanted):
        """Numbers of owner and group; None where check mode has not created them."""
        try:
            return pwd.getpwnam(wanted["owner"]).pw_uid, grp.getgrnam(wanted["group"]).gr_gid
        except KeyError as error:
            if not self.dry:
                self.fail("%s of %s does not exist: %s" % (error, wanted["path"], wanted))
            return None

    def directory(self, wanted):
        path = wanted["path"]
        before = access_of(wanted["path"])
        after = describe_access(wanted)
        if before == after:
            return
        self.note(path + "/", before, after)
        if not self.dry:
            if not os.path.isdir(path):
                os.makedirs(path)
            self.adopt(path, wanted)
            self.permit(path, wanted)

    def adopt(self, path, wanted):
        """Give a directory's contents to its new owner, as user ids change on a reinstall."""
        former, (owner, group) = os.stat(path).st_uid, self.ids(wanted)
        if former not in (0, owner) and owner != 0:
            self.must("chown -R -h --from=%d %d:%d %s/" % (former, owner, group, shlex.quote(path)))

    def permit(self, path, wanted):
        os.chown(path, *self.ids(wanted))
        os.chmod(path, int(wanted["mode"], 8))

    def file(self, wanted):
        """Replace a file whose content, owner, group or mode differs, if `validate` accepts it."""
        path = wanted["path"]
        content = wanted["content"]
        before = read(path)
        right = access_of(path) == describe_access(wanted)
        if before == content and right:
            return
        if before == content:
            self.note(path, access_of(path), describe_access(wanted))
        else:
            self.note(path, before or "", content)
        self.ids(wanted)  # Fails before anything is written if the owner or group is missing.
        if self.dry:
            return
        directory = os.path.join(os.path.dirname(path), ".%s.new" % os.path.basename(path))
        unfinished = os.path.join(directory, os.path.basename(path))  # `validate` may need the name
        try:
            shutil.rmtree(directory, ignore_errors=True)  # left by a run that was killed
            os.mkdir(directory, 0o700)
        except OSError as error:
            self.fail("%s cannot be written: %s" % (path, error))
        try:
            with open(unfinished, "w") as out:
                out.write(content)
                out.flush()
                os.fsync(out.fileno())
            self.permit(unfinished, wanted)
            if wanted["validate"]:
                self.must(wanted["validate"].replace("%s", shlex.quote(unfinished)))
            os.replace(unfinished, path)
        finally:
            shutil.rmtree(directory, ignore_errors=True)

    def apply(self, wanted):
        """Run the commands of an entry of `apply` if they are due (`late`), and write its stamp.

        They are due if this task has changed one of their files, if the stamp (`note`) is missing
        or has other hashes, as after an interrupted run, or if the command `holds` fails.
        """
        note = os.path.join(wanted["notes"], wanted["name"])
        now = {path: wanted["hashes"].get(path) or digest(path) for path in wanted["files"]}
        late = bool(set(self.paths) & set(wanted["files"])) or read(note) != json.dumps(now)
        if not late and wanted["holds"]:
            late = self.module.run_command(shlex.split(wanted["holds"]))[0] != 0
        if not late:
            return
        self.applied.append(wanted["name"])
        if self.dry:
            return
        for command in wanted["run"]:
            self.must(command)
        os.makedirs(wanted["notes"], mode=0o700, exist_ok=True)
        with open(note + ".part", "w") as out:
            out.write(json.dumps(now))
            out.flush()
            os.fsync(out.fileno())  # without it they would run again after a power loss
        os.replace(note + ".part", note)


def read(path):
    """A file's text; None where there is none."""
    try:
        with open(path, newline="") as text:  # line ends count too
            return text.read()
    except OSError:
        return None
    except UnicodeDecodeError:
        return "(not text)\n"


def digest(path):
    content = read(path)
    return hashlib.sha256(content.encode()).hexdigest() if content is not None else ""


def access_of(path):
    """Owner, group and mode of a path, as a line."""
    try:
        found = os.stat(path)
    except OSError:
        return "absent\n"
    try:
        names = pwd.getpwuid(found.st_uid).pw_name, grp.getgrgid(found.st_gid).gr_name
    except KeyError:
        names = str(found.st_uid), str(found.st_gid)
    return "%s:%s %04o\n" % (*names, stat.S_IMODE(found.st_mode))


def main():
    os.umask(0o022)  # sudo keeps the umask of the ssh user
    module = AnsibleModule(argument_spec=OPTIONS, supports_check_mode=True)
    params = module.params
    changes = Changes(module)
    if params["user"]:
        changes.user(params["user"])
    for directory in params["folders"]:
        changes.directory(directory)
    for file in params["files"]:
        changes.file(file)
    for each in params["apply"]:
        changes.apply(each)
    module.exit_json(
        changed=bool(changes.paths or changes.applied),
        paths=changes.paths,
        applied=changes.applied,
        diff=changes.diff,
    )


if __name__ == "__main__":
    main()
